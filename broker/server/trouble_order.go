package server

import (
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// orderCounts returns how many messages of a mailbox wait for earlier ones. A strict mailbox counts as one key.
func orderCounts(s *storage.MailboxState) wire.Ordering {
	order := wire.Ordering{Behind: s.Aside.Behind, HeldKeys: s.Features.Order.HeldKeys}
	if s.Features.Order.StrictDead != 0 && heldStrictly(s) > 0 {
		order.HeldKeys = 1
	}
	return order
}

// heldStrictly returns how many messages wait if a dead letter holds a strict mailbox.
func heldStrictly(s *storage.MailboxState) uint64 { return s.Ready() + s.Delayed + s.Aside.Behind }

// ordering describes the held keys of a mailbox. It adds their messages to front, because those are the only waiting
// messages that have no older one ahead of them that waits too.
func (g *mailGroup) ordering(rows storage.Reader, mb *storage.Mailbox, s *storage.MailboxState, front *storage.Front,
) (wire.Ordering, error) {
	order, numbers := orderCounts(s), g.server.numbers
	if s.Features.Order.StrictDelayed != 0 && front.Oldest.Seq > s.Features.Order.StrictDelayed {
		front.Oldest = storage.Waiter{} // It waits for a message that is not due yet, as its sender intended.
	}
	if s.Features.Order.HeldKeys > 0 {
		keys, err := rows.HeldKeys(mb.Number, wire.HeldKeyItems)
		if err != nil {
			return order, err
		}
		for _, k := range keys {
			order.Held = append(order.Held, wire.HeldKey{Key: k.Key, Seq: numbers.out(k.Seq), Waiting: k.Waiting})
			front.Oldest.KeepOlder(k.Next)
		}
	}
	if dead := s.Features.Order.StrictDead; dead != 0 && order.HeldKeys > 0 {
		order.Held = []wire.HeldKey{{Strict: true, Seq: numbers.out(dead), Waiting: heldStrictly(s)}}
	}
	return order, nil
}
