package machine

import (
	"maps"
	"math"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// Messages with an ordering key are parked, and form a queue for each key. The first message of a queue is ready,
// unless it is delayed or dead, or a message of the key is leased. Every other message that would be ready has the
// state storage.SpanBehind instead, which receivers never see.
//
// While a command runs, moveSpan only keeps the queues up to date, and never changes a second message. The consequences
// follow when the command ends, in [Mail.resumeOrder]. No command therefore needs to know about ordering keys in order
// to free one.

// ordering is the state of ordered delivery that a mailbox has in memory. Mailboxes that use neither ordering keys nor
// strict order have none.
type ordering struct {
	keys    map[[8]byte]*keyQueue // includes all keys that have changed since the last write or have a lease
	filled  uint64                // how many of these queues are not empty
	changed []*keyQueue           // since the last write
	ahead   lookahead

	// These fields describe the current command.
	listed    bool        // the mailbox is in shared.ordered
	dueBefore uint64      // the result of mailbox.countDue when it was listed
	freed     bool        // a message that waited for its key has become ready
	lost      bool        // leases end without a verdict, so a handler may have seen any of their messages
	moved     []*keyQueue // the queues that resumeOrder must examine
	cuts      []leaseCut  // only in a strict mailbox
	gaps      []gap
	skippable []uint64 // the dead letters that skipUnseen must examine

	// strictFrom is a sequence number below which no message has a place in strict order.
	strictFrom uint64
}

const (
	// resumeSteps limits how many dead letters a command passes, and how many expired messages it removes from the
	// front of queues, in one mailbox. Later commands continue the work.
	resumeSteps = 1024
	// A mailbox packs its unused queues once it has one for every bytesPerCachedKey of the cache.
	bytesPerCachedKey = 2 << 10
	// keyCost is the approximate memory of a queue, without its sequence numbers.
	keyCost = 200
)

// resumeBudget is resumeSteps, except in tests.
var resumeBudget = resumeSteps

// touchOrder returns the mailbox's ordering state, and schedules resumeOrder for the end of the command.
func (mb *mailbox) touchOrder(rows mailboxRows) *ordering {
	order := mb.orderState()
	if !order.listed {
		order.listed = true
		order.dueBefore = mb.countDue()
		order.freed = false
		order.lost = false
		rows.ordered = append(rows.ordered, mb)
	}
	return order
}

// orderState returns the mailbox's state for ordered delivery, and creates it on first use.
func (mb *mailbox) orderState() *ordering {
	if mb.order == nil {
		mb.order = &ordering{keys: map[[8]byte]*keyQueue{}}
	}
	return mb.order
}

// keyQueueOf returns the queue of an ordering key, which may be empty.
func (mb *mailbox) keyQueueOf(rows mailboxRows, key [8]byte) *keyQueue {
	order := mb.orderState()
	q := order.keys[key]
	if q != nil {
		return q
	}
	q = newKeyQueue(key)
	if order.filled < mb.features.Order.Keys {
		order.loadQueue(rows, q)
	}
	if q.count > 0 && mb.features.Spilled.Messages > 0 {
		q.loadSpilled(rows)
	}
	order.keys[key] = q
	return q
}

// loadQueue fills a new queue from its packed copy or from the store. The queue stays empty if neither has it.
func (order *ordering) loadQueue(rows mailboxRows, q *keyQueue) {
	row, seqs := rows.queues.take(rows.mailbox, q.key, q.seqs)
	if row.Count == 0 {
		var err error
		row, err = rows.parkedRows.OrderKey(rows.mailbox, q.key)
		if !rows.foundRow(err) {
			return
		}
		seqs = append(seqs, row.First)
		order.ahead.found++
	}
	q.stored = row
	q.count = row.Count
	q.seqs = seqs
	q.unread = seqs[len(seqs)-1] + 1
	q.dead = row.Dead
	q.stalledUntil = row.StalledUntil
	order.filled++
}

// keyQueueFor returns the queue of a message that has an ordering key. The message may keep it, because no message in
// memory outlasts the write after which queues are removed from memory.
func (mb *mailbox) keyQueueFor(rows mailboxRows, m *parkedMessage) *keyQueue {
	if m.keyQueue == nil {
		m.keyQueue = mb.keyQueueOf(rows, m.rules.Key)
	}
	return m.keyQueue
}

// isInKeyQueue reports whether a message is in the queue of an ordering key.
func (m *parkedMessage) isInKeyQueue() bool { return m.rules.Ordered && m.turn != storage.DeadPassed }

// updateKeyQueue records in the queue of its key that a message changes its state. It returns the state that the
// message gets, which is storage.SpanBehind instead of storage.SpanReturned unless the message is the only one of its
// key.
func (mb *mailbox) updateKeyQueue(rows mailboxRows, m *parkedMessage, from, to storage.SpanState) storage.SpanState {
	if from == to {
		return to
	}
	q := mb.keyQueueFor(rows, m)
	seq := m.seq()
	if q.resuming {
		q.resuming = false
		return to
	}
	order := mb.touchOrder(rows)
	queued := from != spanFresh && m.turn != storage.DeadPassed
	stays := to != storage.SpanDone
	mb.setTurn(rows, m, storage.DeadQueued)
	if to == storage.SpanDead && mb.settings.passDead {
		m.turn = storage.DeadPassed
		stays = false
	}
	order.countDead(rows, q, queued && from == storage.SpanDead, stays && to == storage.SpanDead)
	if from == spanFresh && stays && mb.features.Gaps.OpenKeys.Remove(q.key) {
		m.afterGap = true
	}
	switch {
	case stays && !queued:
		mb.addToKey(q, seq)
	case queued && !stays:
		mb.removeFromKey(q, seq)
	}
	if from == storage.SpanLeased {
		q.leased = removeSeq(q.leased, seq)
	} else if to == storage.SpanLeased {
		q.leased = insertSeq(q.leased, seq)
	}
	if to == storage.SpanReturned {
		if q.count == 1 {
			return to
		}
		to = storage.SpanBehind
	}
	// The third message of a queue changes nothing about the first one, and neither does a lease.
	if !q.moved && to != storage.SpanLeased && (from != spanFresh || q.count <= 2) {
		q.moved = true
		order.moved = append(order.moved, q)
	}
	return to
}

// addToKey adds a message to the queue of an ordering key, and counts the key if its queue was empty.
func (mb *mailbox) addToKey(q *keyQueue, seq uint64) {
	if q.count == 0 {
		mb.features.Order.Keys++
		mb.order.filled++
	}
	q.add(seq)
	mb.order.noteChanged(q)
}

// removeFromKey takes a message out of the queue of an ordering key, and resets the key if it is then empty.
func (mb *mailbox) removeFromKey(q *keyQueue, seq uint64) {
	q.remove(seq)
	if q.count == 0 {
		mb.features.Order.Keys--
		mb.order.filled--
		q.dead = 0
		q.stalledUntil = 0
	}
	mb.order.noteChanged(q)
}

// noteChanged lists a key's queue, once, among those that the next write stores.
func (order *ordering) noteChanged(q *keyQueue) {
	if !q.changed {
		q.changed = true
		order.changed = append(order.changed, q)
	}
}

// setTurn sets whether a dead letter holds up its ordering key, and updates the count of held keys. The caller updates
// the key's queue.
func (mb *mailbox) setTurn(rows mailboxRows, m *parkedMessage, turn storage.DeadTurn) {
	if m.turn == turn {
		return
	}
	if m.turn == storage.DeadHolding {
		mb.features.Order.HeldKeys--
	} else if turn == storage.DeadHolding {
		mb.features.Order.HeldKeys++
	}
	m.turn = turn
	mb.dirty = true
	mb.parked.markChanged(rows, m)
}

// noteReturned is called before messages leave their lease without an ack. The later messages of their key then leave
// that lease too, when the command ends.
func (mb *mailbox) noteReturned(rows mailboxRows, p *page, span storage.Span) {
	seq := p.seq(span.First)
	if mb.settings.strict {
		order := mb.touchOrder(rows)
		if cut := (leaseCut{p.Leases[span.Ref].ID, seq}); !order.isCut(cut.lease, seq) {
			order.cuts = append(order.cuts, cut)
		}
	}
	if m := p.parked; m != nil && m.rules.Ordered && !m.isLeasedInAnyOrder() {
		q := mb.keyQueueFor(rows, m)
		order := mb.touchOrder(rows)
		if q.cut == 0 || seq < q.cut {
			q.cut = seq
		}
		if !q.moved {
			q.moved = true
			order.moved = append(order.moved, q)
		}
	}
}

// followsInLease reports whether a leased message had an earlier message of its key in its lease when the command
// began.
func (mb *mailbox) followsInLease(rows mailboxRows, m *parkedMessage) bool {
	if m == nil || !m.rules.Ordered || m.isLeasedInAnyOrder() {
		return false
	}
	q := mb.keyQueueFor(rows, m)
	return q.leased[0] < m.seq() || q.cut != 0 && q.cut < m.seq()
}

// returnUnstarted is called for leased messages that their receiver will never settle. It returns those to the mailbox
// that are not to blame, because they follow another message in their lease. The result is the rest of the span, and
// ok is false if there is none.
//
// If crashed is set, they count a crash all the same. That is for receivers that may handle a whole batch before they
// acknowledge its first message.
func (mb *mailbox) returnUnstarted(
	rows mailboxRows, p *page, span storage.Span, crashed bool,
) (rest storage.Span, ok bool) {
	counts := rows.countsEveryAttempt(&p.Leases[span.Ref])
	if counts && (mb.settings.strict || p.parked != nil && p.parked.rules.Ordered) {
		mb.touchOrder(rows).lost = true
	}
	unstarted := span
	switch {
	case mb.settings.strict && mb.leadsLease(rows, p, span):
		if span.First == span.Last {
			return span, true
		}
		rest = span
		ok = true
		rest.Last = span.First
		unstarted.First = span.First + 1
	case !mb.settings.strict && !mb.followsInLease(rows, p.parked):
		return span, true
	}
	how := settlement{unattempted: !counts}
	if crashed {
		how.crashes = crashesAfter(span.Crashes, false)
	}
	mb.returnSpan(rows, p, unstarted, mb.stateAfter(rows, unstarted, how))
	return rest, ok
}

// resumeOrder ends a command that has used mailboxes with ordered delivery. It corrects the outcome, so that receivers
// are woken for messages whose turn has come.
func (m *Mail) resumeOrder(o *Outcome) {
	for _, mb := range m.ordered {
		order := mb.order
		if !mb.deleted && m.err == nil {
			mb.resumeOrder(m.rowsOf(mb.number))
			mb.stepLookahead(m.rowsOf(mb.number))
			ready, due := mb.countReady(), mb.countDue()
			// If a strict mailbox has lost its first message, the next one may be for a receiver with other keys.
			more := ready > 0 && (order.freed || due > order.dueBefore || mb.settings.strict && due < order.dueBefore)
			if of := outcomeFor(o, mb.row.ID); of != nil {
				if of.Pace.Exhausted {
					ready = 0
				}
				of.Ready = ready
				of.Wake = ready > 0 && (more || of.Wake)
				of.Held = mb.counts.leased + mb.counts.delayed
				of.Behind = mb.countBehind()
			} else if more {
				o.Freed = true
				o.Fanout = append(o.Fanout, Outcome{Mailbox: mb.row.ID, Ready: ready, Wake: true})
			}
		}
		order.listed = false
	}
	clear(m.ordered)
	m.ordered = m.ordered[:0]
}

// outcomeFor returns the part of an outcome that describes a mailbox, or nil if the command did not address it.
func outcomeFor(o *Outcome, mailbox [16]byte) *Outcome {
	if o.Mailbox == mailbox {
		return o
	}
	for i := 0; i < len(o.Fanout) && !o.Freed; i++ {
		if o.Fanout[i].Mailbox == mailbox {
			return &o.Fanout[i]
		}
	}
	return nil
}

// countBehind returns how many messages wait for an earlier one of their key, capped to fit [Outcome.Behind].
func (mb *mailbox) countBehind() uint16 { return uint16(min(mb.counts.parked.Behind, math.MaxUint16)) }

// resumeOrder applies the consequences of what the command has done to ordered messages. It may be called more than
// once.
func (mb *mailbox) resumeOrder(rows mailboxRows) {
	order, budget := mb.order, resumeBudget
	mb.cutStrictLeases(rows)
	for i := 0; i < len(order.moved) && rows.err == nil; i++ {
		mb.resumeKey(rows, order.moved[i], &budget)
	}
	clear(order.moved)
	order.moved = order.moved[:0]
	for held := &mb.features.Order.HeldKeys; mb.settings.passDead && *held > 0 && rows.err == nil; {
		if budget <= 0 { // A tick continues the work if no other command does.
			mb.expiry.scheduleVisit(rows, mb.queue.next, uint32(rows.now/minuteMillis))
			break
		}
		if dead := mb.parked.firstInIndex(rows, storage.ParkedKey{Order: storage.ParkedHolding}); dead != nil {
			mb.resumeKey(rows, mb.keyQueueFor(rows, dead), &budget)
		} else {
			rows.recordError(errKeyQueue)
		}
	}
	mb.findStrictFront(rows)
	mb.markGaps(rows)
	mb.skipUnseen(rows, &budget)
}

// resumeKey gives the first message of a queue the state that it must have.
func (mb *mailbox) resumeKey(rows mailboxRows, q *keyQueue, budget *int) {
	q.moved = true // The following moves need not list the queue again.
	defer func() {
		q.moved = false
		q.cut = 0
		q.displaced = 0
	}()
	for q.cut != 0 && len(q.leased) > 0 && q.leased[len(q.leased)-1] > q.cut && rows.err == nil {
		m := mb.getOrdered(rows, q.leased[len(q.leased)-1])
		if m == nil || m.isLeasedInAnyOrder() {
			break
		}
		mb.returnSpan(rows, &m.page, *m.span(), mb.stateAfter(rows, *m.span(), settlement{unattempted: !mb.order.lost}))
	}
	if q.displaced != 0 {
		if m := mb.parked.get(rows, q.displaced); m != nil && m.span().State == storage.SpanReturned {
			mb.moveInKey(rows, q, m, storage.SpanBehind)
		} else if m != nil && m.turn == storage.DeadHolding {
			mb.setTurn(rows, m, storage.DeadQueued)
		}
	}
	for q.count > 0 && rows.err == nil {
		seq := q.firstSeq(rows, &mb.parked)
		if len(q.leased) > 0 && q.leased[0] == seq {
			return
		}
		m := mb.getOrdered(rows, seq)
		if m == nil {
			return
		}
		mb.noteSkippable(rows, m)
		switch state := m.span().State; {
		case state == storage.SpanDead && mb.settings.passDead && *budget > 0:
			mb.passDeadLetter(rows, q, m)
		case state == storage.SpanDead && q.count > 1:
			mb.setTurn(rows, m, storage.DeadHolding)
			return
		case state == storage.SpanDead:
			mb.setTurn(rows, m, storage.DeadQueued)
			return
		case state != storage.SpanBehind || mb.isKeyLocked(rows, q):
			return
		case rows.hasExpired(m.address[0].NotAfterMinutes) && *budget > 0:
			mb.expireSpan(rows, &m.page, *m.span())
		default:
			mb.moveInKey(rows, q, m, storage.SpanReturned)
			mb.order.freed = true
			return
		}
		*budget--
	}
}

// passDeadLetter takes a dead letter out of its queue, so that its key continues.
func (mb *mailbox) passDeadLetter(rows mailboxRows, q *keyQueue, m *parkedMessage) {
	mb.noteLeaving(rows, &m.page, *m.span(), false)
	mb.order.countDead(rows, q, true, false)
	mb.setTurn(rows, m, storage.DeadPassed)
	mb.removeFromKey(q, m.seq())
}

// getOrdered returns a message that is in a queue. It returns nil only after a failure.
func (mb *mailbox) getOrdered(rows mailboxRows, seq uint64) *parkedMessage {
	m := mb.parked.get(rows, seq)
	if m == nil {
		rows.recordError(errKeyQueue)
	}
	return m
}

// moveInKey moves a message between the states storage.SpanReturned and storage.SpanBehind.
func (mb *mailbox) moveInKey(rows mailboxRows, q *keyQueue, m *parkedMessage, state storage.SpanState) {
	to := *m.span()
	to.State = state
	q.resuming = true
	mb.moveSpan(rows, &m.page, *m.span(), to)
}

// writeRows writes the rows of the queues that have changed.
func (order *ordering) writeRows(rows mailboxRows) {
	if order == nil {
		return
	}
	slices.SortFunc(order.changed, compareKeyQueues) // This spares the memtable most of its searches.
	for _, q := range order.changed {
		row := storage.OrderKey{Count: q.count, Dead: q.dead, StalledUntil: q.stalledUntil}
		if q.count > 0 {
			row.First = q.seqs[0]
		}
		if row != q.stored {
			q.stored = row
			rows.batch.PutOrderKey(rows.mailbox, q.key, row)
		}
	}
}

// afterWrite is called when the store has everything. If the mailbox has more than maxKeys queues, it packs those that
// are unlikely to be needed soon.
func (order *ordering) afterWrite(mailbox uint64, maxKeys int, packed *packedQueues) {
	if order == nil {
		return
	}
	if len(order.keys) > maxKeys {
		maps.DeleteFunc(order.keys, func(_ [8]byte, q *keyQueue) bool {
			unused := len(q.leased) == q.spilled && (!q.changed || q.count == 0)
			if unused && q.count > 0 {
				order.filled--
				packed.put(mailbox, q.key, q.stored, q.seqs)
			}
			return unused
		})
	}
	for _, q := range order.changed {
		q.afterWrite()
	}
	order.changed = slices.Delete(order.changed, 0, len(order.changed))
}

// packQueues packs all queues of a mailbox that leaves the cache.
func (order *ordering) packQueues(mailbox uint64, packed *packedQueues) {
	if order == nil {
		return
	}
	for _, q := range order.keys {
		if q.count > 0 {
			packed.put(mailbox, q.key, q.stored, q.seqs)
		}
	}
}

func (order *ordering) estimateMemory() (cost int) {
	if order == nil {
		return 0
	}
	cost = 8 * cap(order.ahead.keys)
	for _, q := range order.keys {
		cost += keyCost + 8*cap(q.seqs)
	}
	return cost
}

// ackOrder keeps the acks of one command from overtaking an earlier message of their key that is still leased. If the
// receiver crashed, that message would be handled again, but not the later ones. The ranges of an ack ascend, so a
// predecessor that the same command acknowledges is gone by the time that its successor is examined.
type ackOrder struct {
	strict []seqSpan // what is left of a lease that was given in strict order, ascending
}

// ackOrderOf returns the state with which admitAck checks the order of acks under a lease. While a strict lease is
// running, that state lists the lease's messages. Otherwise it is empty.
func (mb *mailbox) ackOrderOf(rows mailboxRows, lease [8]byte) (a ackOrder) {
	if mb.features.Order.StrictRun == 0 {
		return a
	}
	if at := mb.leases.index(lease); at >= 0 {
		mb.eachSpanOfLease(rows, &mb.leases.all[at], func(p *page, s storage.Span) {
			a.strict = append(a.strict, seqSpan{p.seq(s.First), p.seq(s.Last)})
		})
	}
	return a
}

// admitAck reports whether leased messages may be acknowledged. If so, the caller must acknowledge them.
func (a *ackOrder) admitAck(mb *mailbox, rows mailboxRows, p *page, span storage.Span) bool {
	if len(a.strict) == 0 {
		return !mb.followsInLease(rows, p.parked)
	}
	if p.seq(span.First) != a.strict[0].first {
		return false
	}
	last := p.seq(span.Last)
	for len(a.strict) > 0 && a.strict[0].last <= last {
		a.strict = a.strict[1:]
	}
	if len(a.strict) > 0 {
		a.strict[0].first = max(a.strict[0].first, last+1)
	}
	return true
}
