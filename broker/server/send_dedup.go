package server

import (
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// hasOnlyDuplicates reports whether all messages of a send have an idempotency key or a deduplication ID that the
// mailbox remembers.
func (c *conn) hasOnlyDuplicates(g *mailGroup, m *wire.Send, mb *storage.Mailbox) bool {
	for i := range m.Items {
		item := &m.Items[i]
		id, _ := item.DedupID()
		switch {
		case item.Keyed && g.Remembers(mb, c.principal, item.Header.ID):
		case len(id) == len(item.Header.ID) && g.RemembersDedupID(mb, c.principal, [16]byte(id)):
		default:
			return false
		}
	}
	return true
}

// checkDedup refuses an item whose idempotency key or deduplication ID the group cannot remember.
func (c *conn) checkDedup(g *mailGroup, item *wire.SendItem, mb *storage.Mailbox, link *machine.Link) wire.Code {
	switch id, ok := item.DedupID(); {
	case item.Keyed && !link.IsPiece() && !g.MayRemember(mb, c.principal, item.Header.ID):
		return wire.CodeOverloaded
	case !ok:
	case len(id) != len(item.Header.ID) || item.Keyed || link != nil:
		return wire.CodeBadRequest
	case !g.MayRememberDedupID(mb, c.principal, [16]byte(id)):
		return wire.CodeOverloaded
	}
	return wire.CodeOK
}
