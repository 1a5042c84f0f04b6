package machine

import (
	"math"

	"github.com/sealmq/sealmq/storage"
)

// A key is stalled while its messages wait for one that is dead or was handed back. A message that expires during a
// stall never had a chance to be delivered, so it becomes a dead letter in its place. The mailbox notices an expiry
// some time later, and therefore remembers when the last stall of each key ended. A strict mailbox counts as one key.

// stallsKey reports whether a message stalls the ones behind it. m is nil unless the message is parked.
func stallsKey(s storage.Span, m *parkedMessage) bool {
	return s.Stalls(m != nil && m.sealedMinutes != 0)
}

// endStall records that a message stalls its key no longer. In a strict mailbox, m may be nil.
func (mb *mailbox) endStall(rows mailboxRows, m *parkedMessage) {
	now := uint64(rows.confirmedMillis() / minuteMillis)
	if mb.settings.strict {
		mb.features.Order.StrictStalledUntil = now
		return
	}
	mb.keyQueueFor(rows, m).stalledUntil = now
}

// stalledUntil returns the Unix minute until which a stall has kept a message from being delivered. It is the highest
// value if the stall lasts, and 0 if there was none. rules may be nil.
func (mb *mailbox) stalledUntil(rows mailboxRows, rules *storage.Rules, seq uint64) (minutes uint64) {
	stalled := false
	switch {
	case rows.level < LevelOrderGaps:
	case mb.settings.strict:
		minutes = mb.features.Order.StrictStalledUntil
		mb.walkStrictOrder(rows, 1, func(p *page, first storage.Span) bool {
			hasDead := mb.counts.dead > 0 && !mb.settings.passDead
			stalled = p.seq(first.First) < seq && (hasDead || stallsKey(first, p.parked))
			return false
		})
	case rules != nil && rules.Ordered:
		q := mb.keyQueueOf(rows, rules.Key)
		minutes = q.stalledUntil
		if q.count > 0 && q.firstSeq(rows, &mb.parked) < seq {
			first := mb.getOrdered(rows, q.firstSeq(rows, &mb.parked))
			stalled = q.dead > 0 || first != nil && stallsKey(*first.span(), first)
		}
	}
	if stalled {
		return math.MaxUint64
	}
	return minutes
}

// spanStalledUntil is stalledUntil for stored messages. It returns 0 for dead letters.
func (mb *mailbox) spanStalledUntil(rows mailboxRows, p *page, span storage.Span) uint64 {
	if span.State == storage.SpanDead || !mb.hasPlace(p, span) {
		return 0
	}
	return mb.stalledUntil(rows, p.orderRules(), p.seq(span.First))
}

// expiredInStall reports whether an expired message becomes a dead letter, given the result of stalledUntil.
func expiredInStall(a *storage.Address, stalledUntil uint64) bool {
	return stalledUntil != 0 && uint64(a.NotAfterMinutes) <= stalledUntil && !a.SenderTTL
}

// countDead updates the number of dead letters in a queue. Those from below LevelOrderGaps were never counted.
func (order *ordering) countDead(rows mailboxRows, q *keyQueue, was, is bool) {
	if was == is || rows.level < LevelOrderGaps {
		return
	}
	if is {
		q.dead++
	} else {
		q.dead -= min(q.dead, 1)
	}
	order.noteChanged(q)
}
