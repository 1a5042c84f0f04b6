package server

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// The control group stores the statements that organisations have signed, so that a client can look up those of a
// name. Clients trust no node with them: a node can withhold a statement, but cannot forge one.

const (
	// statementsOfSubject limits the statements about one name, and also those about all patterns together.
	statementsOfSubject = 1024
	// statementsOfSelf is that limit for what a service stores about itself. It can sign those with any key, so it must
	// leave room for its organisation's statements, in the cluster and in the reply to a lookup.
	statementsOfSelf = wire.StatementItems / 2
	// expiredKept is how long an expired name stays. It tells receivers until when the mail of that name was signed.
	expiredKept = (machine.MaxLongTTLMillis + machine.MaxTimeToLiveMillis) * time.Millisecond
	// nameWait is how long the first connection of a service waits until the cluster has its signed name.
	nameWait = 2 * time.Second
	// patternShelf is the subject under which the titles for patterns are stored.
	patternShelf = ""
)

// shelfOf returns the subject under which a statement is stored. Statements about patterns share one, and past
// statements have their own.
func shelfOf(s *org.Statement) string {
	shelf := s.Subject
	if s.ForMany() {
		shelf = patternShelf
	}
	if !s.Ended.IsZero() {
		return erasedShelf(shelf)
	}
	return shelf
}

type storedStatement struct {
	id storage.StatementID
	*org.Statement
}

// readStatementsAbout returns the statements that are stored under a subject.
func (s *Server) readStatementsAbout(shelf string) (all []storedStatement, err error) {
	err = s.control.Rows().StatementsAbout(shelf, func(id storage.StatementID, b []byte) error {
		if statement, err := org.ParseAny(b); err == nil { // A later version may have stored other kinds.
			all = append(all, storedStatement{id, statement})
		}
		return nil
	})
	return all, err
}

// statementChange builds the commands that store or withdraw some statements.
type statementChange struct {
	server  *Server
	author  string                       // the principal that asks, if any
	shelves map[string][]storedStatement // as they are after the command
	erases  bool                         // No limit may stop an erasure.
	lasting bool                         // The cluster has reached machine.LevelWithdrawals.

	events      []machine.Audit
	withdrawals []machine.TitleWithdraw
	command     machine.StatementPut
	refused     map[*org.Statement]int64 // withdrawn titles, with the result of withdrawnThrough
}

// load returns the statements that are stored beside s, and the recorded withdrawals of what it says.
func (c *statementChange) load(s *org.Statement) (stored []storedStatement, recorded []storage.Withdrawal, err error) {
	stored, read := c.shelves[shelfOf(s)]
	if !read {
		if stored, err = c.server.readStatementsAbout(shelfOf(s)); err != nil {
			return nil, nil, err
		}
		c.shelves[shelfOf(s)] = stored
	}
	recorded, err = c.server.withdrawalsOf(s)
	return stored, recorded, err
}

// deleteFrom deletes the statements of a loaded shelf that match, and those that have expired long ago.
func (c *statementChange) deleteFrom(shelf string, match func(storedStatement) bool) {
	forgotten := time.UnixMilli(confirmedNow(c.server.control)).Add(-expiredKept)
	c.shelves[shelf] = slices.DeleteFunc(c.shelves[shelf], func(old storedStatement) bool {
		gone := match(old) || old.Until.Before(forgotten) && len(c.command.Items) < machine.MaxStatementItems/2
		if gone {
			c.command.Items = append(c.command.Items, machine.StatementItem{ID: old.id})
		}
		return gone
	})
}

// withdraw withdraws a title, and those that say the same and are from its signer or that key's predecessor.
func (c *statementChange) withdraw(title *org.Statement) error {
	if title.Kind == org.Name {
		return c.withdrawName(title)
	}
	stored, recorded, err := c.load(title)
	if err != nil {
		return err
	}
	same := func(old storedStatement) bool { return old.SaysSame(title) && title.Signer.SpeaksFor(old.Signer.Key) }
	c.recordWithdrawal(title, recorded)
	for _, old := range stored {
		if !same(old) {
			continue
		}
		c.recordWithdrawal(old.Statement, recorded)
		if err := c.archiveTitle(*old.Statement); err != nil {
			return err
		}
	}
	c.deleteFrom(shelfOf(title), same)
	return nil
}

