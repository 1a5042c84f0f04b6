package server

import (
	"cmp"
	"context"
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/wire"
)

// scope is the part of a listing of mailboxes that one node reads.
type scope struct {
	groups []*mailGroup
	room   int // for the items of the page, in bytes
	step   func() error
}

// listGroups responds with a page of a listing of one mail group, or of all of them if group is 0. It reads the local
// groups itself, and asks other nodes for a page of each remaining group. If any group fails, the request fails.
func (r *request) listGroups(group uint16, m wire.Message) (wire.Message, error) {
	local, remote := question.SplitByLocality(r.server.selectMailGroups(group))
	catchUp := func() error {
		if !r.server.control.Fresh() {
			return errStale
		}
		return r.catchUp(r.server.listLagging(r.ctx, m, local))
	}
	return r.runJobAfter(catchUp, func() (wire.Message, error) {
		if len(remote) == 0 {
			if page := r.findTopicPage(m, local, pageRoom); page != nil {
				return page, nil
			}
		}
		return r.runWithSlot(r.account.listings, func() (wire.Message, error) { return r.gatherPage(m, local, remote) })
	})
}

// listLagging returns the groups that must catch up before a listing reads them. Key records and the subscribers of a
// topic do not depend on messages, so a quorum read usually shows that none must.
func (s *Server) listLagging(ctx context.Context, m wire.Message, groups []*mailGroup) (lagging []Group) {
	var current []uint16
	if list, ok := m.(*wire.MailboxList); len(groups) > 0 && (!ok || list.Topic() != "") {
		current = s.o.ListCurrent(ctx)
	}
	for _, g := range groups {
		if !slices.Contains(current, g.ID()) {
			lagging = append(lagging, g)
		}
	}
	return lagging
}

