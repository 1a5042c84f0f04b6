package machine

import (
	"bytes"
	"math"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
)

// giving is the state of a lease command while a mailbox gives it messages.
type giving struct {
	picking // of the epochs whose keys the receiver holds
	outcome *Outcome
	lease   storage.PageLease

	left      uint64 // how many more messages it may get
	bytesLeft uint64
	full      bool // the next message is too large or must wait, or the command has reached its work limit
	given     int
	highest   uint64 // number of all that were given

	perKey uint16      // see [Lease.PerKey]
	queues []*keyQueue // whose first message was given, and whose next ones may follow it
	noKey  bool        // the first message of a strict mailbox is of another key epoch

	suspects leasedSuspects
}

// give leases the next messages to a receiver, by priority and then by number. If the attempt is a repeated one, the
// answer is the lease that it got before, with the messages that this lease still holds.
func (mb *mailbox) give(rows mailboxRows, o *Outcome, c *Lease, principal [16]byte) {
	g := giving{
		picking: picking{mailbox: mb, rows: rows, keys: epochRange{c.EpochLow, c.EpochHigh}},
		outcome: o, bytesLeft: c.MaxBytes, perKey: c.PerKey,
		lease: storage.PageLease{
			ID: c.Lease, Principal: principal, Receiver: c.Receiver, Attempt: c.Attempt,
			DeadlineMillis: rows.now + mb.leaseMillis(c.LeaseMillis), Workers: c.Workers, Blame: c.Blame,
		},
	}
	o.Lease = c.Lease
	before := g.repeated()
	switch {
	case before != nil:
		o.Lease, o.Deadline = before.id, mb.earliest(rows, before)
		mb.held(rows, before, g.deliver)
	case mb.leases.has(c.Lease):
		o.Code = CodeLeaseConflict
	case mb.settings.paused&PauseReceiving != 0:
	default:
		g.left = min(uint64(c.MaxMessages), MaxInFlight-min(MaxInFlight, mb.counts.leased))
		if mb.settings.strict || mb.counts.aside.Ready > 0 && mb.features.Order.Keys > 0 {
			g.pickOrdered()
		} else {
			g.pick()
		}
	}
	if o.Ready = mb.ready(); mb.settings.audited {
		rows.access.record(mb.row, c.Principal, audit.Receive)
	}
	if g.given == 0 && before == nil && o.Code == CodeOK {
		if o.Empty = mb.why(g.keys); g.noKey {
			o.Empty = EmptyNoKey
		}
	}
}

// repeated returns the lease that the same attempt got before, nil if there is none or it has run out. If there are
// several it returns the one with the lowest id, so that the answer does not depend on what was in memory.
func (g *giving) repeated() (first *lease) {
	for _, have := range g.mailbox.leases.ofAttempt(g.lease.Attempt) {
		if have.principal != g.lease.Principal || have.receiver != g.lease.Receiver {
			continue
		}
		if first != nil && bytes.Compare(have.id[:], first.id[:]) >= 0 {
			continue
		}
		if g.rows.clock.LeaseEnd(g.mailbox.earliest(g.rows, have)) > g.rows.now {
			first = have
		}
	}
	return first
}

// held calls fn with all spans of messages that a lease holds, in the order of their numbers.
func (mb *mailbox) held(rows mailboxRows, l *lease, fn func(p *page, s storage.Span)) {
	under := func(of *storage.PageLease) bool { return of.ID == l.id }
	mb.leasedIn(rows, l.first, l.last, mb.asideUnder(rows, under), under, fn)
}

// leasedIn calls fn with the given messages aside, and with all spans of messages in the line under leases that wanted
// accepts, in the order of their numbers. Those in the line are between first and last, and none is below the head.
func (mb *mailbox) leasedIn(
	rows mailboxRows, first, last uint64, aside []*asideMessage, wanted func(*storage.PageLease) bool,
	fn func(p *page, s storage.Span),
) {
	asideBefore := func(seq uint64) {
		for len(aside) > 0 && aside[0].seq() < seq {
			fn(&aside[0].page, *aside[0].span())
			aside = aside[1:]
		}
	}
	for number := pageOf(max(first, mb.line.head)); number <= pageOf(last) && first <= last; number++ {
		p := mb.line.states(rows, number)
		for _, s := range p.Spans {
			if s.State == storage.SpanLeased && wanted(&p.Leases[s.Ref]) {
				asideBefore(p.seq(s.First))
				fn(p, s)
			}
		}
	}
	asideBefore(math.MaxUint64)
}

// earliest returns the earliest deadline of the messages that a lease holds.
func (mb *mailbox) earliest(rows mailboxRows, l *lease) int64 {
	at := int64(math.MaxInt64)
	mb.held(rows, l, func(p *page, s storage.Span) { at = min(at, p.Leases[s.Ref].DeadlineMillis) })
	return at
}

// pick leases messages until the command has enough, or no more are ready.
func (g *giving) pick() {
	mb := g.mailbox
	if !g.pickNewest() {
		g.picking = mb.picking(g.rows, g.keys)
		if mb.hasPriorities() {
			g.pickByPriority()
		} else {
			g.pickOldest()
		}
		mb.dirty = mb.epochs.noFreshBelow(g.keys, g.fresh) || mb.dirty
	}
	if g.given > 0 && g.rows.level >= LevelAside {
		mb.leaveBehind(g.rows, g.highest)
	}
}

func (g *giving) pickOldest() {
	for g.left > 0 && !g.full && g.rows.err == nil {
		p, seqs := g.next(g.left)
		if p == nil {
			return
		}
		g.take(p, seqs)
	}
}