// add stores a statement, unless it was withdrawn, or the cluster has it or a renewal of it. It deletes what the
// statement renews.
func (c *statementChange) add(s *org.Statement) error {
	stored, recorded, err := c.load(s)
	if err != nil {
		return err
	}
	if through, err := c.withdrawnThrough(s, recorded, stored); err != nil {
		return err
	} else if through > 0 {
		c.refused[s] = through
		return nil
	}
	same := func(old storedStatement) bool { return old.SaysSame(s) && old.Signer.Key == s.Signer.Key }
	if slices.ContainsFunc(stored, func(old storedStatement) bool {
		return same(old) && !old.Issued.Before(s.Issued) && coveredThrough(recorded, old.Statement) == 0
	}) {
		return nil
	}
	renews := slices.ContainsFunc(stored, func(old storedStatement) bool {
		return old.SaysSame(s) && old.Since.Equal(s.Since) && s.Signer.SpeaksFor(old.Signer.Key)
	})
	if err := c.server.checkNotRevoked(s); err != nil && !renews {
		return err
	}
	shelf := shelfOf(s)
	c.deleteFrom(shelf, same)
	if s.Subject == c.author && len(c.shelves[shelf]) >= statementsOfSelf {
		return refusal(wire.CodeFull, "a service can store at most %d statements about itself: ask an operator "+
			"to store further ones", statementsOfSelf)
	}
	if len(c.shelves[shelf]) >= statementsOfSubject && !c.erases {
		return refusal(wire.CodeFull, "the cluster stores at most %d statements about %s: replace some titles "+
			"with one for a pattern", statementsOfSubject, cmp.Or(shelf, "patterns"))
	}
	b := s.Marshal()
	if !s.Ended.IsZero() {
		b = s.MarshalPast(s.Ended)
	} else if !renews {
		c.addAuditEvent(audit.StatementPut, s)
	}
	id := storage.NewStatementID(shelf, b)
	c.shelves[shelf] = append(c.shelves[shelf], storedStatement{id, s})
	c.command.Items = append(c.command.Items, machine.StatementItem{ID: id, Statement: b})
	return nil
}

