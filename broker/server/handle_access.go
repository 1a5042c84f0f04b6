package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/internal/names"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleGrantAdd adds a grant. The client must have admin on the resource.
func handleGrantAdd(r *request, m *wire.GrantAdd) (wire.Message, error) {
	err := cmp.Or(r.server.control.MustLead(), r.mayOnPattern(wire.ActionAdmin, m.Resource), checkSubject(m.Subject))
	if err != nil {
		return nil, err
	}
	command := machine.GrantAdd{
		Principal: r.principal, Subject: m.Subject, Actions: machine.Actions(m.Actions), Resource: m.ExactResource(),
	}
	if command.Resource == wire.OwnName {
		if err := checkOwnName(r, m); err != nil {
			return nil, err
		}
	}
	rand.Read(command.ID[:])
	build, err := encodeGrantAdd(r, &command, m)
	if err != nil {
		return nil, err
	}
	release, err := r.reserveGrant(&command)
	if err != nil {
		return nil, err
	}
	return r.proposeControl(m.Resource, build, release, func(o *machine.Outcome) (wire.Message, error) {
		if o.Grant == command.ID { // otherwise an equal grant existed already
			logGrant(r, "grant added", o.Grant, m.Subject, m.Actions, command.Resource)
		}
		late, _ := propagationFor(r).wait(addWait, false)
		reply := &wire.GrantAddReply{ID: o.Grant, Late: late}
		if g := r.server.control.Grants().ByID(o.Grant); g != nil {
			reply.SetLimits(wireLimits(g.Limits))
		}
		return reply, nil
	})
}

// checkOwnName refuses a grant for [wire.OwnName] under which one service could manage the mailboxes of another.
func checkOwnName(r *request, m *wire.GrantAdd) error {
	if m.Resource != m.Subject+".>" { // A valid pattern has no > before its end.
		return refusal(wire.CodeBadRequest, "the resource of a grant for %s must be its subject followed by .>",
			wire.OwnName)
	}
	control := r.server.control
	if err := r.mayOnPattern(wire.ActionAdmin, m.Subject); err != nil {
		return err
	}
	var names []string
	for _, c := range r.server.listCertificates() {
		_, blocked := control.Grants().BlockOf(machine.Caller{Principal: c.Principal, IssuedMillis: c.IssuedMillis})
		if !blocked && machine.IsService(c.Principal) {
			names = append(names, c.Principal)
		}
	}
	for g := range control.Grants().List("", [8]byte{}) {
		if g.Resource != wire.OwnName {
			continue
		}
		names = append(names, g.Subject)
		if mayLieBelow(m.Subject, g.Subject) {
			return nestedNamesError(m.Subject, g.Subject)
		}
	}
	if i := slices.IndexFunc(names, func(name string) bool { return mayLieBelow(name, m.Subject) }); i >= 0 {
		return nestedNamesError(names[i], m.Subject)
	}
	return nil
}

// mayLieBelow reports whether a name that matches one pattern can continue a name that matches another. Neither
// pattern ends in ">".
func mayLieBelow(lower, upper string) bool {
	below, above := strings.Split(lower, "."), strings.Split(upper, ".")
	return len(below) > len(above) && slices.EqualFunc(below[:len(above)], above, func(a, b string) bool {
		return a == b || a == "*" || b == "*"
	})
}

// checkNameNotNested refuses a service whose name lies below the subject of a grant for [wire.OwnName]. Whoever has
// issued its certificate may not have known the grant.
func (c *caller) checkNameNotNested() error {
	if !machine.IsService(c.principal) {
		return nil
	}
	if above := c.server.control.Grants().Above(c.principal); above != "" {
		return &hinted{refusal(wire.CodePermissionDenied, "%s lies below %s, whose services manage all mailboxes "+
			"under their own names", c.principal, above), "Create an identity with another name"}
	}
	return nil
}

// nestedNamesError returns the error for a grant under which the name of one service would lie below that of another.
func nestedNamesError(lower, upper string) error {
	return &hinted{refusal(wire.CodePreconditionFailed, "%s lies below %s, so one service could manage the mailboxes "+
		"of another", lower, upper), "Give the recipients a prefix of their own, such as 'patients.*'"}
}

