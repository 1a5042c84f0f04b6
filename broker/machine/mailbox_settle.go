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

func (h holder) holds(p *page, piece storage.Span) bool {
	if piece.State != storage.SpanLeased {
		return false
	}
	l := &p.Leases[piece.Ref]
	return l.ID == h.lease && l.Principal == h.principal
}

// fate says what becomes of messages that were leased or delayed. The zero fate makes them ready again, without a
// failure.
type fate struct {
	done        bool  // acknowledged; the other fields do not matter then
	badSeal     bool  // dead at once
	failed      bool  // one more failure; dead if that is one too many
	final       bool  // dead at once, by a verdict
	unattempted bool  // the lease does not count as an attempt
	crashes     uint8 // the new count of crashes; 0: it stays
	dueMillis   int64 // not ready before that; 0: at once
}

// after returns the state that messages get after held.
func (mb *mailbox) after(rows mailboxRows, held storage.Span, f fate) storage.Span {
	to := held
	to.State, to.Ref, to.Due = storage.SpanReturned, 0, 0
	if (f.failed || f.badSeal) && rows.level >= LevelAside {
		to.LastFailed = uint32(rows.now / 1000)
		to.FirstFailed = min(cmp.Or(to.FirstFailed, to.LastFailed), to.LastFailed) // the time may have been set back
	}
	if f.dueMillis > 0 {
		to.State, to.Due = storage.SpanDelayed, f.dueMillis
	}
	if f.failed {
		to.Failures++
	}
	to.Crashes = cmp.Or(f.crashes, to.Crashes)
	if f.unattempted {
		to.Attempts--
	}
	switch {
	case f.badSeal:
		to.State, to.Due, to.Reason = storage.SpanDead, 0, storage.DeadBadSeal
	case f.final:
		to.State, to.Due, to.Reason = storage.SpanDead, 0, storage.DeadVerdict
	case f.failed && to.Failures >= mb.settings.failures:
		to.State, to.Due, to.Reason = storage.SpanDead, 0, storage.DeadFailures
	}
	if to.State == storage.SpanDead {
		to.Crashes = 0
	}
	return to
}

// settle ends a lease for those messages in ranges that it holds. To ack a message again under the same lease is no
// error, for as long as the message's page remembers the lease.
func (mb *mailbox) settle(rows mailboxRows, o *Outcome, by holder, ranges []SeqRange, f fate) {
	var order ackOrder
	if f.done {
		order = mb.ackOrderOf(rows, by.lease)
	}
	mb.change(rows, o, ranges, CodeLeaseLost, func(p *page, piece storage.Span) Code {
		switch {
		case f.done && p.ackedBy(piece, by.lease):
			return CodeOK
		case !by.holds(p, piece):
			return CodeLeaseLost
		case f.done && !order.admit(mb, rows, p, piece):
			return CodePredecessor
		case f.done:
			if mb.settings.keepMinutes > 0 {
				mb.retain(rows, p, piece, minutesUp(rows.now))
			}
			mb.move(rows, p, piece, storage.Span{State: storage.SpanDone, Ref: p.acked(by.lease)})
		default:
			to := mb.after(rows, piece, f)
			if p.Leases[piece.Ref].Blame == storage.BlameAlone && !f.unattempted {
				to.Crashes = 0 // its receiver has survived it
			}
			if to.State == storage.SpanDelayed {
				o.Deadline = to.Due
			}
			if mb.giveBack(rows, p, piece, to); to.State == storage.SpanDead {
				return CodeDied
			}
		}
		return CodeOK
	})
	if mb.settings.keepMinutes > 0 {
		mb.limitRetained(rows)
	}
}

