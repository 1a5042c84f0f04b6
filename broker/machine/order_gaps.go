package machine

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// When the cluster removes a message whose key has other messages, it leaves a gap. The next message of the key gets a
// mark, which every delivery of it reports. Only an ack ends a mark: a marked message that leaves its key in any other
// way hands the mark on. If there is no next message, the gap stays open until one is stored. A strict mailbox counts
// as one key.

// gap is a place in a key, after which the first message gets a mark when the command ends.
type gap struct {
	key   [8]byte // zero in a strict mailbox
	after uint64
}

// hasPlace reports whether the messages of a span belong to a key, so that its later messages wait for them.
func (mb *mailbox) hasPlace(p *page, span storage.Span) bool {
	if mb.settings.strict {
		return mb.hasStrictPlace(p, span)
	}
	return p.parked != nil && p.parked.isInKeyQueue()
}

// noteRemoved records a gap if the cluster is about to remove unacknowledged messages whose key has others.
func (mb *mailbox) noteRemoved(rows mailboxRows, p *page, span storage.Span) {
	if rows.level >= levelOrderGaps && mb.hasPlace(p, span) && !mb.isAloneInKey(rows, p) {
		mb.recordGap(rows, p, span)
	}
}

// noteDisplaced is called before messages are dropped to make room for one with the given rules, which may be nil.
// That message has no place in its key yet, so noteRemoved does not see that it follows.
func (mb *mailbox) noteDisplaced(rows mailboxRows, p *page, span storage.Span, by *storage.Rules) {
	if rows.level < levelOrderGaps || !mb.hasPlace(p, span) || !mb.isAloneInKey(rows, p) {
		return
	}
	if mb.settings.strict || by != nil && by.Ordered && by.Key == p.parked.rules.Key {
		mb.recordGap(rows, p, span)
	}
}

// isAloneInKey reports whether a message that has a place in a key is the only one there.
func (mb *mailbox) isAloneInKey(rows mailboxRows, p *page) bool {
	if mb.settings.strict {
		return mb.countStrictPlaces() == 1
	}
	return mb.keyQueueFor(rows, p.parked).count == 1
}

// recordGap counts the messages of a span as missing from their key, and adds the gap that they leave.
func (mb *mailbox) recordGap(rows mailboxRows, p *page, span storage.Span) {
	gaps := &mb.features.Gaps
	gaps.Removed += uint64(span.Last-span.First) + 1
	gaps.LastSeq = p.seq(span.Last)
	gaps.LastMillis = uint64(rows.now)
	mb.addGap(rows, p.orderRules(), gaps.LastSeq)
}

// orderRules returns the rules of a parked message, and nil for a page of the queue.
func (p *page) orderRules() *storage.Rules {
	if p.parked == nil {
		return nil
	}
	return &p.parked.rules
}

// noteLeaving updates the ordering key of messages that are about to be removed, or passed as dead letters. If they
// stalled the key, it records that the stall ends now. If a message was marked as following a gap and leaves neither
// acknowledged nor skipped, it adds a gap there, so that the next message of the key gets the mark.
func (mb *mailbox) noteLeaving(rows mailboxRows, p *page, span storage.Span, acked bool) {
	if rows.level < levelOrderGaps {
		return
	}
	m := p.parked
	if stallsKey(span, m) && mb.hasPlace(p, span) {
		mb.endStall(rows, m)
	}
	if m != nil && m.afterGap && !m.skipped && !acked && (mb.settings.strict || mb.hasPlace(p, span)) {
		mb.addGap(rows, &m.rules, m.seq())
	}
}

// addGap records a gap after a sequence number, if a message with these rules has a key. rules may be nil.
func (mb *mailbox) addGap(rows mailboxRows, rules *storage.Rules, after uint64) {
	g := gap{after: after}
	if !mb.settings.strict {
		if rules == nil || !rules.Ordered {
			return
		}
		g.key = rules.Key
	}
	order := mb.touchOrder(rows)
	order.gaps = append(order.gaps, g)
}