// grantPattern returns a pattern that covers the resources of a grant, for deciding who may see and remove it.
func grantPattern(g *storage.Grant) string {
	if g.Resource == wire.OwnName {
		return g.Subject + ".>"
	}
	return g.Resource
}

// encodeGrantAdd returns the function that appends the command for a new grant, including the rate limits of the
// request if it has any.
func encodeGrantAdd(r *request, add *machine.GrantAdd, m *wire.GrantAdd) (func([]byte) []byte, error) {
	limits, set, err := m.Limits()
	switch {
	case err != nil:
		return nil, decodeError(err)
	case !set:
		return add.Append, nil
	case m.Actions&wire.ActionSend == 0:
		return nil, refusal(wire.CodeBadRequest, "only a grant that includes send can have rate limits")
	}
	command := machine.GrantLimited{GrantAdd: *add, Limits: storedLimits(limits)}
	return command.Append, nil
}

// checkSubject rejects a subject that no service can match. A grant to it would appear to allow something.
func checkSubject(subject string) error {
	if pki.TrimRole(subject) != subject {
		return refusal(wire.CodeBadRequest,
			"grants apply only to services and cannot change the permissions of %s", subject)
	}
	tokens := strings.Split(subject, ".")
	for i, token := range tokens {
		if token == "*" || token == ">" {
			tokens[i] = "a" // a token that the wildcard matches
		}
	}
	if pki.CheckID(strings.Join(tokens, ".")) != nil || machine.CheckPattern(subject) != nil {
		return refusal(wire.CodeBadRequest, "%q is not a valid service name: tokens consist of a-z, 0-9, '-' and '_'",
			subject)
	}
	return nil
}

// handleGrantRemove removes a grant.
func handleGrantRemove(r *request, m *wire.GrantRemove) (wire.Message, error) {
	if err := r.server.control.MustLead(); err != nil {
		return nil, err
	}
	// A caller that may not remove the grant gets the same reply whether or not the grant exists.
	grant := r.server.control.Grants().ByID(m.ID)
	if grant == nil || r.mayOnPattern(wire.ActionAdmin, grantPattern(grant)) != nil {
		if !hasAnyAdminGrant(r) {
			return nil, cmp.Or(r.mayAdminister(), r.denialError(wire.ActionAdmin, ">")) // the first may be errStale
		}
		// An earlier attempt of this request, whose reply was lost, may have just removed the grant. So this reply must
		// also wait until no node uses the grant.
		return r.respondInBackground(func() (wire.Message, error) { return grantNotFound(r) })
	}
	command := machine.GrantRemove{Principal: r.principal, ID: m.ID}
	return r.proposeControl(grantPattern(grant), command.Append, nil, func(o *machine.Outcome) (wire.Message, error) {
		if o.Code == machine.CodeNotFound {
			return grantNotFound(r)
		}
		logGrant(r, "grant removed", m.ID, grant.Subject, wire.Actions(grant.Actions), grant.Resource)
		late, known := propagationFor(r).wait(removeWait, true)
		if !known {
			return nil, errNotPropagated
		}
		return &wire.GrantRemoveReply{Late: late}, nil
	})
}

// hasAnyAdminGrant reports whether the principal has admin on anything.
func hasAnyAdminGrant(r *request) bool {
	return slices.ContainsFunc(r.server.control.Grants().Reach(r.principal, machine.ActionAdmin),
		func(resource string) bool { return r.mayOnPattern(wire.ActionAdmin, resource) == nil })
}

// handleGrantList lists the grants that the principal administers or is the subject of.
func handleGrantList(r *request, m *wire.GrantList) (wire.Message, error) {
	return r.runListing([]Group{r.server.control}, func(step func() error) (wire.Message, error) {
		return listGrants(r, m, step)
	})
}

