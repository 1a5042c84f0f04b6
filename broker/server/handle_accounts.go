package server

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/broker/internal/names"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Roles, actions and events have the same numbers on the wire and in the log. This does not compile if they differ.
var _ = [...]struct{}{
	[1]struct{}{}[wire.RoleOperator-wire.Role(machine.RoleOperator)],
	[1]struct{}{}[wire.AccountRemove-wire.AccountAction(machine.PersonRemove)],
	[1]struct{}{}[wire.EventCredentialReplace-wire.AccountEvent(machine.EventCredentialReplace)],
}

var errNoAccount = &hinted{refusal(wire.CodeNotFound, "there is no account with this name"),
	"List the accounts with: sealmq account ls"}

// handleAccountChange adds, changes, resets or removes a person's account. It admits only operators, because an account
// can have the permissions of one.
func handleAccountChange(r *request, m *wire.AccountChange) (wire.Message, error) {
	if err := mayAdministerLeader(r); err != nil {
		return nil, err
	}
	if !r.isOperator() {
		return nil, notOperator("only an operator can change accounts")
	}
	if err := checkAccountChange(m); err != nil {
		return nil, err
	}
	if p, err := r.server.control.Rows().Person(m.Name); err == nil && m.Action == wire.AccountAdd && p.ID != m.ID {
		return nil, &hinted{refusal(wire.CodeExists, "%s already has an account", m.Name),
			"To delete its credentials and get a new invitation, run: sealmq account reset " + m.Name}
	}
	command := machine.PersonPut{
		Principal: r.principal, Action: machine.PersonAction(m.Action), Name: m.Name, ID: m.ID,
		Role: machine.Role(m.Role), Invitation: m.Invitation,
	}
	return r.proposeControl(">", command.Append, nil, func(o *machine.Outcome) (wire.Message, error) {
		// Even if the account is gone, an attempt whose reply was lost may have removed it a moment ago.
		switch own := machine.PersonPrefix+m.Name == r.principal; {
		case m.Action == wire.AccountAdd:
			propagationFor(r).wait(addWait, false)
		case own && m.Action != wire.AccountSet: // The connection is about to be closed.
		default:
			if _, known := propagationFor(r).wait(removeWait, true); !known {
				return nil, errNotPropagated
			}
		}
		if o.Code == machine.CodeNotFound {
			return nil, errNoAccount
		}
		return &wire.Done{}, nil
	})
}

// checkAccountChange returns an error unless the request has a valid name, a known action, and exactly the fields that
// the action needs.
func checkAccountChange(m *wire.AccountChange) error {
	invites := m.Action == wire.AccountAdd || m.Action == wire.AccountReset
	hasRole := m.Action == wire.AccountAdd || m.Action == wire.AccountSet
	switch err := pki.CheckID(m.Name); {
	case err != nil:
		return refusal(wire.CodeBadRequest, "the name %v", err)
	case m.Action < wire.AccountAdd || m.Action > wire.AccountRemove:
		return refusal(wire.CodeUnsupported, "this node does not support action %d on an account", m.Action)
	case m.Role > wire.RoleOperator || hasRole != (m.Role != 0):
		return refusal(wire.CodeBadRequest, "the role must be viewer or operator, and only add and set take one")
	case invites != (m.ID != [8]byte{}) || invites != (m.Invitation != [32]byte{}):
		return refusal(wire.CodeBadRequest, "an id and an invitation are required for add and reset, and only there")
	}
	return nil
}

func (c *caller) isIssuer() bool { return strings.HasPrefix(c.principal, machine.IssuerPrefix) }

// mayIssue returns an error unless the caller is an issuer that is not blocked.
func (c *caller) mayIssue() error {
	switch {
	case !c.isIssuer():
		return &hinted{refusal(wire.CodePermissionDenied, "only an issuer can make this request"),
			"Only sealmq-web needs this request. To manage accounts, see: sealmq account --help"}
	case !c.server.control.Fresh():
		return errStale
	}
	return c.checkNotBlocked()
}

// handleAccountList lists accounts. Only an issuer gets the credentials, which it has sealed itself.
func handleAccountList(r *request, m *wire.AccountList) (wire.Message, error) {
	control := r.server.control
	err := r.mayInspect(">")
	if r.isIssuer() {
		err = r.mayIssue()
	}
	if err != nil {
		return nil, err
	}
	return r.runListing([]Group{control}, func(step func() error) (wire.Message, error) {
		reply := &wire.AccountListReply{}
		err := control.Rows().People(cmp.Or(m.Only, m.After+"\x00"), func(p *storage.Person) error {
			if m.Only != "" && p.Name != m.Only {
				return storage.ErrStop
			}
			if len(reply.Items) == int(m.Limit) {
				reply.Next = reply.Items[len(reply.Items)-1].Name
				return storage.ErrStop
			}
			reply.Items = append(reply.Items, r.describeAccount(p, m.Only != "" && r.isIssuer()))
			return step()
		})
		issuers, unread := control.Rows().Issuers()
		for _, i := range issuers[:min(len(issuers), wire.Nodes)] {
			if !r.server.allCertificatesBlocked(i.Principal) {
				reply.Issuers = append(reply.Issuers, wire.IssuerItem{Principal: i.Principal, URL: i.URL})
			}
		}
		return reply, cmp.Or(err, unread)
	})
}

