package admin

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"iter"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// Role is what a person may do.
type Role string

// The roles.
const (
	Operator Role = "operator"
	Viewer   Role = "viewer" // may read everything that an operator may read, and change nothing
)

var roles = map[Role]wire.Role{Operator: wire.RoleOperator, Viewer: wire.RoleViewer}

// Account is the account of a person who signs in at sealmq-web. The person's principal is "person/" and the name.
type Account struct {
	Name    string
	Role    Role
	Blocked bool
	Methods []string // passkey, password or provider; empty until the person has used an invitation

	By                string // the principal that created the account
	Created, SignedIn time.Time
	InvitedUntil      time.Time // when the unused invitation expires or has expired; zero if there is none
}

// Invitation lets one person choose how to sign in. It is a secret, works once, and expires after a day.
type Invitation struct {
	Code  string
	Links []string // one for each sealmq-web that the cluster knows; each contains the code
}

// AddAccount creates an account and returns its invitation. The principal must be an operator.
func (c *Client) AddAccount(ctx context.Context, name string, role Role) (Invitation, error) {
	number, err := wireRole(role)
	if err != nil {
		return Invitation{}, err
	}
	return c.invite(ctx, &wire.AccountChange{Action: wire.AccountAdd, Name: name, Role: number})
}

// ResetAccount deletes the credentials of an account, ends its sign-ins, and returns a new invitation.
func (c *Client) ResetAccount(ctx context.Context, name string) (Invitation, error) {
	return c.invite(ctx, &wire.AccountChange{Action: wire.AccountReset, Name: name})
}

// SetRole changes the role of an account. It also applies to the person's open connections.
func (c *Client) SetRole(ctx context.Context, name string, role Role) error {
	number, err := wireRole(role)
	if err != nil {
		return err
	}
	return c.changeAccount(ctx, &wire.AccountChange{Action: wire.AccountSet, Name: name, Role: number})
}

// RemoveAccount removes an account. When it returns, no node serves the person any more.
func (c *Client) RemoveAccount(ctx context.Context, name string) error {
	err := c.changeAccount(ctx, &wire.AccountChange{Action: wire.AccountRemove, Name: name})
	if errs.WasDone(err, errs.CodeNotFound) {
		return nil
	}
	return err
}

func wireRole(role Role) (wire.Role, error) {
	if roles[role] == 0 {
		return 0, errs.New(errs.CodeBadRequest, nil, "the role must be %s or %s, not %q", Operator, Viewer, role)
	}
	return roles[role], nil
}

// invite makes a change to an account together with a new invitation, and returns that invitation.
func (c *Client) invite(ctx context.Context, m *wire.AccountChange) (Invitation, error) {
	// This comes first, because an operator who resets its own account has no access afterwards.
	var known wire.AccountListReply
	if err := c.callControl(ctx, &wire.AccountList{Limit: 1}, &known); err != nil {
		return Invitation{}, err
	}
	secret := strings.ToLower(rand.Text())
	rand.Read(m.ID[:])
	m.Invitation = sha256.Sum256([]byte(secret))
	if err := c.changeAccount(ctx, m); err != nil {
		return Invitation{}, err
	}
	i := Invitation{Code: m.Name + "." + secret}
	for _, issuer := range known.Issuers {
		i.Links = append(i.Links, issuer.URL+"/invite#"+i.Code)
	}
	return i, nil
}

func (c *Client) changeAccount(ctx context.Context, m *wire.AccountChange) error {
	if wire.CheckPrincipal(m.Name) != nil {
		return errs.New(errs.CodeBadRequest, nil, "%q is not the name of an account", m.Name)
	}
	return c.callControl(ctx, m, &wire.Done{})
}

func (c *Client) callControl(ctx context.Context, m, reply wire.Message) error {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	return c.t.ToGroup(ctx, transport.ControlGroup, m, reply)
}

// AccountFilter selects the accounts that [Client.Accounts] lists. The zero filter selects all.
type AccountFilter struct {
	Name  string // only this account
	After string // only names after this one
}

// Accounts lists accounts, sorted by name.
func (c *Client) Accounts(ctx context.Context, f AccountFilter) iter.Seq2[Account, error] {
	page := func(ctx context.Context, after string, limit int) (all []Account, _ string, _ error) {
		if f.Name+after != "" && wire.CheckPrincipal(f.Name+after) != nil {
			return nil, "", errs.New(errs.CodeBadRequest, nil, "%q is not the name of an account", f.Name+after)
		}
		var reply wire.AccountListReply
		err := c.callControl(ctx, &wire.AccountList{Only: f.Name, After: after, Limit: uint32(limit)}, &reply)
		for _, a := range reply.Items {
			role := Viewer
			if a.Role == wire.RoleOperator {
				role = Operator
			}
			all = append(all, Account{
				a.Name, role, a.Blocked, a.Methods.Names(), a.Creator, timeOrZero(a.CreatedMillis),
				timeOrZero(a.SignedInMillis), timeOrZero(a.InvitedUntilMillis),
			})
		}
		return all, reply.Next, c.explainDenial(err)
	}
	return transport.Paged(ctx, f.After, page)
}

// Issuer makes the requests with which sealmq-web signs people in. The client must have the certificate of an issuer.
type Issuer struct{ c *Client }

// Issuer returns the requests of an issuer. It sends nothing.
func (c *Client) Issuer() Issuer { return Issuer{c} }

// Accounts reads a page of accounts. A request for a single account also returns its credentials.
func (i Issuer) Accounts(ctx context.Context, m *wire.AccountList) (*wire.AccountListReply, error) {
	reply := new(wire.AccountListReply)
	return reply, i.c.callControl(ctx, m, reply)
}

// Store replaces the credentials of an account, unless the account has changed since it was read.
func (i Issuer) Store(ctx context.Context, m *wire.AccountStore) error {
	return i.c.callControl(ctx, m, &wire.Done{})
}

// Note tells the cluster the issuer's URL, or how many sign-ins have failed.
func (i Issuer) Note(ctx context.Context, m *wire.IssuerNote) error {
	return i.c.callControl(ctx, m, &wire.Done{})
}