// farBehind is how many pages the head may be behind messages that are being leased: more than the 40 that all
// MaxInFlight messages need. Tests change it.
var farBehind = uint64(64)

// leaveBehind sets aside what is left of pages that are too far behind a number, so that the head moves on: otherwise a
// single message could keep the rows of all pages behind it. Each time, it goes through no more than 64 pages.
func (mb *mailbox) leaveBehind(rows mailboxRows, number uint64) {
	for left := MaxLeftBehind; left > 0 && pageOf(mb.line.head)+farBehind < pageOf(number) && rows.err == nil; {
		p := mb.line.states(rows, pageOf(mb.line.head))
		for at := mb.line.head; at <= p.end() && rows.err == nil; {
			piece := p.piece(p.offset(at), storage.PageSeqs-1)
			at = p.seq(piece.Last) + 1
			if piece.State == storage.SpanDone {
				continue
			}
			mb.parkPiece(rows, p, piece)
			left -= int(piece.Last-piece.First) + 1
		}
		left -= MaxLeftBehind / 64
		mb.line.advance(rows)
	}
}

// parkPiece takes messages out of the line, and leaves them in their state.
func (mb *mailbox) parkPiece(rows mailboxRows, p *page, piece storage.Span) {
	to := piece
	if to.State == spanFresh {
		to.State = storage.SpanReturned
	}
	mb.moveTo(rows, p, piece, to, true)
}

// take leases the messages of s, which are all in the page p and in one state, until the command has enough. Messages
// that have expired are removed instead, and suspects that have to wait for others are postponed.
func (g *giving) take(p *page, s seqSpan) {
	mb := g.mailbox
	p.makeRoom()
	if mb.line.readAddresses(g.rows, p); g.rows.err != nil {
		return
	}
	for s.first <= s.last && g.left > 0 && !g.full {
		piece, ok := g.admit(p.piece(p.offset(s.first), p.offset(s.last)))
		if !ok {
			g.postpone(p, piece)
			s.first++
			continue
		}
		part, expired := g.wanted(p, piece)
		if g.full {
			break
		}
		s.first = p.seq(part.Last) + 1
		if part.State == spanFresh {
			g.fresh = s.first
		}
		if expired {
			g.expire(p, part)
		} else {
			g.hold(p, part)
		}
	}
	mb.line.advance(g.rows)
}

// wanted returns the first part of a piece: either messages that have expired, or messages that have not expired and
// that the command may still get.
func (g *giving) wanted(p *page, piece storage.Span) (part storage.Span, expired bool) {
	part = piece
	count := uint64(0)
	for i, a := range p.addressesOf(p.seq(piece.First), p.seq(piece.Last)) {
		past := g.rows.past(a.NotAfterMinutes)
		if count == 0 {
			expired = past
		}
		size := uint64(a.Length)
		tooBig := !past && size > g.bytesLeft && g.given+int(count) > 0
		if past != expired || !expired && (count == g.left || tooBig) {
			g.full = g.full || tooBig && count == 0
			break
		}
		if !past {
			g.bytesLeft -= min(g.bytesLeft, size)
		}
		part.Last = piece.First + uint8(i)
		count++
	}
	return part, expired
}

// hold puts the messages of a part under the lease.
func (g *giving) hold(p *page, part storage.Span) {
	to := part
	to.State, to.Attempts = storage.SpanLeased, part.Attempts+1
	if !g.mailbox.leases.has(g.lease.ID) {
		to.Ref = p.addLease(g.lease) // the lease is new, so no page has it
	} else {
		to.Ref = p.lease(g.lease)
	}
	g.mailbox.move(g.rows, p, part, to)
	if p.aside != nil {
		g.noteFront(p.aside, part)
	}
	to.First, to.Last = part.First, part.Last
	if g.suspects.known {
		g.suspects.add(g.mailbox.stageOf(&part), part)
	}
	n := int(part.Last-part.First) + 1
	g.given += n
	g.highest = max(g.highest, p.seq(part.Last))
	g.outcome.Deadline = g.lease.DeadlineMillis
	g.left -= uint64(n)
	g.deliver(p, to)
}

// deliver lists the messages of a leased span in the outcome, and notes them for the command's access record.
func (g *giving) deliver(p *page, s storage.Span) {
	if g.mailbox.settings.audited {
		g.rows.access.note(seqSpan{p.seq(s.First), p.seq(s.Last)})
	}
	if !g.rows.wantOutcomes {
		return
	}
	if g.mailbox.line.readAddresses(g.rows, p); g.rows.err != nil {
		return
	}
	first := p.seq(s.First)
	addresses, key := p.addressesOf(first, p.seq(s.Last)), g.mailbox.tagOf(p)
	for i := range addresses {
		a := &addresses[i]
		g.outcome.Deliveries = append(g.outcome.Deliveries, Delivery{
			Seq: first + uint64(i), Index: a.Index, Term: a.Term, Offset: a.Offset, Length: a.Length,
			Digest: a.Digest, Shared: a.Shared, StoredMillis: a.StoredMillis, Epoch: a.Epoch,
			NotAfterMinutes: a.NotAfterMinutes, Attempts: s.Attempts, Failures: s.Failures,
			Crashes: s.Crashes, LastTry: s.Failures+1 >= g.mailbox.settings.failures, Key: key,
			Stage: g.mailbox.stageOf(&s), AfterGap: p.aside != nil && p.aside.afterGap,
		})
	}
}