// extend moves the deadline of those messages in ranges that a lease holds.
func (mb *mailbox) extend(rows mailboxRows, o *Outcome, by holder, c *Extend, deadlineMillis int64) {
	mb.change(rows, o, c.Ranges, CodeLeaseLost, func(p *page, piece storage.Span) Code {
		if !by.holds(p, piece) {
			return CodeLeaseLost
		}
		l := p.Leases[piece.Ref]
		l.DeadlineMillis = deadlineMillis
		if c.Alone && l.Blame == storage.BlameNone {
			l.Blame = storage.BlameAlone
		}
		piece.Ref = p.lease(l)
		if p.set(piece); p.aside != nil {
			mb.aside.put(rows, p.aside)
		}
		o.Deadline = deadlineMillis
		return CodeOK
	})
}

// free makes those messages in ranges ready whose lease or delay has run out. A lease that runs out counts against
// its messages, except while receiving is paused: the receiver may have been stopped because of that.
func (mb *mailbox) free(rows mailboxRows, o *Outcome, ranges []SeqRange) {
	var lost lostReceivers
	mb.change(rows, o, ranges, CodeNotDue, func(p *page, piece storage.Span) Code {
		leased := piece.State == storage.SpanLeased &&
			rows.clock.LeaseEnd(p.Leases[piece.Ref].DeadlineMillis) <= rows.now
		delayed := piece.State == storage.SpanDelayed && piece.Due <= rows.confirmed()
		if !leased && !delayed {
			return CodeNotDue
		}
		counts := leased && mb.settings.paused&PauseReceiving == 0
		if leased {
			started, crashed := false, counts && mb.blameOf(&p.Leases[piece.Ref]) == storage.BlameShared
			if piece, started = mb.returnUnstarted(rows, p, piece, crashed); !started {
				return CodeOK
			}
		}
		if counts {
			lost.blame(mb, rows, o, p, piece)
		} else {
			mb.giveBack(rows, p, piece, mb.after(rows, piece, fate{}))
		}
		return CodeOK
	})
}

// release makes everything ready that a receiver holds under leases of a principal. The zero principal stands for all.
func (mb *mailbox) release(rows mailboxRows, o *Outcome, receiver, principal [16]byte) {
	before := mb.load()
	first, last := mb.leases.heldBy(receiver, principal)
	for number := pageOf(max(first, mb.line.head)); number <= pageOf(last) && rows.err == nil; number++ {
		p := mb.line.states(rows, number)
		for next := 0; next < storage.PageSeqs; {
			piece := p.piece(uint8(next), storage.PageSeqs-1)
			next = int(piece.Last) + 1
			if piece.State != storage.SpanLeased {
				continue
			}
			l := &p.Leases[piece.Ref]
			if l.Receiver == receiver && (principal == [16]byte{} || l.Principal == principal) {
				mb.takeBack(rows, p, piece)
			}
		}
	}
	for _, m := range mb.asideUnder(rows, func(l *storage.PageLease) bool {
		return l.Receiver == receiver && (principal == [16]byte{} || l.Principal == principal)
	}) {
		mb.takeBack(rows, &m.page, *m.span())
	}
	mb.freed(rows, o, before)
}

// takeBack ends the lease of messages whose receiver has left.
func (mb *mailbox) takeBack(rows mailboxRows, p *page, piece storage.Span) {
	if piece, started := mb.returnUnstarted(rows, p, piece, false); started {
		mb.giveBack(rows, p, piece, mb.after(rows, piece, fate{}))
	}
}

