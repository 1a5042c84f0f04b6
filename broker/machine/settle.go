package machine

import (
	"cmp"

	"github.com/sealmq/sealmq/storage"
)

// holder is a lease and the principal that it was given to. Nobody else can settle what the lease holds.
type holder struct {
	lease     [8]byte
	principal [16]byte // hash
}

func (h holder) holdsSpan(p *page, span storage.Span) bool {
	if span.State != storage.SpanLeased {
		return false
	}
	l := &p.Leases[span.Ref]
	return l.ID == h.lease && l.Principal == h.principal
}

// settlement describes how a lease or delay ends. The zero value makes the messages ready again without a failure.
type settlement struct {
	done        bool  // acknowledged; the other fields do not matter then
	badSeal     bool  // dead at once
	failed      bool  // one more failure; dead if that is one too many
	final       bool  // dead at once, by a verdict
	unattempted bool  // the lease does not count as an attempt
	crashes     uint8 // the new count of crashes; 0: it stays
	dueMillis   int64 // not ready before that; 0: at once
}

// stateAfter returns the state that leased or delayed messages get from a settlement other than an ack.
func (mb *mailbox) stateAfter(rows mailboxRows, held storage.Span, how settlement) storage.Span {
	to := held
	to.State = storage.SpanReturned
	to.Ref = 0
	to.Due = 0
	if (how.failed || how.badSeal) && rows.level >= levelParked {
		to.LastFailed = uint32(rows.now / 1000)
		to.FirstFailed = min(cmp.Or(to.FirstFailed, to.LastFailed), to.LastFailed) // the time may have been set back
	}
	if how.dueMillis > 0 {
		to.State = storage.SpanDelayed
		to.Due = how.dueMillis
	}
	if how.failed {
		to.Failures++
	}
	to.Crashes = cmp.Or(how.crashes, to.Crashes)
	if how.unattempted {
		to.Attempts--
	}
	if to.Attempts == 0 {
		to.FirstReceived = 0
	}
	switch {
	case how.badSeal:
		to.State = storage.SpanDead
		to.Due = 0
		to.Reason = storage.DeadBadSeal
	case how.final:
		to.State = storage.SpanDead
		to.Due = 0
		to.Reason = storage.DeadVerdict
	case how.failed && to.Failures >= mb.settings.failures:
		to.State = storage.SpanDead
		to.Due = 0
		to.Reason = storage.DeadFailures
	}
	if to.State == storage.SpanDead {
		to.Crashes = 0
	}
	return to
}

// settleMessages ends a lease for those messages in ranges that it holds. To ack a message again under the same lease
// is no error, for as long as the message's page remembers the lease.
func (mb *mailbox) settleMessages(rows mailboxRows, o *Outcome, by holder, ranges []SeqRange, how settlement) {
	var order ackOrder
	if how.done {
		order = mb.ackOrderOf(rows, by.lease)
	}
	mb.changeRanges(rows, o, ranges, CodeLeaseLost, func(p *page, span storage.Span) Code {
		switch {
		case how.done && p.ackedBy(span, by.lease):
			return CodeOK
		case !by.holdsSpan(p, span):
			return CodeLeaseLost
		case how.done && !order.admitAck(mb, rows, p, span):
			return CodePredecessor
		case how.done:
			o.Receiver = p.Leases[span.Ref].Receiver
			mb.countAcked(rows, &span)
			if mb.settings.keepMinutes > 0 {
				mb.retainSpan(rows, p, span, minutesUp(rows.now))
			}
			mb.moveSpan(rows, p, span, storage.Span{State: storage.SpanDone, Ref: p.ackRef(by.lease)})
		default:
			o.Receiver = p.Leases[span.Ref].Receiver
			mb.countFailed(rows, &span, how)
			to := mb.stateAfter(rows, span, how)
			if p.Leases[span.Ref].Blame == storage.BlameAlone && !how.unattempted {
				to.Crashes = 0 // its receiver has survived it
			}
			if to.State == storage.SpanDelayed {
				o.Deadline = to.Due
			}
			mb.returnSpan(rows, p, span, to)
			if to.State == storage.SpanDead {
				return CodeDied
			}
		}
		return CodeOK
	})
	if mb.settings.keepMinutes > 0 {
		mb.limitRetained(rows)
	}
}

