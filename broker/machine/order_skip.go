package machine

import (
	"cmp"

	"github.com/sealmq/sealmq/storage"
)

// A message that expires in a stalled key becomes an unseen dead letter. It keeps its place, so that a person can
// requeue the key in order. Once the cluster has removed the message before it, that order is lost. The key then skips
// it, because each unseen dead letter would otherwise hold the key for long enough to produce the next one.
//
// A skipped message stays a dead letter. It passes its gap mark to the next message, so the key skips all consecutive
// ones. It also keeps the mark, which warns the receiver if it is requeued, and lets an import skip it again.

// isSkippable reports whether a message is an unseen dead letter that follows a gap, and is not skipped yet. From
// levelSkipAttempted on, an attempt does not make it seen, because a lost lease counts one for prefetched messages too.
func (m *parkedMessage) isSkippable(level uint8) bool {
	s := m.span()
	return m.afterGap && !m.skipped && s.State == storage.SpanDead && s.Reason == storage.DeadExpired &&
		(s.Attempts == 0 || level >= levelSkipAttempted)
}

// noteSkippable lets skipUnseen examine a message that may have become the first of its key, or has got a mark. m may
// be nil.
func (mb *mailbox) noteSkippable(rows mailboxRows, m *parkedMessage) {
	if m != nil && m.isSkippable(rows.level) && rows.level >= levelBoundedHolds && !mb.settings.passDead {
		mb.order.skippable = append(mb.order.skippable, m.seq())
	}
}

// skipUnseen skips the noted dead letters that are first in their keys, and their successors, up to a limit. budget is
// that of resumeKey.
func (mb *mailbox) skipUnseen(rows mailboxRows, budget *int) {
	order := mb.order
	from := &mb.features.Order.SkipFrom
	if *from != 0 {
		mb.findSkippable(rows)
	}
	left := resumeBudget
	for i := 0; i < len(order.skippable) && rows.err == nil; i++ {
		switch m := mb.parked.get(rows, order.skippable[i]); {
		case m == nil || !m.isSkippable(rows.level) || !mb.isFirstDead(rows, m):
		case left == 0:
			*from = min(cmp.Or(*from, m.seq()), m.seq())
		default:
			left--
			mb.skipDeadLetter(rows, m, budget)
		}
	}
	order.skippable = nil
	if *from != 0 { // A tick continues the work if no other command does.
		mb.expiry.scheduleVisit(rows, mb.queue.next, uint32(rows.now/minuteMillis))
	}
}

// findSkippable takes one step of the search for the dead letters that earlier commands have left to skip.
func (mb *mailbox) findSkippable(rows mailboxRows) {
	from := &mb.features.Order.SkipFrom
	found := mb.parked.listBetween(rows, *from, mb.queue.next, resumeBudget)
	for _, m := range found {
		mb.noteSkippable(rows, m)
	}
	*from = 0
	if len(found) == resumeBudget {
		*from = found[len(found)-1].seq() + 1
	}
	mb.dirty = true
}

// isFirstDead reports whether a dead letter is the first message of its key.
func (mb *mailbox) isFirstDead(rows mailboxRows, m *parkedMessage) bool {
	if mb.settings.strict {
		return mb.features.Order.StrictDead == m.seq()
	}
	return m.isInKeyQueue() && mb.keyQueueFor(rows, m).firstSeq(rows, &mb.parked) == m.seq()
}

// skipDeadLetter lets a key continue after its first message, and marks the next one.
func (mb *mailbox) skipDeadLetter(rows mailboxRows, m *parkedMessage, budget *int) {
	queued := m.isInKeyQueue()
	if queued {
		mb.passDeadLetter(rows, mb.keyQueueFor(rows, m), m)
	} else {
		mb.noteLeaving(rows, &m.page, *m.span(), false)
	}
	m.skipped = true
	mb.parked.markChanged(rows, m)
	mb.features.Order.Skipped++
	mb.dirty = true
	if queued {
		mb.resumeKey(rows, mb.keyQueueFor(rows, m), budget)
	}
	mb.findStrictFront(rows)
	mb.markGaps(rows)
}