// change goes through the numbers that a command names, page by page. It calls fn with each stretch of numbers that are
// in one page and in one state, and answers them with what fn returns. It answers with missing for numbers that have no
// message yet, or whose page was deleted because its messages were done with.
func (mb *mailbox) change(
	rows mailboxRows, o *Outcome, ranges []SeqRange, missing Code, fn func(p *page, piece storage.Span) Code,
) {
	before := mb.load()
	kept, next := mb.line.kept(), mb.line.next
	for _, r := range ranges {
		first, end := r.First, r.First+uint64(r.Count)
		if low := min(max(first, kept), end); low > first {
			mb.changeAsideIn(rows, o, seqSpan{first, low - 1}, fn, func(s seqSpan) {
				o.answer(missing, int(s.count()))
			})
			first = low
		}
		for first < min(end, next) && rows.err == nil {
			p := mb.line.states(rows, pageOf(first))
			p.makeRoom()
			for last := min(end-1, next-1, p.end()); first <= last; {
				piece := p.piece(p.offset(first), p.offset(last))
				s := seqSpan{first, p.seq(piece.Last)}
				if piece.State == storage.SpanDone {
					mb.changeAsideIn(rows, o, s, fn, func(s seqSpan) {
						piece.First, piece.Last = p.offset(s.first), p.offset(s.last)
						o.answer(fn(p, piece), int(s.count()))
					})
				} else {
					o.answer(fn(p, piece), int(s.count()))
				}
				first = s.last + 1
			}
			p.forgetAcked()
		}
		if first < end {
			o.answer(missing, int(end-first))
		}
	}
	mb.freed(rows, o, before)
}

// changeAsideIn goes through numbers that the line is done with. It calls fn with each message aside among them, and
// others with the numbers between those.
func (mb *mailbox) changeAsideIn(
	rows mailboxRows, o *Outcome, s seqSpan, fn func(p *page, piece storage.Span) Code, others func(seqSpan),
) {
	for _, m := range mb.asideBetween(rows, s.first, s.last) {
		m = mb.aside.current(m)
		if s.first < m.seq() {
			others(seqSpan{s.first, m.seq() - 1})
		}
		o.answer(fn(&m.page, *m.span()), 1)
		s.first = m.seq() + 1
	}
	if s.first <= s.last {
		others(s)
	}
}

// load is how many messages of a mailbox were ready, and how many were leased, before a command.
type load struct{ ready, leased uint64 }

func (mb *mailbox) load() load { return load{mb.ready(), mb.counts.leased} }

// freed ends a command that may have made messages ready, or made room to lease more of them.
func (mb *mailbox) freed(rows mailboxRows, o *Outcome, before load) {
	if rows.err != nil {
		return
	}
	mb.line.advance(rows)
	o.Ready, o.Held = mb.ready(), mb.counts.leased+mb.counts.delayed
	more := o.Ready > before.ready
	room := before.leased >= MaxInFlight && mb.counts.leased < MaxInFlight
	o.Wake = o.Ready > 0 && (more || room)
}

// giveBack ends the lease or delay of messages: they get the state of to, or expire if their not-after has passed.
func (mb *mailbox) giveBack(rows mailboxRows, p *page, piece, to storage.Span) {
	if piece.State == storage.SpanLeased {
		mb.noteReturned(rows, p, piece)
	}
	mb.byNotAfter(rows, p, piece, rows.past, func(part storage.Span, past bool) {
		if past {
			mb.expiredAs(rows, p, part, to)
		} else {
			mb.move(rows, p, part, to)
		}
	})
}

// byNotAfter divides a piece into parts. It calls fn with each part and what the condition is returns for the not-after
// of all messages in it.
func (mb *mailbox) byNotAfter(
	rows mailboxRows, p *page, piece storage.Span, is func(minutes uint32) bool, fn func(part storage.Span, is bool),
) {
	mb.byAddress(rows, p, piece, func(a *storage.Address) bool { return is(a.NotAfterMinutes) }, fn)
}

// byAddress is byNotAfter for any condition on the addresses of messages.
func (mb *mailbox) byAddress(
	rows mailboxRows, p *page, piece storage.Span, is func(*storage.Address) bool, fn func(part storage.Span, is bool),
) {
	mb.line.readAddresses(rows, p)
	for next := int(piece.First); next <= int(piece.Last) && rows.err == nil; {
		part := piece
		part.First = uint8(next)
		first := false
		addresses := p.addressesOf(p.seq(part.First), p.seq(piece.Last))
		for i := range addresses {
			at, now := uint8(next+i), is(&addresses[i])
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
