package server

import (
	"cmp"
	"crypto/tls"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Actions have the same numbers on the wire and in the log. This line does not compile if they differ.
var _ = [1]struct{}{}[wire.AllActions-wire.Actions(machine.AllActions)]

// principalOf returns the principal that the certificate of a connection names.
func principalOf(s tls.ConnectionState) (string, error) {
	name, err := pki.PeerName(s)
	return name.Principal(), err
}

// rightsCache caches a caller's permissions on mailboxes until the grants change.
type rightsCache struct {
	mu      sync.Mutex
	version uint64
	by      map[[16]byte]right
}

// right is a mailbox with the authorization decisions that have been made for it.
type right struct {
	mailbox          *storage.Mailbox
	group            *mailGroup
	lookups          uint64          // the group's LookupVersion, from before the mailbox was looked up
	checked, granted machine.Actions // the actions that were checked, and those that are allowed
	terms            sealingTerms
}

// rightsCached limits the size of a caller's cache. A full cache evicts an arbitrary entry.
const rightsCached = 12 << 10

// errStale rejects a request because this node may have missed the removal of a grant.
var errStale = refusal(wire.CodeUnavailable,
	"this node cannot check permissions because it has lost contact with the control group")

// errNoMailbox does not reveal whether the mailbox was deleted, never existed, or is inaccessible to the principal.
var errNoMailbox = refusal(wire.CodeMailboxGone, "no mailbox with this id exists, or you have no permission on it")

var errNoName = refusal(wire.CodeNotFound, "there is no mailbox with this name")

// authorizeMailbox returns the mailbox with an id if the caller has all of actions on it.
func (c *caller) authorizeMailbox(g *mailGroup, id [16]byte, actions wire.Actions) (*storage.Mailbox, error) {
	u, err := c.lookUpAccess(g, id)
	if err != nil {
		return nil, err
	}
	return u.mailbox, u.mayByID(c.server.readGrantsState(), actions)
}

// authorizeAtLeader returns a mailbox and its group if this node leads the group and the caller has all of actions.
func (c *caller) authorizeAtLeader(ref wire.MailboxRef, actions wire.Actions) (*mailGroup, *storage.Mailbox, error) {
	g, err := c.server.requireSlotLeader(ref.Slot)
	if err != nil {
		return g, nil, err
	}
	mb, err := c.authorizeMailbox(g, ref.ID, actions)
	return g, mb, err
}

// mailboxAccess is the mailbox of a request together with the caller's cached permissions on it, so that a request
// needs only one cache lookup.
type mailboxAccess struct {
	caller *caller
	right
	version uint64 // the version of the grants that the decisions are based on
}

// lookUpAccess returns the mailbox with an id, together with the caller's cached permissions on it. It checks no
// permission.
func (c *caller) lookUpAccess(g *mailGroup, id [16]byte) (mailboxAccess, error) {
	lookups := g.LookupVersion()
	c.rights.mu.Lock()
	u := mailboxAccess{c, c.rights.by[id], c.rights.version}
	c.rights.mu.Unlock()
	if u.mailbox != nil && u.group == g && u.lookups == lookups {
		return u, nil
	}
	mb, err := g.Lookup(id)
	switch {
	case errors.Is(err, storage.ErrNotFound):
		return u, c.unknownMailboxError()
	case err != nil:
		return u, err
	}
	if u.mailbox != mb {
		u.right = right{}
	}
	u.mailbox, u.group, u.lookups = mb, g, lookups
	if u.checked != 0 {
		c.rights.store(&u)
	}
	return u, nil
}

// unknownMailboxError returns the error for an unknown mailbox id. [mailboxAccess.mayByID] returns the same for an
// inaccessible mailbox.
func (c *caller) unknownMailboxError() error {
	if !c.server.control.Fresh() {
		return errStale
	}
	return cmp.Or(c.checkNotBlocked(), errNoMailbox)
}

// may returns an error unless the caller still has all of actions on the mailbox.
func (u *mailboxAccess) may(actions wire.Actions) error {
	switch {
	case !u.caller.server.control.Fresh():
		return errStale
	case !u.isAllowed(machine.Actions(actions)):
		return u.caller.denialError(actions, u.mailbox.Name)
	}
	return nil
}

// mayByID returns an error unless the caller has all of actions on the mailbox. It is the first check of a request that
// names a mailbox by id. Anyone who once had a key record knows the id, so a principal without any permission on the
// mailbox must not learn whether the mailbox still exists.
func (u *mailboxAccess) mayByID(on grantsState, actions wire.Actions) error {
	switch {
	case !on.fresh:
		return errStale
	case u.isAllowed(machine.Actions(actions)):
		return nil
	}
	for other := machine.ActionSend; other&machine.AllActions != 0; other <<= 1 {
		if u.isAllowed(other) {
			return u.caller.denialError(actions, u.mailbox.Name)
		}
	}
	if err := u.caller.checkNotBlocked(); err != nil {
		return err
	}
	return &denial{errNoMailbox, actions, u.mailbox.Name}
}

// isAllowed reports whether the caller has all of actions on the mailbox.
func (u *mailboxAccess) isAllowed(actions machine.Actions) bool {
	c := u.caller
	grants := c.server.control.Grants()
	if u.version != grants.Version() {
		u.version, u.checked, u.granted = grants.Version(), 0, 0
		u.terms = sealingTerms{} // A key may have been revoked.
	}
	if u.checked&actions == actions {
		return u.granted&actions == actions
	}
	allowed := machine.Decide(grants, c.credential(), u.mailbox.Owner, actions, u.mailbox.Name).Allowed
	// A check of several actions is cached only if it succeeds, because a denial does not identify the action.
	if allowed || actions&(actions-1) == 0 {
		u.checked |= actions
		if allowed {
			u.granted |= actions
		}
		c.rights.store(u)
	}
	return allowed
}

// prefetch loads the cached rows of some mailboxes into the CPU cache.
func (r *rightsCache) prefetch(ids [][16]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		prefetch.Value(r.by[id].mailbox)
	}
}