// gatherPage merges the page of the local groups with those that other nodes read.
func (r *request) gatherPage(m wire.Message, local, remote []*mailGroup) (wire.Message, error) {
	own, err := r.readPage(m, local, pageRoom)
	if err != nil || len(remote) == 0 {
		return own, err
	}
	pages := make([]wire.Message, len(remote))
	err = question.ForEachGroup(remote, func(i int, g *mailGroup) error {
		q := pageQuestion{
			principal: r.principal, issuedMillis: r.issuedMillis,
			request: requestForOneGroup(m, len(local)+len(remote)),
			address: r.address.AsSlice(), issuance: r.issuance,
		}
		if err := g.AskPeer(r.ctx, question.Slow, &q); err != nil {
			return err
		}
		pages[i] = q.page
		if q.page.Type() != own.Type() {
			return errNotListing
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case !r.server.control.Fresh():
		return nil, errStale
	}
	return mergeReplies(m, append(pages, own)), nil
}

var errNotListing = refusal(wire.CodeInternal, "the message does not belong to a listing of mailboxes")

// readPage answers a [wire.MailboxList] or a [wire.KeyLookup] from this node's replicas. It throttles the caller
// for the scan, unless the page is cached.
func (c *caller) readPage(m wire.Message, groups []*mailGroup, room int) (wire.Message, error) {
	if page := c.findTopicPage(m, groups, room); page != nil {
		return page, nil
	}
	p := c.listingPace()
	defer p.chargeAndPause()
	in := scope{groups, room, p.pauseIfDue}
	switch m := m.(type) {
	case *wire.MailboxList:
		return listMailboxes(c, m, in)
	case *wire.KeyLookup:
		return lookUpKeys(c, m, in)
	}
	return nil, errNotListing
}

// requestForOneGroup returns the request for one of several groups. Names are spread evenly, so twice a group's share
// of the limit nearly always fills the page. Otherwise the page is shorter, and its cursor leads to the rest.
func requestForOneGroup(m wire.Message, groups int) wire.Message {
	share := func(limit uint32) uint32 { return min(limit, 2*limit/uint32(groups)+16) }
	switch m := m.(type) {
	case *wire.MailboxList:
		part := *m
		part.Limit = share(m.Limit)
		return &part
	case *wire.KeyLookup:
		part := *m
		part.Limit = share(m.Limit)
		return &part
	}
	return m
}

// mergeReplies merges the replies that different groups gave to a request.
func mergeReplies(m wire.Message, replies []wire.Message) wire.Message {
	if m, ok := m.(*wire.MailboxList); ok {
		var all pageMerger[wire.MailboxInfo]
		for _, reply := range replies {
			page := reply.(*wire.MailboxListReply)
			all.add(page.Items, page.Next)
		}
		items, next := all.mergedPage(m.Limit, func(it *wire.MailboxInfo) string { return it.Name }, infoSize)
		return &wire.MailboxListReply{Items: items, Next: next}
	}
	var all pageMerger[wire.KeyRecordItem]
	for _, reply := range replies {
		page := reply.(*wire.KeyLookupReply)
		all.add(page.Items, page.Next)
	}
	items, next := all.mergedPage(m.(*wire.KeyLookup).Limit, func(it *wire.KeyRecordItem) string { return it.Name },
		keyRecordSize)
	return &wire.KeyLookupReply{Items: items, Next: next}
}

// pageMerger merges pages that begin at the same name.
type pageMerger[T any] struct {
	items []T
	// through is the lowest cursor of the pages, or "" if all are last pages. A group may have further items behind it.
	through string
}

// add adds the items and the cursor of one group's page.
func (m *pageMerger[T]) add(items []T, next string) {
	m.items = append(m.items, items...)
	if next != "" {
		m.through = min(cmp.Or(m.through, next), next)
	}
}

// mergedPage returns the merged page and its cursor.
func (m *pageMerger[T]) mergedPage(limit uint32, name func(*T) string, size func(*T) int) (items []T, next string) {
	slices.SortFunc(m.items, func(a, b T) int { return cmp.Compare(name(&a), name(&b)) })
	bytes := 0
	for i := range m.items {
		if m.through != "" && name(&m.items[i]) > m.through {
			return m.items[:i], m.through
		}
		bytes += size(&m.items[i])
		if i > 0 && (i == int(limit) || bytes > pageRoom) {
			return m.items[:i], name(&m.items[i-1])
		}
	}
	return m.items, m.through
}

// pageQuestion asks for a page of a listing. The answering node applies the caller's permissions and throttles the
// work, as it does for its own clients. It takes none of its places for listings, because the asking node holds one of
// its own: two nodes could otherwise wait for each other.
type pageQuestion struct {
	principal    string
	issuedMillis int64
	request      wire.Message
	address      []byte
	issuance     issuance

	page wire.Message
}

func (*pageQuestion) Op() peerrpc.Op { return 1 }

func (q *pageQuestion) RequestFields(f *peerrpc.Fields) {
	f.Text(&q.principal)
	peerrpc.Uvarint(f, &q.issuedMillis)
	messageField(f, &q.request)
	f.Bytes(&q.address)
	f.Text(&q.issuance.issuer)
	peerrpc.Uvarint(f, &q.issuance.issuerMillis)
	account := binary.BigEndian.Uint64(q.issuance.account[:])
	peerrpc.Uvarint(f, &account)
	binary.BigEndian.PutUint64(q.issuance.account[:], account)
}

func (q *pageQuestion) ReplyFields(f *peerrpc.Fields) { messageField(f, &q.page) }

// answer reads the requested page from this node's replica, with the permissions of the asking client.
func (q *pageQuestion) answer(ctx context.Context, g *mailGroup) (err error) {
	s := g.server
	if !s.control.Fresh() {
		return errStale
	}
	groups := []*mailGroup{g}
	if len(s.listLagging(ctx, q.request, groups)) > 0 && g.CatchUp(ctx) != nil {
		return errNotCurrent(g)
	}
	c := &caller{
		server: s, principal: q.principal, issuedMillis: q.issuedMillis, ctx: ctx,
		account:  s.shares.accountOf(q.principal),
		issuance: q.issuance,
	}
	c.address, _ = netip.AddrFromSlice(q.address)
	if err := c.checkNotBlocked(); err != nil { // The page would be empty, and look complete.
		return err
	}
	q.page, err = c.readPage(q.request, groups, question.Room)
	return err
}