// allCertificatesBlocked reports whether a principal has a block, and no known certificate that is newer.
func (s *Server) allCertificatesBlocked(principal string) bool {
	block, blocked := s.control.Grants().BlockOf(machine.Caller{Principal: principal})
	return blocked && !slices.ContainsFunc(s.listCertificates(), func(c names.Certificate) bool {
		return c.Principal == principal && c.IssuedMillis >= block.BeforeMillis
	})
}

// describeAccount converts a stored account for a reply. It includes the invitation and the sealed credentials only if
// withSecrets is set.
func (c *caller) describeAccount(p *storage.Person, withSecrets bool) wire.Account {
	a := wire.Account{
		Name: p.Name, ID: p.ID, Version: p.Version, Role: wire.Role(p.Role), Methods: wire.SignInMethods(p.Methods),
		Creator: p.Creator, CreatedMillis: p.CreatedMillis, SignedInMillis: p.SignedInMillis,
		InvitedUntilMillis: p.InvitedUntilMillis,
	}
	_, a.Blocked = c.server.control.Grants().BlockOf(machine.Caller{Principal: machine.PersonPrefix + p.Name})
	if withSecrets {
		a.Invitation, a.Sealed = p.Invitation, p.Sealed
	}
	return a
}

// handleAccountStore lets an issuer change credentials. It can neither create an account nor change a role.
func handleAccountStore(r *request, m *wire.AccountStore) (wire.Message, error) {
	control := r.server.control
	if err := cmp.Or(control.MustLead(), r.mayIssue()); err != nil {
		return nil, err
	}
	if m.Event > wire.EventCredentialReplace {
		return nil, refusal(wire.CodeUnsupported, "this node does not support event %d of an account", m.Event)
	}
	command := machine.PersonStore{
		Issuer: r.principal, Name: m.Name, ID: m.ID, Version: m.Version, Event: machine.PersonEvent(m.Event),
		Method: strings.Join(m.Method.Names(), ","), Methods: uint8(m.Methods), Sealed: m.Sealed,
	}
	if m.Event != wire.EventNone {
		return r.proposeAsIssuer(command.Append)
	}
	// The state machine writes no event for this change. One that it is going to refuse needs none.
	if p, err := control.Rows().Person(m.Name); err != nil || p.ID != m.ID || p.Version > m.Version {
		return r.proposeAsIssuer(command.Append)
	}
	act := r.newRoutineEvent(audit.SignInsClear, "issuer=%s", r.principal)
	act.Act.Principal = machine.PersonPrefix + m.Name
	return r.respondInBackground(func() (wire.Message, error) {
		return &wire.Done{}, r.runAudited(act, func() error {
			done := make(awaited, 1)
			return done.wait(r.proposeIf(r.mayIssue, control, node.NewCommand(command.Append, done)))
		})
	})
}

// proposeAsIssuer proposes a command of the control group if the caller is still an issuer that is not blocked, and
// responds when it has been applied.
func (r *request) proposeAsIssuer(command func([]byte) []byte) (wire.Message, error) {
	done := completion(func(o *machine.Outcome, err error) { r.finish(&wire.Done{}, outcomeError(o, err)) })
	return nil, r.proposeIf(r.mayIssue, r.server.control, node.NewCommand(command, done))
}

// handleIssuerNote stores the URL of an issuer, and counts its failed sign-ins. Those get no events of their own,
// because strangers could then use up an allowance.
func handleIssuerNote(r *request, m *wire.IssuerNote) (wire.Message, error) {
	control := r.server.control
	if err := cmp.Or(control.MustLead(), r.mayIssue()); err != nil {
		return nil, err
	}
	if m.Refused > 0 {
		r.server.refusals.add(audit.Act{
			Principal: r.principal, Kind: audit.Refused, Count: min(m.Refused, 1<<32), Detail: "sign-in",
		})
	}
	command := machine.IssuerPut{Issuer: storage.Issuer{Principal: r.principal, URL: m.URL}}
	if known, err := control.Rows().Issuers(); err != nil || m.URL == "" || slices.Contains(known, command.Issuer) {
		return &wire.Done{}, err
	}
	if u, err := url.Parse(m.URL); err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" {
		return nil, refusal(wire.CodeBadRequest, "the URL of an issuer must begin with https:// and name a host")
	}
	return r.proposeAsIssuer(command.Append)
}