// store caches the decisions about a mailbox, unless the cache already has a newer version of the grants.
func (r *rightsCache) store(u *mailboxAccess) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.by == nil || r.version < u.version {
		r.by, r.version = map[[16]byte]right{}, u.version
	}
	if len(r.by) >= rightsCached {
		for other := range r.by {
			delete(r.by, other)
			break
		}
	}
	if r.version == u.version {
		r.by[u.mailbox.ID] = u.right
	}
}

// cachedAccess returns the caller's cached permissions on a mailbox that was looked up before.
func (c *caller) cachedAccess(mb *storage.Mailbox) mailboxAccess {
	c.rights.mu.Lock()
	u := mailboxAccess{c, c.rights.by[mb.ID], c.rights.version}
	c.rights.mu.Unlock()
	if u.mailbox != mb {
		u.right = right{mailbox: mb} // its group is unknown here; the next request for the mailbox looks it up
	}
	return u
}

// mayUse returns an error unless the caller still has all of actions on a mailbox that was looked up before.
func (c *caller) mayUse(mb *storage.Mailbox, actions wire.Actions) error {
	u := c.cachedAccess(mb)
	return u.may(actions)
}

// mayAck reports whether the caller has the ack permission on a mailbox that was looked up before.
func (c *caller) mayAck(mb *storage.Mailbox) bool {
	u := c.cachedAccess(mb)
	return u.isAllowed(machine.ActionAck)
}

// mayReceive returns an error unless the caller may receive from the mailbox. It must be called before every lease and
// before every delivery.
func (c *caller) mayReceive(mb *storage.Mailbox) error { return c.mayUse(mb, wire.ActionReceive) }

// grantsState is the state of the grants on which a decision is based.
type grantsState struct {
	version uint64 // of the grants
	fresh   bool
}

// readGrantsState returns the version of the grants on this node, and whether they are fresh.
func (s *Server) readGrantsState() grantsState {
	return grantsState{s.control.Grants().Version(), s.control.Fresh()}
}

// grantsUnchanged reports whether a decision that was made in a state of the grants is still valid: their version is
// the same, and they have not become stale since.
func (s *Server) grantsUnchanged(on grantsState) bool {
	return s.control.Grants().Version() == on.version && (!on.fresh || s.control.Fresh())
}

// proposeAuthorized calls propose if decide permits it. A proposal may have to wait for capacity. The permission can be
// removed during that wait, and the removal may already have been confirmed to an operator. If the grants have changed,
// proposeAuthorized therefore calls decide again before the commands are proposed.
func (c *caller) proposeAuthorized(decide func() error, propose func(stands func() bool) error) error {
	for {
		on := c.server.readGrantsState()
		if err := decide(); err != nil {
			return err
		}
		if err := propose(func() bool { return c.server.grantsUnchanged(on) }); err != node.ErrMoved {
			return err
		}
	}
}