// extendLease moves the deadline of those messages in ranges that a lease holds.
func (mb *mailbox) extendLease(rows mailboxRows, o *Outcome, by holder, c *Extend, deadlineMillis int64) {
	mb.changeRanges(rows, o, c.Ranges, CodeLeaseLost, func(p *page, span storage.Span) Code {
		if !by.holdsSpan(p, span) {
			return CodeLeaseLost
		}
		l := p.Leases[span.Ref]
		rows.renewLease(&l, deadlineMillis)
		if c.Alone && l.Blame == storage.BlameNone {
			l.Blame = storage.BlameAlone
		}
		mb.replaceLease(rows, p, span, l)
		o.Deadline = deadlineMillis
		return CodeOK
	})
}

// replaceLease puts a leased span under a changed copy of its lease.
func (mb *mailbox) replaceLease(rows mailboxRows, p *page, span storage.Span, l storage.PageLease) {
	span.Ref = p.leaseRef(l)
	p.setSpan(span)
	if p.parked != nil {
		mb.parked.markChanged(rows, p.parked)
	}
}

// expireDeadlines makes those messages in ranges ready whose lease or delay has expired. A lease that expires counts
// against its messages, except while receiving is paused: the receiver may have been stopped because of that.
// resumedMillis is when the group's last outage ended, or 0.
func (mb *mailbox) expireDeadlines(rows mailboxRows, o *Outcome, ranges []SeqRange, resumedMillis int64) {
	var lost lostReceivers
	mb.changeRanges(rows, o, ranges, CodeNotDue, func(p *page, span storage.Span) Code {
		leased := span.State == storage.SpanLeased &&
			rows.clock.LeaseEnd(p.Leases[span.Ref].DeadlineMillis) <= rows.now
		delayed := span.State == storage.SpanDelayed && span.Due <= rows.confirmedMillis()
		if !leased && !delayed || leased && mb.grantGrace(rows, p, span, resumedMillis) {
			return CodeNotDue
		}
		counts := leased && mb.settings.paused&PauseReceiving == 0
		if leased {
			started := false
			crashed := counts && mb.blameOf(&p.Leases[span.Ref]) == storage.BlameShared
			span, started = mb.returnUnstarted(rows, p, span, crashed)
			if !started {
				return CodeOK
			}
		}
		if counts {
			lost.blameSpan(mb, rows, o, p, span)
		} else {
			mb.returnSpan(rows, p, span, mb.stateAfter(rows, span, settlement{}))
		}
		return CodeOK
	})
}

// releaseLeases makes everything ready that a receiver holds under leases of a principal. The zero principal stands for
// all.
func (mb *mailbox) releaseLeases(rows mailboxRows, o *Outcome, receiver, principal [16]byte) {
	before := mb.measureOccupancy()
	held := func(l *storage.PageLease) bool {
		return l.Receiver == receiver && (principal == [16]byte{} || l.Principal == principal)
	}
	first, last := mb.leases.heldBy(receiver, principal)
	for number := pageOf(max(first, mb.queue.head)); number <= pageOf(last) && rows.err == nil; number++ {
		p := mb.queue.loadPage(rows, number)
		for next := 0; next < storage.PageSeqs; {
			span := p.spanAt(uint8(next), storage.PageSeqs-1)
			next = int(span.Last) + 1
			if span.State == storage.SpanLeased && held(&p.Leases[span.Ref]) {
				mb.releaseSpan(rows, p, span)
			}
		}
	}
	for _, m := range mb.parkedUnderLeases(rows, held) {
		mb.releaseSpan(rows, &m.page, *m.span())
	}
	if left := MaxResident - int(before.leased-mb.counts.leased); left > 0 && mb.features.Spilled.Messages > 0 {
		low, high := storage.HolderRange(receiver)
		for _, m := range mb.listSpilled(rows, low, high, left, held) {
			m = mb.parked.latestCopy(m)
			mb.releaseSpan(rows, &m.page, *m.span())
		}
	}
	mb.finishChange(rows, o, before)
}

// releaseSpan ends the lease of messages whose receiver has left.
func (mb *mailbox) releaseSpan(rows mailboxRows, p *page, span storage.Span) {
	if span, started := mb.returnUnstarted(rows, p, span, false); started {
		mb.returnSpan(rows, p, span, mb.stateAfter(rows, span, settlement{}))
	}
}