func (s *Server) newStatementChange() *statementChange {
	return &statementChange{
		server: s, lasting: s.control.Level() >= machine.LevelWithdrawals,
		shelves: map[string][]storedStatement{}, refused: map[*org.Statement]int64{},
	}
}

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
	if err := cmp.Or(control.MustLead(), needsLevel(control, machine.LevelStatements)); err != nil {
		return nil, err
	}
	for _, b := range m.Statements {
		s, err := org.ParseAny(b)
		switch {
		case err != nil:
			return nil, refusal(wire.CodeBadRequest, "%s", printable(err.Error()))
		case m.Withdraw && (s.Kind != org.Title && control.Level() < machine.LevelWithdrawals || org.IsPast(b)):
			return nil, refusal(wire.CodeBadRequest, "only a title can be withdrawn: block a name to end its access")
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
	change := r.server.newStatementChange()
	change.author = r.principal
	for _, s := range all {
		if !s.Genuine() {
			return nil, refusal(wire.CodeBadRequest, "the signature of a statement about %s is invalid", s.Subject)
		}
		var err error
		switch {
		case put.withdraw:
			err = change.withdraw(s)
		case s.Ended.IsZero():
			err = change.add(s)
		default:
			err = change.addSignedAnew(*s)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := change.checkOwnWithdrawals(); err != nil {
		return nil, err
	}
	switch {
	case len(change.command.Items) == 0:
	case put.withdraw && !change.lasting:
		act := r.newAuditEvent(audit.TitleWithdraw, all[0].Subject, earlyWithdrawalDetail, all[0].Resource, len(all))
		change.events = append(change.events, *act)
	case !put.withdraw && !r.isOperator():
		if err := r.server.mayStore(control); err != nil {
			return nil, err
		}
	}
	if err := change.commitAudited(r); err != nil {
		return nil, err
	}
	return change.reportWithdrawn(put)
}

// handleStatementList lets every client look up a name. Listing all statements needs the admin permission.
func handleStatementList(r *request, m *wire.StatementList) (wire.Message, error) {
	s, asked := r.server, wire.StatementList{Name: m.Name, Mailbox: m.Mailbox, After: bytes.Clone(m.After)}
	may := r.mayInspectOrIsSelf(r.principal)
	if m.Name == "" {
		may = r.mayInspect(">")
	}
	if err := cmp.Or(may, needsLevel(s.control, machine.LevelStatements)); err != nil {
		return nil, err
	}
	return r.runListing([]Group{s.control}, func(func() error) (wire.Message, error) {
		if asked.Name == "" {
			return s.listStatements(asked.After)
		}
		return s.lookUpStatements(asked.Name, asked.Mailbox, r.principal)
	})
}

// listStatements returns a page of all stored statements, without past and withdrawn ones.
func (s *Server) listStatements(after []byte) (*wire.StatementListReply, error) {
	reply := new(wire.StatementListReply)
	return reply, s.control.Rows().Statements(after, func(id storage.StatementID, b []byte) error {
		if org.IsPast(b) {
			return nil
		}
		if statement, err := org.Parse(b); err == nil {
			if withdrawn, err := s.isWithdrawn(statement); withdrawn || err != nil {
				return err
			}
		}
		reply.Statements = append(reply.Statements, bytes.Clone(b))
		if len(reply.Statements) < wire.StatementItems {
			return nil
		}
		reply.Next = id[:]
		return storage.ErrStop
	})
}

// lookUpStatements returns the signed keys of a name, and its titles for a mailbox unless that is empty. It leaves out
// other titles, because they name mailboxes that the client may not know.
func (s *Server) lookUpStatements(name, mailbox, asker string) (*wire.StatementListReply, error) {
	all, err := s.statementsWithPast(name)
	if err == nil && mailbox != "" {
		var more []storedStatement
		more, err = s.statementsWithPast(patternShelf)
		all = append(all, more...)
	}
	all = slices.DeleteFunc(all, func(s storedStatement) bool {
		return s.Kind != org.Name && (mailbox == "" || !s.Entitles(name, mailbox))
	})
	slices.SortFunc(all, func(a, b storedStatement) int {
		return cmp.Or(cmp.Compare(rankInReply(a), rankInReply(b)), b.Issued.Compare(a.Issued))
	})
	reply := new(wire.StatementListReply)
	fitsTwice := 2*len(all) < wire.StatementItems // A thief may have stored many names for a key that is now revoked.
	for _, statement := range all {
		if withdrawn, err := s.isWithdrawn(statement.Statement); err != nil {
			return nil, err
		} else if withdrawn {
			// The ledger has withdrawn this title during a restore, so its receipts are older than that.
			statement.Ended = wire.RestoredAt(s.node.Incarnation())
			if statement.Ended.IsZero() {
				continue
			}
		}
		s.endIfRevoked(statement.Statement, asker)
		// Clients of version 0.3.0 skip past statements, so they get the name of an erased sender in its plain form.
		if statement.Ended.IsZero() || statement.Kind == org.Name && mailbox == "" && fitsTwice {
			reply.Statements = append(reply.Statements, statement.Marshal())
		}
		if !statement.Ended.IsZero() {
			reply.Statements = append(reply.Statements, statement.MarshalPast(statement.Ended))
		}
	}
	if mailbox == "" && len(all) > 0 && s.certificates.isRetired(name) {
		reply.Statements = append(reply.Statements, []byte(org.RetiredNote))
	}
	reply.Statements = reply.Statements[:min(len(reply.Statements), wire.StatementItems)]
	return reply, err
}

// storeSignedName stores the signed name in a client's certificate, unless the cluster has it. It reports whether it is
// done.
func (s *Server) storeSignedName(ctx context.Context, shown *pki.Certificate) (done bool) {
	m, _ := org.MembershipOf(shown.X509())
	if m == nil || m.Name == nil || shown.Name.Role != pki.Service {
		return true
	}
	if s.control.Level() < machine.LevelStatements || s.control.Leader() == "" {
		return false
	}
	change := s.newStatementChange()
	change.author = "node/" + s.o.Node
	if err := change.add(m.Name); err != nil || len(change.command.Items) == 0 {
		return true
	}
	// One node may ask only 1 KiB of another. The last item is the name, and the others are deletions that can wait.
	items := &change.command.Items
	*items = (*items)[max(len(*items)-8, 0):]
	ctx, cancel := context.WithTimeout(ctx, nameWait)
	defer cancel()
	for i := range change.events {
		if code, err := s.control.Record(ctx, &change.events[i]); err != nil || code != machine.CodeOK {
			return false
		}
	}
	code, err := s.control.KeepStatements(ctx, &change.command)
	return err == nil && code == machine.CodeOK
}