// proposeIf proposes commands to a group if decide permits them. See [caller.proposeAuthorized].
func (c *caller) proposeIf(decide func() error, g Group, commands ...node.Command) error {
	return c.proposeAuthorized(decide, func(stands func() bool) error { return g.Propose(stands, commands...) })
}

// may returns an error unless the caller has all of actions on a mailbox name. The mailbox need not exist. Operators
// keep the stat permission while this node's grants are stale, so that they can inspect a cluster without a quorum.
// They have no other permission then, because they may have been blocked.
func (c *caller) may(actions wire.Actions, name, owner string) error {
	d := machine.Decide(c.server.control.Grants(), c.credential(), owner, machine.Actions(actions), name)
	switch {
	case d.Allowed && d.By == machine.ByOperator && actions == wire.ActionStat:
		return nil
	case !c.server.control.Fresh():
		return errStale
	case !d.Allowed:
		return c.denialError(actions, name)
	}
	return nil
}

// mayOnPattern returns an error unless the caller has all of actions on every name that a pattern matches.
func (c *caller) mayOnPattern(actions wire.Actions, pattern string) error {
	return c.may(actions, pattern, "")
}

// mayAdminister returns an error unless the caller has admin on all mailboxes.
func (c *caller) mayAdminister() error { return c.mayOnPattern(wire.ActionAdmin, ">") }

// mayInspect is [caller.mayOnPattern] with admin, for a request that only reads. It also admits viewers.
func (c *caller) mayInspect(pattern string) error {
	if c.role() == machine.RoleViewer && c.server.control.Fresh() {
		return c.checkNotBlocked()
	}
	return c.mayOnPattern(wire.ActionAdmin, pattern)
}

// mayInspectOrIsSelf returns an error unless the caller may read everything, or asks about itself.
func (c *caller) mayInspectOrIsSelf(principal string) error {
	switch {
	case principal != c.principal:
		return c.mayInspect(">")
	case !c.server.control.Fresh():
		return errStale
	}
	return c.checkNotBlocked()
}

// isAllowed reports whether the caller has all of actions on a mailbox. It bypasses the cache, which a request for many
// mailboxes would overrun. The grants must be fresh.
func (c *caller) isAllowed(grants *machine.Grants, actions machine.Actions, name, owner string) bool {
	return machine.Decide(grants, c.credential(), owner, actions, name).Allowed
}

// authorizeByName returns the mailbox with a name if the caller has any of actions on it. Otherwise the error does not
// reveal whether the mailbox exists.
func (c *caller) authorizeByName(g *mailGroup, name string, actions ...wire.Actions) (storage.Mailbox, error) {
	mb, missing := g.Rows().MailboxByName(name)
	if missing != nil && !errors.Is(missing, storage.ErrNotFound) {
		return mb, missing
	}
	var denied error
	for _, a := range actions {
		err := c.may(a, name, mb.Owner)
		switch {
		case err == nil && missing != nil:
			return mb, errNoName
		case err == nil:
			return mb, nil
		case denied == nil || errors.Is(err, errStale):
			denied = err
		}
	}
	return storage.Mailbox{}, denied
}

// denial is the error for a missing permission. The client receives only the wrapped error; the other fields are for
// operators.
type denial struct {
	error
	actions  wire.Actions
	resource string
}

func (d *denial) Unwrap() error { return d.error }

const useAnotherIdentity = "To make changes, " + advice.AsOperator + " To send or receive, " + advice.AsService

// denialError returns the error for a missing permission. Its text names the principal and the actions, but not the
// resource.
func (c *caller) denialError(actions wire.Actions, resource string) error {
	if err := c.checkNotBlocked(); err != nil {
		return err
	}
	err := refusal(wire.CodePermissionDenied, "%s has no grant for %s", c.principal, actions)
	switch {
	case c.isOperator():
		err = &hinted{err, "Operators cannot send or receive, regardless of grants, so " + advice.AsService}
	case strings.HasPrefix(c.principal, machine.ViewerPrefix):
		err = &hinted{err, "A viewer only reads, regardless of grants. " + useAnotherIdentity}
	case c.hasRole():
		err = &hinted{refusal(wire.CodePermissionDenied, "%s is a viewer, and lacks %s", c.principal, actions),
			"An operator can change the role: sealmq account set NAME --role operator"}
	case !machine.IsService(c.principal):
		err = &hinted{err, "An issuer only signs people in. " + useAnotherIdentity}
	}
	return &denial{err, actions, resource}
}

