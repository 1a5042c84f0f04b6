package machine

import (
	"cmp"

	"github.com/sealmq/sealmq/storage"
)

// appendMessage stores a message under the next number, as ready. The caller must have added its key epoch.
func (mb *mailbox) appendMessage(rows mailboxRows, a storage.Address) (seq uint64) {
	seq = mb.queue.appendAddress(rows, a)
	e := mb.epochs.stateOf(a.Epoch)
	e.Waiting++
	e.Ready++
	mb.counts.bytes += uint64(a.Length)
	if a.Shared.Length > 0 {
		mb.countSharedBody(rows, a.Shared)
	}
	rows.countChanges(1, int64(a.Length))
	mb.expiry.addMessage(rows, a.NotAfterMinutes, seq)
	mb.dirty = true
	return seq
}

// expireSpan removes or dead-letters messages that have expired and are not leased.
func (mb *mailbox) expireSpan(rows mailboxRows, p *page, span storage.Span) {
	mb.expireSpanAs(rows, p, span, span)
}

// expireSpanAs removes or dead-letters expired messages. as is the state that they would have had otherwise. They
// become dead letters if a receiver had returned them (see [transaction.diesOnExpiry]) or their key was stalled.
func (mb *mailbox) expireSpanAs(rows mailboxRows, p *page, span, as storage.Span) {
	remove := func(part storage.Span) {
		mb.removeUnacked(rows, p, part, storage.Ended{Expired: uint64(part.Last-part.First) + 1})
	}
	stalledUntil := mb.spanStalledUntil(rows, p, span)
	ended := storage.Span{State: span.State, Attempts: as.Attempts}
	if stalledUntil == 0 && !rows.diesOnExpiry(ended, &storage.Address{}) {
		remove(span)
		return
	}
	if as.State != storage.SpanDead {
		as.State = storage.SpanDead
		as.Reason = storage.DeadExpired
		as.Ref = 0
		as.Due = 0
		as.Crashes = 0
		as.LastFailed = max(as.LastFailed, uint32(rows.now/1000)) // a message is dead since it last failed
		as.FirstFailed = cmp.Or(as.FirstFailed, as.LastFailed)
	}
	dies := func(a *storage.Address) bool { return rows.diesOnExpiry(ended, a) || expiredInStall(a, stalledUntil) }
	mb.splitByAddress(rows, p, span, dies, func(part storage.Span, dies bool) {
		if dies {
			mb.moveSpan(rows, p, part, as)
		} else {
			remove(part)
		}
	})
}

// diesOnExpiry reports whether a message in the state s becomes a dead letter when it expires, and so keeps its room.
// That is so if it was delivered, unless its sender set the TTL. A release does not count as a delivery.
func (t *transaction) diesOnExpiry(s storage.Span, a *storage.Address) bool {
	return t.level >= levelDeadExpiry && s.Attempts > 0 && s.State != storage.SpanDead && !a.SenderTTL
}

// goneByExpiry reports whether a message of a span has expired, and is not to become a dead letter.
func (mb *mailbox) goneByExpiry(rows mailboxRows, p *page, span storage.Span, a *storage.Address) bool {
	return rows.hasExpired(a.NotAfterMinutes) && !rows.diesOnExpiry(span, a) &&
		!expiredInStall(a, mb.spanStalledUntil(rows, p, span))
}

// dropSpan removes messages that nobody has acknowledged, to make room for another.
func (mb *mailbox) dropSpan(rows mailboxRows, p *page, span storage.Span) {
	mb.removeUnacked(rows, p, span, storage.Ended{Dropped: uint64(span.Last-span.First) + 1})
}

// removeUnacked removes expired or dropped messages, and records the loss in the counts, for replays and for their
// ordering key.
func (mb *mailbox) removeUnacked(rows mailboxRows, p *page, span storage.Span, ended storage.Ended) {
	if rows.level >= levelCountEnded && span.State != storage.SpanPiece {
		mb.counts.ended.Add(ended)
		rows.group.Ended.Add(ended)
	}
	if mb.settings.keepMinutes > 0 {
		mb.trimUnread(rows, p, span)
	}
	mb.noteRemoved(rows, p, span)
	done := storage.Span{State: storage.SpanDone, Ref: storage.NoRef}
	if p.parked != nil && ended.Expired > 0 {
		done.Reason = storage.DeadExpired // This is for the receipt. The state is never stored.
	}
	mb.moveSpan(rows, p, span, done)
}

// moveSpan changes the state of messages from span to to, and updates every count that depends on it. Messages that
// become delayed, dead or spilled are parked. Any change to this logic must also be made in the shortcuts, pickNewest
// and ackNewest.
func (mb *mailbox) moveSpan(rows mailboxRows, p *page, span, to storage.Span) {
	leaves := to.State == storage.SpanDelayed || to.State == storage.SpanDead || p.IsSpilled(to)
	mb.moveOrParkSpan(rows, p, span, to, p.parked != nil || leaves && rows.level >= levelParked)
}