// markGaps marks the message that follows each gap of the command.
func (mb *mailbox) markGaps(rows mailboxRows) {
	order := mb.order
	if open := &mb.features.Gaps.StrictOpen; *open != 0 && (*open < mb.queue.next || !mb.settings.strict) {
		mb.addGap(rows, nil, *open-1)
		*open = 0
		mb.dirty = true
	}
	if len(order.gaps) == 0 {
		return
	}
	slices.SortFunc(order.gaps, func(a, b gap) int {
		return cmp.Or(bytes.Compare(a.key[:], b.key[:]), cmp.Compare(a.after, b.after))
	})
	var marked uint64
	for i, g := range order.gaps {
		if mb.settings.strict && mb.settings.passDead {
			mb.unmarkPassed(rows, g.after)
		}
		switch {
		case rows.err != nil:
		case i > 0 && g.key == order.gaps[i-1].key && g.after < marked: // The same message follows both gaps.
		case mb.settings.strict:
			marked = mb.markInStrictOrder(rows, g.after)
		default:
			marked = mb.markInKey(rows, g)
		}
	}
	order.gaps = nil
	mb.dirty = true
}

// unmarkPassed takes the mark from a dead letter that strict order has passed, so that it is handed on only once.
func (mb *mailbox) unmarkPassed(rows mailboxRows, seq uint64) {
	if m := mb.parked.get(rows, seq); m != nil && m.afterGap && m.span().State == storage.SpanDead {
		m.afterGap = false
		mb.parked.markChanged(rows, m)
	}
}

// markInKey marks the message of an ordering key that follows a gap, and returns its number. If there is none, it
// leaves the gap open and returns the mailbox's next number.
//
// A message that is leased in any order was delivered without the mark, and can be acknowledged. So the next one gets
// a mark too.
func (mb *mailbox) markInKey(rows mailboxRows, g gap) uint64 {
	for {
		seq, ok := mb.keyQueueOf(rows, g.key).findAfter(rows, &mb.parked, g.after)
		if !ok {
			mb.features.Gaps.OpenKeys.Add(g.key)
			return mb.queue.next
		}
		mb.markMessage(rows, seq)
		if m := mb.parked.changed[seq]; m == nil || !m.isLeasedInAnyOrder() {
			return seq
		}
		g.after = seq
	}
}

// markInStrictOrder is markInKey for a strict mailbox. It parks the message, because the queue has no marks.
func (mb *mailbox) markInStrictOrder(rows mailboxRows, after uint64) uint64 {
	seq := mb.queue.next
	mb.walkLive(rows, after+1, 1, func(p *page, span storage.Span) bool {
		if !mb.hasStrictPlace(p, span) {
			return true
		}
		seq = p.seq(span.First)
		if p.parked == nil {
			span.Last = span.First
			mb.parkSpan(rows, p, span)
			mb.queue.advanceHead(rows)
		}
		mb.markMessage(rows, seq)
		return false
	})
	if seq == mb.queue.next {
		mb.features.Gaps.StrictOpen = seq
	}
	return seq
}

// markMessage marks a parked message as following a gap, which means that an earlier message of its key is missing.
func (mb *mailbox) markMessage(rows mailboxRows, seq uint64) {
	if m := mb.getOrdered(rows, seq); m != nil {
		m.afterGap = true
		mb.parked.markChanged(rows, m)
		mb.noteSkippable(rows, m)
	}
}

// reportMarks updates the deliveries of a strict mailbox, whose messages the command may have marked after it leased
// them.
func (op *leasing) reportMarks() {
	changed := op.mailbox.parked.changed
	for i := 0; i < len(op.outcome.Deliveries) && len(changed) > 0; i++ {
		d := &op.outcome.Deliveries[i]
		if m := changed[d.Seq]; m != nil {
			d.AfterGap = m.afterGap
		}
	}
}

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
	case rows.level < levelOrderGaps:
	case mb.settings.strict:
		minutes = mb.features.Order.StrictStalledUntil
		mb.walkStrictOrder(rows, 1, func(p *page, first storage.Span) bool {
			stalled = p.seq(first.First) < seq && (mb.countStrictDead() > 0 || stallsKey(first, p.parked))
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

// countDead updates the number of dead letters in a queue. Those from below levelOrderGaps were never counted.
func (order *ordering) countDead(rows mailboxRows, q *keyQueue, was, is bool) {
	if was == is || rows.level < levelOrderGaps {
		return
	}
	if is {
		q.dead++
	} else {
		q.dead -= min(q.dead, 1)
	}
	order.noteChanged(q)
}