// notOwner rejects a request that only the owner of a mailbox may make. The audit log stores detail.
func notOwner(detail string) error {
	return &hinted{refusal(wire.CodePermissionDenied, "%s", detail),
		"Act as the owner. Find the owner with: sealmq mailbox show NAME"}
}

// notOperator rejects a request that only operators may make. The audit log stores detail.
func notOperator(detail string) error {
	return &hinted{refusal(wire.CodePermissionDenied, "%s", detail), "To do this, " + advice.AsOperator}
}

// query selects a page of the mailboxes that a principal may see. These are the mailboxes on which it has stat or the
// permission in use.
type query struct {
	groups        []*mailGroup
	in            storage.Index
	prefix, after string
	limit         int
	use           wire.Actions
	step          func() error
	only          func(*storage.Mailbox) bool // nil for all
}

// located is a mailbox with its group.
type located struct {
	storage.Mailbox
	group *mailGroup
}

// listVisibleMailboxes reads a page of mailboxes, ordered by name. more reports whether further mailboxes follow. A
// slow page is never cut short, because the cursor would then reveal the name of a mailbox that the principal may not
// see.
func (c *caller) listVisibleMailboxes(q query) (page []located, more bool, err error) {
	reach := spansOf(c.server.control.Grants().Reach(c.principal, machine.Actions(wire.ActionStat|q.use)))
	for _, g := range q.groups {
		found, err := c.listVisibleInGroup(g, &q, reach)
		if err != nil {
			return nil, false, err
		}
		page = append(page, found...)
	}
	if !c.server.control.Fresh() {
		return nil, false, errStale
	}
	slices.SortFunc(page, func(a, b located) int { return cmp.Compare(a.Name, b.Name) })
	return page[:min(len(page), q.limit)], len(page) > q.limit, nil
}

// listVisibleInGroup returns the mailboxes of one group that match a query and that the caller may see, up to one more
// than the query's limit. It skips the names that the principal does not own and that are outside reach.
func (c *caller) listVisibleInGroup(g *mailGroup, q *query, reach []span) (found []located, err error) {
	names, err := g.Rows().Names(q.in)
	if err != nil {
		return nil, err
	}
	defer func() { err = cmp.Or(err, names.Close()) }()
	owned, err := g.Rows().Names(storage.OwnedBy(c.principal))
	if err != nil {
		return nil, err
	}
	defer func() { err = cmp.Or(err, owned.Close()) }()

	name, own := names.Seek(max(q.prefix, q.after+"\x00")), ""
	for name != "" && strings.HasPrefix(name, q.prefix) && len(found) <= q.limit {
		if err := q.step(); err != nil {
			return nil, err
		}
		if own < name {
			own = cmp.Or(owned.Seek(name), lastName)
		}
		for reach[0].to <= name {
			reach = reach[1:]
		}
		if next := min(own, reach[0].from); next > name {
			name = names.Seek(next)
			continue
		}
		if own == name || c.canSeeMailbox(q.use, name, "") {
			mb, err := names.Mailbox()
			if err != nil && !errors.Is(err, storage.ErrNotFound) {
				return nil, err
			}
			if err == nil && c.canSeeMailbox(q.use, mb.Name, mb.Owner) && (q.only == nil || q.only(&mb)) {
				found = append(found, located{mb, g})
			}
		}
		name = names.Next()
	}
	return found, nil
}

// canSeeMailbox reports whether the caller has the stat permission or the permission in use on a mailbox.
func (c *caller) canSeeMailbox(use wire.Actions, name, owner string) bool {
	grants := c.server.control.Grants()
	return machine.Decide(grants, c.credential(), owner, machine.ActionStat, name).Allowed ||
		use != wire.ActionStat && machine.Decide(grants, c.credential(), owner, machine.Actions(use), name).Allowed
}

// span is the range of names [from, to).
type span struct{ from, to string }

// lastName comes after every name: none is that long.
var lastName = strings.Repeat("\xff", wire.NameBytes+1)

// spansOf returns spans, sorted by their start, that cover all names that the patterns match. The last span comes after
// all names.
func spansOf(patterns []string) []span {
	spans := []span{{lastName, lastName}}
	for _, p := range patterns {
		if i := strings.IndexAny(p, "*>"); i >= 0 {
			spans = append(spans, span{p[:i], p[:i] + "\xff"})
		} else {
			spans = append(spans, span{p, p + "\x00"})
		}
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	return spans
}
