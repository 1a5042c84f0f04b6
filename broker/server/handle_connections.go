package server

import (
	"cmp"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// connectionPageBytes is the size at which a page of connections ends. Pages are large, because the leases are counted
// anew for each.
const connectionPageBytes = 768 << 10

// maySeeAllConnections returns an error unless the caller may list the connections of all principals. It is like
// [caller.mayInspect], except that operators keep the permission without a quorum.
func (c *caller) maySeeAllConnections() error {
	if c.isOperator() {
		return c.mayOnPattern(wire.ActionStat, ">")
	}
	return c.mayInspect(">")
}

// mayLocate reports whether the caller may learn where the client of a connection runs.
func (c *caller) mayLocate(p *profile) bool {
	return p.principalHash == storage.Hash16(c.principal) || c.maySeeAllConnections() == nil
}

// handleConnectionList lists this node's connections. Everybody sees those of their own principal. The stat permission
// on a mailbox also reveals which other principals receive from it, but not from where.
func handleConnectionList(r *request, m *wire.ConnectionList) (wire.Message, error) {
	list := connectionList{caller: r.caller, principal: m.Only, step: func() error { return nil }}
	if denied := r.maySeeAllConnections(); denied != nil {
		if err := r.mayInspectOrIsSelf(cmp.Or(m.Only, r.principal)); err != nil {
			return nil, err
		}
		list.ownOnly = true
	}
	if m.Mailbox != "" {
		if wire.CheckName(m.Mailbox) != nil {
			return nil, refusal(wire.CodeBadRequest, "the name of the mailbox is not valid")
		}
		g, mb, err := r.mailboxByName(m.Mailbox, wire.ActionStat)
		if err != nil {
			return nil, err
		}
		list.mailbox = &located{*mb, g}
	} else if list.ownOnly {
		list.principal = r.principal
	}
	return r.runJob(r.account.messageLists, func() (wire.Message, error) {
		if !r.hasRole() {
			p := r.listingPace()
			defer p.chargeAndPause()
			list.step = p.pauseIfDue
		}
		return list.readPage(m.After)
	})
}

// connectionList makes one page of connections.
type connectionList struct {
	caller    *caller
	principal string   // empty for all
	mailbox   *located // nil for all
	ownOnly   bool
	step      func() error

	holders map[leaseHolder]*listedConn
}

// leaseHolder is what a lease knows of its receiver. Leases outlast connections, so they name none.
type leaseHolder struct{ principal, receiver [16]byte }

// readPage returns the page of connections whose ids follow after, with their subscriptions and leases.
func (list *connectionList) readPage(after uint64) (*wire.ConnectionListReply, error) {
	s := list.caller.server
	all := s.clients.listActive(list.principal)
	list.findHolders(all)
	for _, g := range s.mail {
		if err := list.countLeases(g); err != nil && !errors.Is(err, storage.ErrAbsent) {
			return nil, err
		}
	}
	all = slices.DeleteFunc(all, func(l *listedConn) bool {
		return l.id <= after || list.mailbox != nil && l.subscriptions+l.leases == 0
	})
	slices.SortFunc(all, func(a, b *listedConn) int { return cmp.Compare(a.id, b.id) })
	reply := &wire.ConnectionListReply{Node: s.o.Node, OwnOnly: list.ownOnly}
	reply.Items = make([]wire.ConnectionItem, 0, min(len(all), wire.ConnectionItems))
	room := connectionPageBytes
	for i, l := range all {
		if room <= 0 || i == wire.ConnectionItems {
			reply.Next = all[i-1].id
			break
		}
		item := l.describe(!list.ownOnly || l.conn.principal == list.caller.principal)
		if list.mailbox != nil {
			l.conn.streaks.describe(list.mailbox.ID, &l.state)
			l.state.Silent = l.conn.isSilent()
			item.SetReceiverState(l.state)
		}
		reply.Items = append(reply.Items, item)
		room -= connectionItemBytes(&item)
	}
	return reply, nil
}

// connectionItemBytes returns an upper bound for the size of an encoded item.
func connectionItemBytes(item *wire.ConnectionItem) int {
	const numbersAndLengths = 84
	n := numbersAndLengths + len(item.Principal) + len(item.Address) + len(item.Client) + len(item.Instance)
	for _, name := range item.Sources {
		n += len(name)
	}
	return n
}

// findHolders counts the receivers of the connections. If a client has reconnected before the node has noticed that its
// former connection is dead, its leases belong to the newer connection.
func (list *connectionList) findHolders(all []*listedConn) {
	list.holders = make(map[leaseHolder]*listedConn, len(all))
	var ids [][16]byte
	for _, l := range all {
		ids = l.countReceivers(ids[:0], list.mailbox)
		for _, id := range ids {
			key := leaseHolder{l.principalHash, id}
			if other := list.holders[key]; other == nil || other.opened.Before(l.opened) {
				list.holders[key] = l
			}
		}
	}
}

// countLeases adds the leases in a group to their connections, if this node leads the group.
func (list *connectionList) countLeases(g *mailGroup) error {
	var mailboxes [][16]byte
	switch {
	case len(list.holders) == 0:
	case list.mailbox == nil:
		mailboxes = g.deadlines.listActiveMailboxes()
	case list.mailbox.group == g:
		mailboxes = append(mailboxes, list.mailbox.ID)
	}
	if len(mailboxes) == 0 {
		return nil
	}
	rows, closer, err := g.Messages()
	if err != nil {
		return err
	}
	defer closer.Close()
	for _, id := range mailboxes {
		if err := list.step(); err != nil {
			return err
		}
		mb, err := g.Lookup(id)
		if err == nil {
			now := g.NowMillis()
			err = rows.CountLeased(mb.Number, func(lease *storage.PageLease, span *storage.Span) {
				if l := list.holders[leaseHolder{lease.Principal, lease.Receiver}]; l != nil {
					l.addLeased(lease, span, now)
					l.addSource(mb.Name)
				}
			})
		}
		if err != nil && !errors.Is(err, storage.ErrNotFound) { // The mailbox may have been deleted meanwhile.
			return err
		}
	}
	return nil
}

// listActive returns the connections that take requests, of one principal unless that is empty.
func (l *listener) listActive(principal string) (all []*listedConn) {
	clients, _ := l.listConns()
	for _, c := range clients {
		if p := c.profile.Load(); p != nil && !c.leaving.Load() && (principal == "" || c.principal == principal) {
			all = append(all, &listedConn{profile: p, conn: c})
		}
	}
	return all
}

// handleConnectionClose closes a connection as if the node were stopping, so that every client reconnects. Its leases
// stay, because its handlers may still be at work.
func handleConnectionClose(r *request, m *wire.ConnectionClose) (wire.Message, error) {
	if err := r.mayAdminister(); err != nil {
		return nil, err
	}
	all := r.server.clients.listActive("")
	i := slices.IndexFunc(all, func(l *listedConn) bool { return l.id == m.ID })
	if i < 0 {
		return nil, &hinted{refusal(wire.CodeNotFound, "the node has no connection with this id"),
			"It may have closed already. List the connections with: sealmq connection ls"}
	}
	c := all[i].conn
	if !machine.IsService(c.principal) && !r.isOperator() {
		return nil, notOperator("a service can close only the connections of services")
	}
	act := r.newAuditEvent(audit.ConnectionClose, c.principal, "id=%s/%012x", r.server.o.Node, m.ID)
	return r.respondInBackground(func() (wire.Message, error) {
		return &wire.Done{}, r.runAudited(act, func() error {
			c.dismiss(wire.CodeShuttingDown)
			return nil
		})
	})
}