// listGrants returns a page of the grants that the caller is the subject of or may inspect.
func listGrants(r *request, m *wire.GrantList, step func() error) (wire.Message, error) {
	grants, reply := r.server.control.Grants(), &wire.GrantListReply{}
	if len(grants.Reach(r.principal, machine.ActionAdmin)) == 0 {
		m.Subject = cmp.Or(m.Subject, r.principal) // it sees no others
	}
	for g := range grants.List(m.Subject, m.After) {
		if err := step(); err != nil {
			return nil, err
		}
		if g.Subject != r.principal {
			if err := r.mayInspect(grantPattern(g)); errors.Is(err, errStale) {
				return nil, err // without this grant the list might be incomplete
			} else if err != nil {
				continue
			}
		}
		if len(reply.Items) == int(m.Limit) {
			reply.Next = reply.Items[len(reply.Items)-1].ID
			break
		}
		item := wire.Grant{ID: g.ID, Subject: g.Subject, Actions: wire.Actions(g.Actions)}
		item.SetResource(g.Resource)
		item.SetLimits(wireLimits(g.Limits))
		reply.Items = append(reply.Items, item)
	}
	return reply, nil
}

// logGrant logs that the caller has added or removed a grant.
func logGrant(r *request, what string, id [8]byte, subject string, actions wire.Actions, resource string) {
	line := []any{"id", fmt.Sprintf("%x", id), "actions", actions.String()}
	if r.server.o.LogNames {
		line = append(line, "principal", r.principal, "subject", subject, "mailbox", resource)
	}
	r.server.log.Info(what, line...)
}

func storedLimits(l wire.GrantLimits) storage.GrantLimits {
	return storage.GrantLimits{Messages: storage.Rate(l.Messages), Bytes: storage.Rate(l.Bytes)}
}

func wireLimits(l storage.GrantLimits) wire.GrantLimits {
	return wire.GrantLimits{Messages: wire.Rate(l.Messages), Bytes: wire.Rate(l.Bytes)}
}

// handleBlockAdd blocks a principal. A certificate's issue time has a resolution of one second, so the block covers the
// whole current second, and the reply is sent after that second.
//
// A caller that blocks its own principal keeps its access. This lets an operator renew a stolen certificate and then
// revoke the old one.
func handleBlockAdd(r *request, m *wire.BlockAdd) (wire.Message, error) {
	control := r.server.control
	if err := cmp.Or(mayAdministerLeader(r), checkPrincipalName(m.Subject)); err != nil {
		return nil, err
	}
	if r.issuance.issuer != "" && m.Subject == r.principal {
		return nil, &hinted{refusal(wire.CodePreconditionFailed, "a person who is blocked cannot sign in again"),
			"To end your sign-ins and replace your credentials, run: sealmq account reset NAME"}
	}
	command := machine.Block{Principal: r.principal, Subject: m.Subject, BeforeMillis: r.issuedMillis}
	if m.Subject != r.principal {
		command.BeforeMillis = r.server.blockCutoffMillis(m.Subject)
	}
	return r.proposeControl(">", command.Append, nil, func(*machine.Outcome) (wire.Message, error) {
		if m.Subject == r.issuance.issuer { // The connection is about to be closed.
			return &wire.BlockAddReply{BeforeMillis: command.BeforeMillis}, nil
		}
		late, known := propagationFor(r).wait(removeWait, true)
		if !known {
			return nil, errNotPropagated
		}
		time.Sleep(min(time.Duration(command.BeforeMillis-control.NowMillis())*time.Millisecond, 2*time.Second))
		block, _ := control.Grants().BlockOf(machine.Caller{Principal: m.Subject}) // an earlier block may cover more
		return &wire.BlockAddReply{BeforeMillis: max(command.BeforeMillis, block.BeforeMillis), Late: late}, nil
	})
}

// signerAheadMillis is how far the clock of the signing machine can be ahead while its new certificates are still
// accepted. Certificates are backdated by at most one day.
const signerAheadMillis = 24 * 60 * 60 * 1000

// blockCutoffMillis returns the issue time before which a new block revokes certificates. That is the next second, or
// later if the principal is known to have a certificate from a machine whose clock is ahead.
func (s *Server) blockCutoffMillis(principal string) int64 {
	now := s.control.NowMillis()
	latest := now
	for _, c := range s.listCertificates() {
		if c.Principal == principal && c.IssuedMillis <= now+signerAheadMillis {
			latest = max(latest, c.IssuedMillis)
		}
	}
	return (latest/1000 + 1) * 1000
}

