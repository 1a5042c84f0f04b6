package server

import (
	"bytes"
	"cmp"

	"github.com/sealmq/sealmq/broker/internal/names"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// statementRequest is a parsed [wire.StatementPut].
type statementRequest struct {
	statements               []*org.Statement
	withdraw, listsWithdrawn bool
}

// handleStatementPut stores or withdraws signed statements.
func handleStatementPut(r *request, m *wire.StatementPut) (wire.Message, error) {
	statements, err := authorizeStatements(r, m)
	if err != nil {
		return nil, err
	}
	put := &statementRequest{statements, m.Withdraw, m.ListsWithdrawn()}
	return r.runJob(r.account.listings, func() (wire.Message, error) { return putStatements(r, put) })
}

// handleRenewalStatementPut is handleStatementPut for an operator who renews certificates.
func handleRenewalStatementPut(r *request, m *wire.StatementPut) (wire.Message, error) {
	if err := mayRenewCertificates(r); err != nil {
		return nil, err
	}
	statements, err := authorizeStatements(r, m)
	if err != nil {
		return nil, err
	}
	return putStatements(r, &statementRequest{statements, m.Withdraw, m.ListsWithdrawn()})
}

// authorizeStatements parses the statements of a request, and checks that the caller may store or withdraw each. A
// service needs no permission for those about itself, so that a partner can bring the statements of its own
// organisation.
func authorizeStatements(r *request, m *wire.StatementPut) (all []*org.Statement, err error) {
	control := r.server.control
	if err := control.MustLead(); err != nil {
		return nil, err
	}
	for _, b := range m.Statements {
		s, err := org.ParseAny(b)
		switch {
		case err != nil:
			return nil, refusal(wire.CodeBadRequest, "%s", printable(err.Error()))
		case m.Withdraw && org.IsPast(b):
			return nil, refusal(wire.CodeBadRequest, "a past statement cannot be withdrawn")
		case s.Subject == r.principal:
			err = r.mayInspectOrIsSelf(s.Subject)
		default:
			err = r.mayAdminister()
		}
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

// putStatements verifies the signatures of a request's statements, stores or withdraws them with their audit events,
// and waits for the result.
func putStatements(r *request, put *statementRequest) (wire.Message, error) {
	control, all := r.server.control, put.statements
	if err := r.catchUp([]Group{control}); err != nil {
		return nil, err
	}
	change, err := r.server.names.Statements.PrepareChange(r.principal, all, put.withdraw)
	if err != nil {
		return nil, err
	}
	if len(change.Command.Items) > 0 && !put.withdraw && !r.isOperator() {
		if err := r.server.mayStore(control); err != nil {
			return nil, err
		}
	}
	if err := commitStatementChange(r, change); err != nil {
		return nil, err
	}
	return reportWithdrawn(put, change)
}

// handleStatementList lets every client look up a name. Listing all statements needs the admin permission.
func handleStatementList(r *request, m *wire.StatementList) (wire.Message, error) {
	s, asked := r.server, wire.StatementList{Name: m.Name, Mailbox: m.Mailbox, After: bytes.Clone(m.After)}
	may := r.mayInspectOrIsSelf(r.principal)
	if m.Name == "" {
		may = r.mayInspect(">")
	}
	if may != nil {
		return nil, may
	}
	return r.runListing([]Group{s.control}, func(func() error) (wire.Message, error) {
		if asked.Name == "" {
			return s.names.Statements.ListPage(asked.After)
		}
		return s.names.LookUp(asked.Name, asked.Mailbox, r.principal)
	})
}

// handleRenewalStatementList lists all statements for an operator who renews certificates.
func handleRenewalStatementList(r *request, m *wire.StatementList) (wire.Message, error) {
	control := r.server.control
	err := cmp.Or(mayRenewCertificates(r), r.checkClusterOpen())
	if err != nil {
		return nil, err
	}
	if m.Name != "" {
		return nil, refusal(wire.CodeBadRequest, "this connection cannot look up a name")
	}
	if err := r.catchUp([]Group{control}); err != nil { // The operator asks only one node.
		return nil, err
	}
	return r.server.names.Statements.ListPageForRenewal(m.After)
}

// reportWithdrawn returns the reply to an upload, with the titles that were refused because they are withdrawn. A
// client that cannot read that list gets an error instead.
func reportWithdrawn(put *statementRequest, c *names.Change) (wire.Message, error) {
	var all []wire.WithdrawnTitle
	for i, s := range put.statements {
		through, refused := c.Refused[s]
		if !refused {
			continue
		}
		if !put.listsWithdrawn {
			return nil, refusal(wire.CodeBadRequest, "the title of %s for %s was withdrawn: remove it from the "+
				"register with sealmq org withdraw", s.Subject, s.Resource)
		}
		all = append(all, wire.WithdrawnTitle{Index: uint8(i), ThroughMillis: through})
	}
	reply := new(wire.Done)
	reply.SetWithdrawn(all)
	return reply, nil
}

// commitStatementChange writes the events of a change, and then the change.
func commitStatementChange(r *request, c *names.Change) error {
	commit := func() error {
		if err := commitAll(r.server.control, c.Withdrawals, (*machine.TitleWithdraw).Append); err != nil {
			return err
		}
		return commitStatements(r.server.control, &c.Command)
	}
	last := len(c.Events) - 1
	if last < 0 {
		return commit()
	}
	if err := commitAll(r.server.control, c.Events[:last], (*machine.Audit).Append); err != nil {
		return err
	}
	return r.runAudited(&c.Events[last], commit)
}

// commitStatements proposes a command that stores or deletes statements, unless it is empty, and waits for the result.
func commitStatements(control Control, command *machine.StatementPut) error {
	if len(command.Items) == 0 {
		return nil
	}
	done := make(awaited, 1)
	return done.wait(control.ProposeNow(node.NewCommand(command.Append, done)))
}

// MatchWithdrawn is [names.MatchWithdrawn] for a restore, whose packages cannot import those under broker/internal.
func MatchWithdrawn(all []storage.Withdrawal) func(*org.Statement) bool {
	return names.MatchWithdrawn(all)
}