// changeRanges calls fn with each span of the given ranges, queued or parked, and adds fn's codes to the outcome.
// Sequence numbers that are unused, or whose page was deleted, get the code missing.
func (mb *mailbox) changeRanges(
	rows mailboxRows, o *Outcome, ranges []SeqRange, missing Code, fn func(p *page, span storage.Span) Code,
) {
	before := mb.measureOccupancy()
	kept := mb.queue.firstKeptSeq()
	next := mb.queue.next
	for _, r := range ranges {
		first, end := r.First, r.First+uint64(r.Count)
		if low := min(max(first, kept), end); low > first {
			mb.changeParkedIn(rows, o, seqSpan{first, low - 1}, fn, func(s seqSpan) {
				o.addCodes(missing, int(s.count()))
			})
			first = low
		}
		for first < min(end, next) && rows.err == nil {
			p := mb.queue.loadPage(rows, pageOf(first))
			p.makeRoom()
			for last := min(end-1, next-1, p.end()); first <= last; {
				span := p.spanAt(p.offset(first), p.offset(last))
				s := seqSpan{first, p.seq(span.Last)}
				if span.State == storage.SpanDone {
					mb.changeParkedIn(rows, o, s, fn, func(s seqSpan) {
						span.First = p.offset(s.first)
						span.Last = p.offset(s.last)
						o.addCodes(fn(p, span), int(s.count()))
					})
				} else {
					o.addCodes(fn(p, span), int(s.count()))
				}
				first = s.last + 1
			}
			p.forgetAcked()
		}
		if first < end {
			o.addCodes(missing, int(end-first))
		}
	}
	mb.finishChange(rows, o, before)
}

// changeParkedIn handles a range that has left the queue. It calls fn with each parked message in it, and others with
// the ranges in between.
func (mb *mailbox) changeParkedIn(
	rows mailboxRows, o *Outcome, s seqSpan, fn func(p *page, span storage.Span) Code, others func(seqSpan),
) {
	for _, m := range mb.parkedBetween(rows, s.first, s.last) {
		m = mb.parked.latestCopy(m)
		if s.first < m.seq() {
			others(seqSpan{s.first, m.seq() - 1})
		}
		m.makeRoom()
		o.addCodes(fn(&m.page, *m.span()), 1)
		s.first = m.seq() + 1
	}
	if s.first <= s.last {
		others(s)
	}
}

// occupancy is how many messages of a mailbox were due, and how many were leased, before a command.
type occupancy struct{ due, leased uint64 }

// measureOccupancy returns how many of the mailbox's messages are due, and how many are leased.
func (mb *mailbox) measureOccupancy() occupancy { return occupancy{mb.countDue(), mb.counts.leased} }

// finishChange advances the head and sets the outcome's counts. It wakes receivers if more messages can be leased than
// before.
func (mb *mailbox) finishChange(rows mailboxRows, o *Outcome, before occupancy) {
	if rows.err != nil {
		return
	}
	mb.queue.advanceHead(rows)
	due, places := mb.countDue(), mb.countFreePlaces()
	o.Ready = min(due, places)
	o.Held = mb.counts.leased + mb.counts.delayed
	more := due > before.due
	room := before.leased >= rows.maxLeased() && mb.counts.leased < rows.maxLeased() ||
		mb.counts.leased < before.leased && places-min(places, before.leased-mb.counts.leased) < due
	o.Wake = o.Ready > 0 && (more || room)
}

// returnSpan ends the lease or delay of messages: they get the state of to, or expire if their expiry time has passed.
func (mb *mailbox) returnSpan(rows mailboxRows, p *page, span, to storage.Span) {
	if span.State == storage.SpanLeased {
		mb.noteReturned(rows, p, span)
	}
	mb.splitByExpiry(rows, p, span, rows.hasExpired, func(part storage.Span, past bool) {
		if past {
			mb.expireSpanAs(rows, p, part, to)
		} else {
			mb.moveSpan(rows, p, part, to)
		}
	})
}

// splitByExpiry divides a span wherever a predicate on the expiry time changes its result, and calls fn with each part
// and that result.
func (mb *mailbox) splitByExpiry(
	rows mailboxRows, p *page, span storage.Span, is func(minutes uint32) bool, fn func(part storage.Span, is bool),
) {
	mb.splitByAddress(rows, p, span, func(a *storage.Address) bool { return is(a.NotAfterMinutes) }, fn)
}

// splitByAddress is splitByExpiry for any condition on the addresses of messages.
func (mb *mailbox) splitByAddress(
	rows mailboxRows, p *page, span storage.Span, is func(*storage.Address) bool, fn func(part storage.Span, is bool),
) {
	mb.queue.readAddresses(rows, p)
	for next := int(span.First); next <= int(span.Last) && rows.err == nil; {
		part := span
		part.First = uint8(next)
		first := false
		addresses := p.addressesOf(p.seq(part.First), p.seq(span.Last))
		for i := range addresses {
			at := uint8(next + i)
			now := is(&addresses[i])
			if i == 0 {
				first = now
			}
			if now != first {
				break
			}
			part.Last = at
		}
		next = int(part.Last) + 1
		fn(part, first)
	}
}