// moveOrParkSpan is like moveSpan, but the caller decides whether the messages are parked afterwards. parked must be
// true if they are parked already.
func (mb *mailbox) moveOrParkSpan(rows mailboxRows, p *page, span, to storage.Span, parked bool) {
	to.First = span.First
	to.Last = span.Last
	mb.queue.readAddresses(rows, p)
	if rows.err != nil {
		return
	}
	if done := to.State == storage.SpanDone; (p.parked != nil || mb.settings.strict) &&
		(done || to.State == storage.SpanDead && mb.settings.passDead) {
		mb.noteLeaving(rows, p, span, done && to.Ref != storage.NoRef)
	}
	if p.parked != nil && p.parked.rules.Ordered {
		to.State = mb.updateKeyQueue(rows, p.parked, span.State, to.State)
	}
	numbers := seqSpan{p.seq(span.First), p.seq(span.Last)}
	live := mb.counts.bytes
	p.splitByEpoch(numbers.first, numbers.last, func(epoch uint32, s seqSpan, sizeBytes uint64) {
		mb.leaveState(span.State, epoch, s, sizeBytes, p.parked != nil)
		mb.enterState(to.State, epoch, s, sizeBytes, parked)
	})
	if p.parked != nil || mb.passed != (passedOver{}) {
		mb.countPriorities(p.parked, span.State, to.State)
	}
	if mb.counts.shared > 0 && to.State == storage.SpanDone {
		mb.uncountSharedBodies(rows, p.addressesOf(numbers.first, numbers.last))
	}
	rows.countChanges(int(numbers.count()), int64(mb.counts.bytes-live))
	if p.IsSpilled(span) {
		mb.countSpilled(rows, p, numbers, -1)
	} else if span.State == storage.SpanLeased {
		mb.leases.removeMessages(p.Leases[span.Ref].ID, numbers.count())
	}
	if p.IsSpilled(to) {
		mb.countSpilled(rows, p, numbers, 1)
		mb.parked.noteSpilled(&p.Leases[to.Ref], numbers)
	} else if to.State == storage.SpanLeased {
		mb.leases.addMessages(&p.Leases[to.Ref], numbers, parked)
	}
	mb.dirty = true
	switch {
	case p.parked != nil:
		mb.setParkedState(rows, p.parked, span, to)
		return
	case parked:
		mb.createParked(rows, p, span, to)
		to = storage.Span{First: to.First, Last: to.Last, State: storage.SpanDone, Ref: storage.NoRef}
	}
	p.setSpan(to)
	if to.State == storage.SpanDone && p.isDone() {
		mb.queue.deleteAddresses(rows, p)
	}
}

// createParked creates a parked message in the state to for each queued message of a span. The caller marks the span as
// done in the queue.
func (mb *mailbox) createParked(rows mailboxRows, p *page, from, to storage.Span) {
	for at := int(to.First); at <= int(to.Last); at++ {
		seq := p.seq(uint8(at))
		row := storage.Parked{Seq: seq, Address: p.addressesOf(seq, seq)[0]}
		one := to
		one.First = uint8(at)
		one.Last = uint8(at)
		if one.State == storage.SpanLeased {
			row.Page.Leases = []storage.PageLease{p.Leases[to.Ref]}
			one.Ref = 0
		}
		row.Page.Spans = []storage.Span{one}
		mb.setParkedState(rows, parkedFromRow(&row), from, one)
	}
}

// setParkedState sets the state of a parked message, and updates its receipt, waiting time, expiry time and pieces
// accordingly.
func (mb *mailbox) setParkedState(rows mailboxRows, m *parkedMessage, from, to storage.Span) {
	wasPiece := m.isPiece()
	if m.rules.Receipt.Asked() {
		mb.updateReceipt(rows, m, from, to)
	}
	if m.lane != storage.LaneMain {
		mb.leaveRetryLane(m)
	}
	if m.skipped {
		m.skipped = false
		mb.features.Order.Skipped--
	}
	m.moves++
	m.setSpan(to)
	if rows.level >= levelAges {
		m.wait = m.waitAfter(from, to, rows.now)
	}
	if to.State != storage.SpanDelayed {
		m.id = [16]byte{} // from now on it cannot be cancelled
	}
	switch to.State {
	case storage.SpanDead:
		m.address[0].NotAfterMinutes = mb.deadUntil(rows)
		mb.expiry.scheduleVisit(rows, mb.queue.next, m.address[0].NotAfterMinutes)
	case storage.SpanDone:
		if to.Ref != storage.NoRef && m.seq() >= mb.queue.firstKeptSeq() {
			p := mb.queue.loadPage(rows, m.number) // still remembers acks
			p.setSpan(storage.Span{First: to.First, Last: to.Last, State: to.State, Ref: p.ackRef(m.Acked[to.Ref])})
		}
	}
	mb.parked.markChanged(rows, m)
	if m.link.Pieces > 0 && m.isDone() && !m.isBound() {
		mb.removeBoundPieces(rows, m, wasPiece)
	}
}