// mayAdministerLeader returns an error unless this node leads the control group, and the caller has admin on all
// mailboxes.
func mayAdministerLeader(r *request) error {
	return cmp.Or(r.server.control.MustLead(), r.mayAdminister())
}

// checkPrincipalName rejects a name that cannot be the principal of a certificate. Blocking it would appear to revoke
// something.
func checkPrincipalName(subject string) error {
	if pki.CheckPrincipal(subject) != nil {
		return refusal(wire.CodeBadRequest, "%q is not a valid name for a service or an operator", subject)
	}
	return nil
}

// handleBlockRemove restores a principal's access.
func handleBlockRemove(r *request, m *wire.BlockRemove) (wire.Message, error) {
	if err := mayAdministerLeader(r); err != nil {
		return nil, err
	}
	command := machine.Unblock{Principal: r.principal, Subject: m.Subject}
	return r.proposeControl(">", command.Append, nil, func(o *machine.Outcome) (wire.Message, error) {
		if o.Code == machine.CodeNotFound {
			return nil, refusal(wire.CodeNotFound, "%s is not blocked", m.Subject)
		}
		late, _ := propagationFor(r).wait(addWait, false)
		return &wire.BlockRemoveReply{Late: late}, nil
	})
}

// handleBlockList lists the blocked principals.
func handleBlockList(r *request, m *wire.BlockList) (wire.Message, error) {
	if err := r.mayInspect(">"); err != nil {
		return nil, err
	}
	return r.runListing([]Group{r.server.control}, func(func() error) (wire.Message, error) {
		return r.server.listBlocks(m), nil
	})
}

// listBlocks returns a page of the blocks, ordered by subject.
func (s *Server) listBlocks(m *wire.BlockList) *wire.BlockListReply {
	all := slices.SortedFunc(s.control.Grants().Blocks(), func(a, b storage.Block) int {
		return cmp.Compare(a.Subject, b.Subject)
	})
	reply := &wire.BlockListReply{}
	for _, b := range all {
		if b.Subject <= m.After {
			continue
		}
		if len(reply.Items) == int(m.Limit) {
			reply.Next = reply.Items[len(reply.Items)-1].Subject
			break
		}
		reply.Items = append(reply.Items, wire.Block{
			Subject: b.Subject, BeforeMillis: b.BeforeMillis, Blocker: b.Blocker, CreatedMillis: b.CreatedMillis,
		})
	}
	return reply
}

const (
	// addWait is the maximum time that the reply to a new grant waits for reachable nodes to apply the grant.
	addWait = 2 * time.Second
	// removeWait is the maximum time that the reply to a removal waits, including for unreachable nodes. After that
	// time, those nodes treat their grants as stale, even if their clocks are 5 % slow.
	removeWait = node.FreshFor + node.FreshFor/20

	firstPause, maxPause = 2 * time.Millisecond, 100 * time.Millisecond
)

// propagation waits until the other nodes have applied what this node has applied.
type propagation struct {
	// behind returns the nodes that may not have applied it yet: the reachable ones, and the unreachable ones.
	behind func() (reached, away []string)
	stops  func() bool // whether to give up waiting
}

// wait waits until no node is behind or longest has passed, and returns the nodes that are still behind. It waits for
// unreachable nodes only if forAway is set. known is false if it gave up early. It uses the monotonic clock, because
// changing this node's wall clock does not make another node's grants stale any sooner.
func (p propagation) wait(longest time.Duration, forAway bool) (late []string, known bool) {
	began, pause := time.Now(), firstPause
	for {
		reached, away := p.behind()
		late := append(reached, away...)
		if len(reached) == 0 && (len(away) == 0 || !forAway) || time.Since(began) >= longest {
			return late, true
		}
		if p.stops() {
			return late, false
		}
		time.Sleep(pause)
		pause = min(2*pause, maxPause)
	}
}

// propagationFor returns the propagation of everything that the control group has applied on this node. It gives up
// when the caller disconnects or the node stops.
func propagationFor(r *request) propagation {
	s := r.server
	index, served := s.control.Status().Applied, map[string]bool{}
	return propagation{
		behind: func() (reached, away []string) { return s.control.Behind(index, served) },
		stops: func() bool {
			select {
			case <-r.ctx.Done(): // the client has gone
				return true
			default:
				return r.leaving.Load() || s.node.Stopping()
			}
		},
	}
}

