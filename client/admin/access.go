package admin

import (
	"context"
	"encoding/hex"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// Grant allows every principal that matches Subject to perform Actions on every mailbox that matches Resource.
type Grant struct {
	ID       GrantID
	Subject  string // a principal or a pattern
	Actions  []string
	Resource string // a mailbox name or a pattern: * matches one token, and a final > matches one or more
	Limits   GrantLimits
}

// GrantLimits are the rate limits of a grant. They apply to each principal that matches the grant when it sends to the
// matching mailboxes, even if other grants also allow the send. Each node enforces the limits separately. A sender that
// exceeds a limit waits and retries.
type GrantLimits = wire.GrantLimits

// Rate is an amount per period. The period is at most one day, and the entire amount may be used in one burst. The zero
// Rate means no limit.
type Rate = wire.Rate

// GrantID identifies a grant.
type GrantID [8]byte

// String returns the ID in hexadecimal.
func (id GrantID) String() string { return hex.EncodeToString(id[:]) }

// ParseGrantID parses an ID in the format of [GrantID.String].
func ParseGrantID(s string) (id GrantID, err error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(id) {
		return GrantID{}, fmt.Errorf("%q is not a grant ID: expected 16 hexadecimal digits", s)
	}
	return GrantID(b), nil
}

// GrantSpec describes the [Grant] that [Client.EnsureGrant] creates.
type GrantSpec struct {
	Subject  string
	Actions  string // names separated by commas, such as "send,stat"
	Resource string // a mailbox name, a pattern, or [wire.OwnName]
	// Limits replaces the rate limits of the grant, which must allow send. If it is nil, the limits do not change.
	Limits *GrantLimits
}

// EnsureGrant adds a grant, unless one with the same subject, actions and resource exists, and returns the grant. late
// lists the nodes that have not applied it yet.
func (c *Client) EnsureGrant(ctx context.Context, spec GrantSpec) (g Grant, late []string, err error) {
	if l := spec.Limits; l != nil && (!l.Messages.Valid() || !l.Bytes.Valid()) {
		return Grant{}, nil, errs.New(errs.CodeBadRequest, nil, "a rate needs a count and a period of at most one day")
	}
	set, err := wire.ParseActions(spec.Actions)
	switch {
	case err != nil:
		return Grant{}, nil, errs.New(errs.CodeBadRequest, err, "invalid grant")
	case wire.CheckPrincipal(spec.Subject) != nil:
		e := errs.New(errs.CodeBadRequest, nil, "the subject %q is neither an identity name nor a pattern",
			spec.Subject)
		e.Hint = fmt.Sprintf("Use 1 to %d printable ASCII characters without spaces", wire.NameBytes)
		return Grant{}, nil, e
	case spec.Resource == wire.OwnName && wire.CheckPattern(spec.Subject+".>") != nil:
		e := errs.New(errs.CodeBadRequest, nil, "a grant for %s cannot have the subject %q, because no name under "+
			"the grant may lie below another", wire.OwnName, spec.Subject)
		e.Hint = "Use a pattern without >, such as 'patients.*'"
		return Grant{}, nil, e
	case spec.Resource != wire.OwnName && wire.CheckPattern(spec.Resource) != nil:
		e := errs.New(errs.CodeBadRequest, nil, "the resource %q is neither a mailbox name nor a pattern",
			spec.Resource)
		e.Hint = "Use tokens of a-z, 0-9, - and _, separated by dots. " +
			"* matches one token, and a final > matches one or more"
		return Grant{}, nil, e
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	m := &wire.GrantAdd{Subject: spec.Subject, Actions: set}
	m.SetResource(spec.Resource)
	if spec.Limits != nil {
		m.SetLimits(*spec.Limits)
	}
	var reply wire.GrantAddReply
	if err := c.t.ToGroup(ctx, transport.ControlGroup, m, &reply); err != nil {
		return Grant{}, nil, err
	}
	return Grant{reply.ID, spec.Subject, set.Names(), spec.Resource, reply.Limits()}, reply.Late, nil
}

// RemoveGrant removes a grant. When it returns, no node honours the grant. late lists the nodes that have not applied
// the removal yet. Those nodes reject all requests until they have caught up.
func (c *Client) RemoveGrant(ctx context.Context, id GrantID) (late []string, err error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var reply wire.GrantRemoveReply
	err = c.t.ToGroup(ctx, transport.ControlGroup, &wire.GrantRemove{ID: id}, &reply)
	if errs.WasDone(err, errs.CodeNotFound) {
		return nil, nil
	}
	return reply.Late, err
}

// GrantFilter selects the grants that [Client.Grants] lists. The zero filter selects all grants.
type GrantFilter struct {
	Subject string // must equal the grant's subject; patterns are not expanded
}

// Grants lists the grants that match f.
func (c *Client) Grants(ctx context.Context, f GrantFilter) iter.Seq2[Grant, error] {
	page := func(ctx context.Context, after GrantID, limit int) (all []Grant, _ GrantID, _ error) {
		var reply wire.GrantListReply
		m := &wire.GrantList{Subject: f.Subject, After: after, Limit: uint32(limit)}
		err := c.t.ToGroup(ctx, transport.ControlGroup, m, &reply)
		for _, g := range reply.Items {
			all = append(all, Grant{g.ID, g.Subject, g.Actions.Names(), g.ExactResource(), g.Limits()})
		}
		return all, reply.Next, err
	}
	return transport.Paged(ctx, GrantID{}, page)
}

// Block describes a blocked principal; see [Client.Block].
type Block struct {
	Principal string
	Before    time.Time // certificates issued before this time are rejected
	By        string    // the principal that created the block
	At        time.Time
}

// Block revokes the access of a principal, such as "billing" or "operator/eve", regardless of its mailboxes and grants.
// The nodes close its connections, return the messages that it has leased, and reject all of its certificates that were
// issued before the returned time. A certificate that is issued later is accepted. late lists the nodes that have not
// applied the block yet. Those nodes reject all requests until they have caught up.
//
// A client may block its own principal. This revokes all certificates that are older than the client's own.
func (c *Client) Block(ctx context.Context, principal string) (before time.Time, late []string, err error) {
	if err := checkPrincipal(principal); err != nil {
		return time.Time{}, nil, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var reply wire.BlockAddReply
	if err := c.t.ToGroup(ctx, transport.ControlGroup, &wire.BlockAdd{Subject: principal}, &reply); err != nil {
		return time.Time{}, nil, err
	}
	return time.UnixMilli(reply.BeforeMillis), reply.Late, nil
}

// Unblock removes a block, so that all certificates of the principal are accepted again. late lists the nodes that
// still reject the principal.
func (c *Client) Unblock(ctx context.Context, principal string) (late []string, err error) {
	if err := checkPrincipal(principal); err != nil {
		return nil, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var reply wire.BlockRemoveReply
	err = c.t.ToGroup(ctx, transport.ControlGroup, &wire.BlockRemove{Subject: principal}, &reply)
	if errs.WasDone(err, errs.CodeNotFound) {
		return nil, nil
	}
	return reply.Late, err
}

func checkPrincipal(name string) error {
	if wire.CheckPrincipal(name) != nil {
		return errs.New(errs.CodeBadRequest, nil, "%q is not the name of a service or operator", name)
	}
	return nil
}

// Blocks lists the blocked principals, sorted by name.
func (c *Client) Blocks(ctx context.Context) iter.Seq2[Block, error] {
	page := func(ctx context.Context, after string, limit int) (all []Block, _ string, _ error) {
		var reply wire.BlockListReply
		err := c.t.ToGroup(ctx, transport.ControlGroup, &wire.BlockList{After: after, Limit: uint32(limit)}, &reply)
		for _, b := range reply.Items {
			all = append(all, Block{
				b.Subject, time.UnixMilli(b.BeforeMillis), b.Blocker, time.UnixMilli(b.CreatedMillis),
			})
		}
		return all, reply.Next, err
	}
	return transport.Paged(ctx, "", page)
}

// Principal describes a service, an operator or a node.
type Principal struct {
	Name      string
	Grants    int // number of grants with exactly this subject; patterns are not counted
	Granted   int // number of grants that the principal has created
	Mailboxes int // number of mailboxes that the principal owns
	// Certificates lists the certificates that the cluster has recorded, and those of the principal's open connections.
	Certificates []PrincipalCertificate
}

// PrincipalCertificate represents all certificates of a principal that were issued in the same second.
type PrincipalCertificate struct {
	Issued      time.Time
	Connections int // total over all nodes that responded
}

// Principals is the result of [Client.Principals].
type Principals struct {
	ByName     map[string]*Principal
	Unanswered []string // nodes that did not respond; their connections are not counted
}

// Principals queries every node for the principals that have a grant, a mailbox, a block, a certificate or a
// connection. If only is not empty, the result is limited to that principal. The call requires the admin permission on
// ">", and fails if no node responds.
func (c *Client) Principals(ctx context.Context, only string) (*Principals, error) {
	if err := c.t.Usable(ctx); err != nil {
		return nil, err
	}
	if only != "" {
		if err := checkPrincipal(only); err != nil {
			return nil, err
		}
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	nodes, err := c.t.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	answers, errs := make([]wire.PrincipalListReply, len(nodes)), make([]error, len(nodes))
	var asked sync.WaitGroup
	for i, n := range nodes {
		asked.Go(func() {
			for m := (wire.PrincipalList{Only: only, Limit: wire.PageItems}); ctx.Err() == nil; {
				var page wire.PrincipalListReply
				ctx, cancel := n.LimitAfterLookup(ctx, statusTimeout)
				conn, err := n.Connect(ctx)
				if err == nil {
					err = conn.RoundTrip(ctx, &m, &page)
				}
				cancel()
				if err == nil {
					err = checkPrincipalList(&page)
				}
				answers[i].Items = append(answers[i].Items, page.Items...)
				errs[i], m.After = err, page.Next
				if err != nil || m.After == "" {
					return
				}
			}
			errs[i] = ctx.Err()
		})
	}
	asked.Wait()
	all := &Principals{ByName: map[string]*Principal{}}
	for i, n := range nodes {
		if errs[i] != nil {
			all.Unanswered = append(all.Unanswered, n.ID)
			continue
		}
		for _, item := range answers[i].Items {
			all.add(&item)
		}
	}
	if len(nodes) > 0 && len(all.Unanswered) == len(nodes) {
		return nil, errs[0]
	}
	return all, nil
}

// add merges what one node reports of a principal into the result.
func (all *Principals) add(item *wire.PrincipalItem) {
	p := all.ByName[item.Principal]
	if p == nil {
		p = &Principal{Name: item.Principal}
		all.ByName[p.Name] = p
	}
	p.Grants, p.Granted = max(p.Grants, int(item.Grants)), max(p.Granted, int(item.Granted))
	p.Mailboxes = max(p.Mailboxes, int(item.Mailboxes))
	if item.IssuedMillis == 0 {
		return
	}
	for i := range p.Certificates {
		if c := &p.Certificates[i]; c.Issued.UnixMilli() == item.IssuedMillis {
			c.Connections += int(item.Connections)
			return
		}
	}
	p.Certificates = append(p.Certificates,
		PrincipalCertificate{time.UnixMilli(item.IssuedMillis), int(item.Connections)})
}

// checkPrincipalList refuses the list of a cluster that knows only some certificates, or not who holds their renewals.
func checkPrincipalList(page *wire.PrincipalListReply) error {
	if !page.Complete || !page.TracksRenewals() {
		return errs.FromCode(wire.CodeUnsupported, 0, "the cluster's feature level is too low for this client")
	}
	return nil
}
