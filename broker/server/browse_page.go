package server

import (
	"slices"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// messageStates translates the states of rows.
var messageStates = map[storage.SpanState]wire.MessageState{
	storage.SpanFresh: wire.StateReady, storage.SpanReturned: wire.StateReady, storage.SpanLeased: wire.StateLeased,
	storage.SpanDelayed: wire.StateDelayed, storage.SpanDead: wire.StateDead, storage.SpanBehind: wire.StateWaiting,
	storage.SpanRetained: wire.StateRetained,
}

// storedStates converts the bit set of [wire.Browse.States] into storage states. 0 selects all states.
func storedStates(states uint32) (stored storage.States) {
	for span, state := range messageStates {
		if states == 0 || states&(1<<state) != 0 {
			stored |= storage.StatesOf(span)
		}
	}
	return stored
}

// browseItemRoom is the maximum size of an item of a browse, excluding its body and the text of its last error.
const browseItemRoom = 96

// browsePage builds the reply to a browse.
type browsePage struct {
	group   *mailGroup
	mailbox *storage.Mailbox
	bodies  bool

	reply    wire.BrowseReply
	size     int
	sessions [][16]byte
	ids      idReader
	full     bool
}

// addMessage adds a message, unless the page is full. The first message always fits. A message whose body no node can
// read is added without it, and ends the page, because each such read may wait for other nodes.
func (b *browsePage) addMessage(p *storage.Peeked) bool {
	it := wire.BrowseItem{
		Seq: b.group.server.numbers.toClient(p.Seq), State: messageStates[p.State], StoredMillis: p.StoredMillis,
		NotAfterMinutes: p.NotAfterMinutes, UntilMillis: uint64(max(p.DueMillis, p.DeadlineMillis)),
		Attempts: p.Attempts, Failures: p.Failures, FirstFailed: p.FirstFailed, LastFailed: p.LastFailed,
		Dead: wire.DeadReason(p.Dead), Bytes: uint64(p.Length) + p.Link.Bytes,
	}
	if p.State == storage.SpanRetained {
		it.NotAfterMinutes = min(it.NotAfterMinutes, p.UntilMinutes)
	}
	switch {
	case b.full, b.ids.isExhausted():
		return false
	case !b.bodies:
		if id, ok := b.ids.readID(b.group, p.Address); ok {
			it.SetID(id)
		}
	case !b.addBody(&it, p):
		return false
	}
	b.reply.Items = append(b.reply.Items, it)
	return true
}

// addBody adds a message's body and last error to its item. It returns false if the page has no room for them. If the
// body is unreadable, it leaves the item without one and marks the page as full.
func (b *browsePage) addBody(it *wire.BrowseItem, p *storage.Peeked) bool {
	size := b.size + browseItemRoom + int(p.Length)
	if e := lastErrorOf(p); e != nil {
		it.SetLastError(e)
		size += len(e.Sealed)
	}
	if len(b.reply.Items) > 0 && size+initRoom > pageRoom {
		return false
	}
	record, err := b.group.Body(p.Address)
	if err != nil {
		b.full = true
		return true
	}
	header, _, err := wire.CutClearHeader(record[1:])
	if err == nil && header.Type == wire.BodySealed && !slices.Contains(b.sessions, header.Session) {
		if len(b.sessions) == wire.BatchSessions {
			return false
		}
		b.sessions = append(b.sessions, header.Session)
		size += initRoom
	}
	it.Body, b.size = record[1:], size
	return true
}

// addSessions adds the session headers of the bodies. It leaves out those that no longer exist.
func (b *browsePage) addSessions() error {
	if !b.group.Held() { // Bodies that have moved with the group must not be reported as unreadable.
		return storage.ErrAbsent
	}
	headers, err := b.group.Headers(b.mailbox, b.sessions)
	for _, id := range b.sessions {
		if origin, init := cutOrigin(headers[id]); init != nil {
			b.reply.Sessions = append(b.reply.Sessions, wire.BrowseSession{Init: init, Options: origin.Options()})
		}
	}
	return err
}

// lastErrorOf returns the last error of a message, or nil.
func lastErrorOf(p *storage.Peeked) *wire.LastError {
	if p.Parked == nil || p.Parked.LastError == nil {
		return nil
	}
	e := p.Parked.LastError
	return &wire.LastError{Code: e.Code, AtSeconds: e.AtSeconds, Sealed: []byte(e.Sealed)}
}