// errNotPropagated has an unknown outcome.
var errNotPropagated = refusal(wire.CodeTimeout,
	"the node or connection is shutting down before all nodes have confirmed the change")

// grantNotFound returns the error for a grant that does not exist. The grant may have been removed a moment ago, so
// grantNotFound first waits until no node uses it.
func grantNotFound(r *request) (wire.Message, error) {
	if _, known := propagationFor(r).wait(removeWait, true); !known {
		return nil, errNotPropagated
	}
	return nil, refusal(wire.CodeNotFound, "no grant with this id exists, or you do not administer it")
}

// handlePrincipalList lists the principals that this node knows. It does not catch up, because clients ask every
// node and merge the replies, and a node that is behind must still report its connections.
func handlePrincipalList(r *request, m *wire.PrincipalList) (wire.Message, error) {
	if err := r.mayInspect(">"); err != nil {
		return nil, err
	}
	return r.runListing(nil, func(func() error) (wire.Message, error) {
		return r.server.listPrincipals(r.ctx, m, false)
	})
}

// listPrincipals returns a page of principals. If current is set, every mail group catches up first.
func (s *Server) listPrincipals(ctx context.Context, m *wire.PrincipalList, current bool) (wire.Message, error) {
	certificates := s.listCertificates()
	principals, err := s.summarizePrincipals(ctx, certificates, current)
	if err != nil {
		return nil, err
	}
	// An item's cursor consists of its principal, a character that no principal contains, and a hash of its
	// certificate.
	items, certified := map[string]wire.PrincipalItem{}, map[string]bool{}
	for _, c := range certificates {
		item, hash := *principals[c.Principal], sha256.Sum256(c.DER)
		item.IssuedMillis, item.Kept, item.Connections = c.IssuedMillis, c.Kept, c.Connections
		if m.Certificates {
			item.Certificate = c.DER
		}
		if c.Held {
			item.SetHeld()
		}
		items[fmt.Sprintf("%s#%x", c.Principal, hash[:16])], certified[c.Principal] = item, true
	}
	for name, item := range principals {
		if !certified[name] {
			items[name+"#"] = *item
		}
	}
	maps.DeleteFunc(items, func(place string, item wire.PrincipalItem) bool {
		return place <= m.After || m.Only != "" && item.Principal != m.Only
	})
	reply := &wire.PrincipalListReply{Complete: true}
	reply.SetTracksRenewals()
	places, size := slices.Sorted(maps.Keys(items)), 0
	for i, place := range places {
		item := items[place]
		size += 100 + len(item.Principal) + len(item.Certificate)
		if i == int(m.Limit) || size > pageRoom {
			reply.Next = places[i-1]
			break
		}
		reply.Items = append(reply.Items, item)
	}
	return reply, nil
}

// summarizePrincipals returns a summary of each principal that has one of the certificates, a grant, a block or a
// mailbox.
func (s *Server) summarizePrincipals(ctx context.Context, certificates []names.Certificate, current bool,
) (map[string]*wire.PrincipalItem, error) {
	all, byHash := map[string]*wire.PrincipalItem{}, map[[16]byte]string{}
	named := func(name string) *wire.PrincipalItem {
		if all[name] == nil {
			all[name] = &wire.PrincipalItem{Principal: name}
			byHash[storage.Hash16(name)] = name
		}
		return all[name]
	}
	for _, c := range certificates {
		named(c.Principal)
	}
	grants := s.control.Grants()
	for g := range grants.List("", [8]byte{}) {
		if !strings.ContainsAny(g.Subject, "*>") { // a wildcard names no particular principal
			named(g.Subject).Grants++
		}
		named(g.Grantor).Granted++
	}
	for b := range grants.Blocks() {
		named(b.Subject).BlockedMillis = b.BeforeMillis
	}
	for name := range grants.People() {
		named(machine.PersonPrefix + name)
	}
	owners, err := s.countMailboxesByOwner(ctx, byHash, current)
	if err != nil {
		return nil, err
	}
	for name, n := range owners {
		named(name).Mailboxes = n
	}
	return all, nil
}