// waitAfter returns since when a message waits once it has gone from one state to another.
func (m *parkedMessage) waitAfter(from, to storage.Span, now int64) storage.Wait {
	w, delayed := m.wait, to.State == storage.SpanDelayed
	switch {
	case to.State == storage.SpanDead, to.State == storage.SpanDone, to.State == storage.SpanPiece,
		delayed && from.State != storage.SpanLeased && to.Attempts == 0 && to.Crashes == 0: // it was sent with a delay
		return storage.Wait{}
	case from.State == storage.SpanDead:
		w.SinceMillis = now
	case w.SinceMillis != 0:
	case from.State == storage.SpanDelayed && from.Attempts == 0:
		w.SinceMillis = from.Due
	default:
		w.SinceMillis = m.address[0].StoredMillis
	}
	if from.State == storage.SpanLeased {
		w.HandedBack = to.Failures == from.Failures && to.Crashes <= from.Crashes && (delayed || w.HandedBack)
	}
	return w
}

// leaveState subtracts messages of one key epoch from the counts of their old state.
func (mb *mailbox) leaveState(state storage.SpanState, epoch uint32, s seqSpan, sizeBytes uint64, parked bool) {
	n := s.count()
	c := &mb.counts
	a := &mb.counts.parked
	switch state {
	case spanFresh:
		mb.epochs.stateOf(epoch).Ready -= n
	case storage.SpanReturned:
		e := mb.epochs.stateOf(epoch)
		e.Ready -= n
		if parked {
			e.Parked -= n
			a.Ready -= n
			return
		}
		mb.epochs.returnedOf(epoch).remove(s)
		c.returned -= n
	case storage.SpanLeased:
		c.leased -= n
		if parked {
			a.Leased -= n
		}
		mb.leased.add(-sizeBytes)
	case storage.SpanDelayed:
		c.delayed -= n
		if parked {
			a.Delayed -= n
		}
	case storage.SpanDead:
		c.dead -= n
		if parked {
			a.Dead -= n
		}
	case storage.SpanBehind:
		a.Behind -= n
	case storage.SpanPiece:
		a.Pieces -= n
	}
}

// enterState adds messages of one key epoch to the counts of their new state. For storage.SpanDone, it subtracts them
// from the live totals.
func (mb *mailbox) enterState(state storage.SpanState, epoch uint32, s seqSpan, sizeBytes uint64, parked bool) {
	n := s.count()
	c := &mb.counts
	a := &mb.counts.parked
	switch state {
	case storage.SpanReturned:
		e := mb.epochs.stateOf(epoch)
		e.Ready += n
		if parked {
			e.Parked += n
			a.Ready += n
			return
		}
		mb.epochs.returnedOf(epoch).add(s)
		c.returned += n
	case storage.SpanLeased:
		c.leased += n
		if parked {
			a.Leased += n
		}
		mb.leased.add(sizeBytes)
	case storage.SpanDelayed:
		c.delayed += n
		if parked {
			a.Delayed += n
		}
		mb.noteWaiting(s.first)
	case storage.SpanDead:
		c.dead += n
		if parked {
			a.Dead += n
		}
		mb.noteWaiting(s.first)
	case storage.SpanBehind:
		a.Behind += n
		mb.noteWaiting(s.first)
	case storage.SpanPiece:
		a.Pieces += n
	case storage.SpanDone:
		c.bytes -= sizeBytes
		e := mb.epochs.stateOf(epoch)
		e.Waiting -= n
		if e.Waiting == 0 {
			mb.epochs.drop(epoch)
		}
	}
}

// noteWaiting makes the next search of firstWaiting include a message that has become delayed, dead or behind.
func (mb *mailbox) noteWaiting(seq uint64) {
	mb.noneWaits = min(mb.noneWaits, seq)
	if ahead := mb.parked.ahead; len(ahead) > 0 && seq <= ahead[len(ahead)-1] {
		mb.parked.ahead = nil
	}
}

// deadUntil returns the expiry time of a message that dies now.
func (mb *mailbox) deadUntil(rows mailboxRows) uint32 {
	return uint32((rows.now + mb.settings.deadMillis + minuteMillis - 1) / minuteMillis)
}

// parkWithRules takes a message with rules out of the queue, right after it was appended, and gives it its first state.
// That state is ready or delayed, or dead for an imported message. Every message with rules passes through here once.
func (mb *mailbox) parkWithRules(rows mailboxRows, seq uint64, rules *storage.Rules, to storage.Span) {
	p := mb.queue.loadPage(rows, pageOf(seq))
	mb.queue.readAddresses(rows, p)
	if rows.err != nil {
		return
	}
	fresh := storage.Span{First: p.offset(seq), Last: p.offset(seq), State: spanFresh}
	to.First = fresh.First
	to.Last = fresh.Last
	m := newParkedMessage(seq, &p.addressesOf(seq, seq)[0], to)
	m.rules = *rules
	p.setSpan(storage.Span{First: to.First, Last: to.Last, State: storage.SpanDone, Ref: storage.NoRef})
	if p.isDone() {
		mb.queue.deleteAddresses(rows, p)
	}
	mb.moveSpan(rows, &m.page, fresh, to)
}
