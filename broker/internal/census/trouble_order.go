package census

import (
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// CountOrdering returns how many messages of a mailbox wait for earlier ones. A strict mailbox counts as one key.
func CountOrdering(s *storage.MailboxState) wire.Ordering {
	order := wire.Ordering{Behind: s.Parked.Behind, HeldKeys: s.Features.Order.HeldKeys}
	if s.Features.Order.StrictDead != 0 && countHeldInStrict(s) > 0 {
		order.HeldKeys = 1
	}
	return order
}

// countHeldInStrict returns how many messages wait if a dead letter holds a strict mailbox.
func countHeldInStrict(s *storage.MailboxState) uint64 {
	return s.Ready() + s.Delayed + s.Parked.Behind
}

// describeOrdering describes the held keys of a mailbox. It adds their messages to front, because those are the only
// waiting messages that have no older one ahead of them that waits too.
func (g *mailGroup) describeOrdering(rows storage.Reader, mb *storage.Mailbox, s *storage.MailboxState,
	front *storage.Front,
) (wire.Ordering, error) {
	order, clientSeq := CountOrdering(s), g.service.o.ClientSeq
	if s.Features.Order.StrictDelayed != 0 && front.Oldest.Seq > s.Features.Order.StrictDelayed {
		front.Oldest = storage.Waiter{} // It waits for a message that is not due yet, as its sender intended.
	}
	if s.Features.Order.HeldKeys > 0 {
		keys, err := rows.HeldKeys(mb.Number, wire.HeldKeyItems)
		if err != nil {
			return order, err
		}
		for _, k := range keys {
			order.Held = append(order.Held, wire.HeldKey{Key: k.Key, Seq: clientSeq(k.Seq), Waiting: k.Waiting})
			front.Oldest.KeepOlder(k.Next)
		}
	}
	if dead := s.Features.Order.StrictDead; dead != 0 && order.HeldKeys > 0 {
		order.Held = []wire.HeldKey{{Strict: true, Seq: clientSeq(dead), Waiting: countHeldInStrict(s)}}
	}
	return order, nil
}

// orderGapMillis is how long a mailbox is in trouble after the cluster has left a gap in one of its keys.
const orderGapMillis = 3_600_000

// addGaps adds the gaps that a mailbox has had to its condition.
func (g *mailGroup) addGaps(c *wire.MailboxCondition, s *storage.MailboxState, now int64) {
	gaps := &s.Features.Gaps
	if gaps.Removed == 0 {
		return
	}
	at := int64(gaps.LastMillis)
	c.SetGaps(wire.Gaps{Removed: gaps.Removed, LastSeq: g.service.o.ClientSeq(gaps.LastSeq), LastMillis: at})
	if max(now-at, at-now) < orderGapMillis { // The time may have been set back since.
		c.Troubles |= wire.TroubleOrderGap
	}
}

// refusedAsExpired reports whether ordinary receivers refuse a requeued message. a is nil if it is not parked.
func refusedAsExpired(a *storage.Parked, now int64) bool {
	return a != nil && IsTooOldToOpen(a.Address.StoredMillis, a.SealedMinutes, now)
}

// IsTooOldToOpen reports whether ordinary receivers refuse a message for its sealed expiry time, which is 0 if it is
// unknown. The time of the send is sealed, so the storage time stands for it.
func IsTooOldToOpen(storedMillis int64, sealedMinutes uint32, nowMillis int64) bool {
	until := schema.OpensUntil(time.UnixMilli(storedMillis), time.Unix(int64(sealedMinutes)*60, 0))
	return sealedMinutes != 0 && until.UnixMilli() <= nowMillis
}

// PassesDead reports whether a mailbox continues to deliver an ordering key after one of its messages has become a dead
// letter.
func PassesDead(mb *storage.Mailbox) bool {
	return machine.SettingsOf(mb)[machine.SettingOnDead] == machine.OnDeadContinue
}

// waitsForExpired reports whether messages wait for a requeued one that ordinary receivers refuse.
func waitsForExpired(rows storage.Reader, mb *storage.Mailbox, s *storage.MailboxState, now int64) (bool, error) {
	var found []storage.Blocker
	var err error
	refused := func(a *storage.Parked) bool { return refusedAsExpired(a, now) }
	switch {
	case s.Parked.Ready+s.Parked.Leased+s.Parked.Delayed == 0:
	case machine.Strict(mb):
		found, err = rows.StrictBlockers(mb.Number, s, PassesDead(mb))
	case s.Parked.Behind > 0:
		found, err = rows.KeyBlockers(mb.Number, 1, refused, storage.ParkedHandedBack, storage.ParkedWaiting)
	}
	return len(found) > 0 && refused(found[0].Parked), err
}

// addBlockers adds to a mailbox's condition which messages hold up their keys, and until when.
func (g *mailGroup) addBlockers(
	c *wire.MailboxCondition, rows storage.Reader, mb *storage.Mailbox, s *storage.MailboxState,
) (err error) {
	var found []storage.Blocker
	strict := machine.Strict(mb)
	if strict {
		found, err = rows.StrictBlockers(mb.Number, s, PassesDead(mb))
	} else if s.Features.Order.Keys > 0 {
		found, err = rows.KeyBlockers(mb.Number, wire.HeldKeyItems, func(*storage.Parked) bool { return true },
			storage.ParkedHolding, storage.ParkedHandedBack, storage.ParkedWaiting, storage.ParkedDelayed)
	}
	if err != nil {
		return err
	}
	all := make([]wire.Blocker, len(found))
	for i := range found {
		next, err := rows.FirstToExpire(mb.Number, &found[i], strict)
		if err != nil {
			return err
		}
		all[i] = g.describeBlocker(&found[i], &next, strict)
	}
	c.SetBlockers(all)
	return nil
}

// describeBlocker converts a message that holds up its ordering key for a reply. next is the message behind it that
// expires first.
func (g *mailGroup) describeBlocker(b *storage.Blocker, next *storage.Message, strict bool) wire.Blocker {
	clientSeq := g.service.o.ClientSeq
	out := wire.Blocker{
		HeldKey: wire.HeldKey{Strict: strict, Seq: clientSeq(b.Seq), Waiting: b.Waiting},
		Cause:   wire.BlockerReturned, EndMinutes: b.NotAfterMinutes,
	}
	if !strict {
		out.Key = b.Parked.Rules.Key
	}
	switch {
	case b.State == storage.SpanDead:
		out.Cause = wire.BlockerDead
	case refusedAsExpired(b.Parked, g.NowMillis()):
		out.Cause = wire.BlockerExpired
	case !b.Stalls() && b.Parked != nil && b.Parked.Wait.SinceMillis == 0:
		out.Cause = wire.BlockerDelayed
		out.EndMinutes = uint32((b.DueMillis + 59_999) / 60_000)
	}
	if next.Seq != 0 {
		out.NextSeq, out.NextMinutes = clientSeq(next.Seq), next.NotAfterMinutes
		out.NextKept = !next.SenderTTL && (next.Attempts > 0 || b.Stalls())
	}
	return out
}
