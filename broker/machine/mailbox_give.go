package machine

import (
	"bytes"
	"math"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
)

// leasing is the state of one lease command while it selects messages.
type leasing struct {
	picking // of the epochs whose keys the receiver holds
	outcome *Outcome
	lease   storage.PageLease

	left      uint64 // how many more messages it may get
	bytesLeft uint64
	full      bool // the next message is too large or must wait, or the command has reached its work limit
	leased    int
	highest   uint64 // the highest sequence number leased so far

	perKey uint16      // see [Lease.PerKey]
	queues []*keyQueue // whose first message was leased, and whose next ones may follow it
	noKey  bool        // the first message of a strict mailbox is of another key epoch

	suspects leasedSuspects
}

// leaseMessages leases the next messages to a receiver, by priority and then by number. If the attempt is a repeated
// one, the answer is the lease that it got before, with the messages that this lease still holds.
func (mb *mailbox) leaseMessages(rows mailboxRows, o *Outcome, c *Lease, principal [16]byte) {
	op := leasing{
		picking: picking{mailbox: mb, rows: rows, keys: epochRange{c.EpochLow, c.EpochHigh}},
		outcome: o, bytesLeft: c.MaxBytes, perKey: c.PerKey,
		lease: storage.PageLease{
			ID: c.Lease, Principal: principal, Receiver: c.Receiver, Attempt: c.Attempt,
			DeadlineMillis: rows.now + mb.leaseMillis(c.LeaseMillis), Workers: c.Workers, Blame: c.Blame,
		},
	}
	o.Lease = c.Lease
	before := op.findRepeated()
	switch {
	case before != nil:
		o.Lease = before.id
		o.Deadline = mb.earliestDeadline(rows, before)
		mb.eachSpanOfLease(rows, before, op.addDeliveries)
	case mb.leases.has(c.Lease):
		o.Code = CodeLeaseConflict
	case mb.settings.paused&PauseReceiving != 0:
	default:
		op.left = min(uint64(c.MaxMessages), MaxInFlight-min(MaxInFlight, mb.counts.leased))
		if mb.settings.strict || mb.counts.parked.Ready > 0 && mb.features.Order.Keys > 0 {
			op.pickOrdered()
		} else {
			op.pickMessages()
		}
	}
	o.Ready = mb.countReady()
	if mb.settings.audited {
		rows.access.recordNoted(mb.row, c.Principal, audit.Receive)
	}
	if op.leased == 0 && before == nil && o.Code == CodeOK {
		o.Empty = mb.explainEmpty(op.keys)
		if op.noKey {
			o.Empty = EmptyNoKey
		}
	}
}

// findRepeated returns the lease that the same attempt got before, or nil if there is none or it has expired. If there
// are several it returns the one with the lowest id, so that the answer does not depend on what was in memory.
func (op *leasing) findRepeated() (first *lease) {
	for _, have := range op.mailbox.leases.ofAttempt(op.lease.Attempt) {
		if have.principal != op.lease.Principal || have.receiver != op.lease.Receiver {
			continue
		}
		if first != nil && bytes.Compare(have.id[:], first.id[:]) >= 0 {
			continue
		}
		if op.rows.clock.LeaseEnd(op.mailbox.earliestDeadline(op.rows, have)) > op.rows.now {
			first = have
		}
	}
	return first
}

// eachSpanOfLease calls fn with all spans of messages that a lease holds, in the order of their numbers.
func (mb *mailbox) eachSpanOfLease(rows mailboxRows, l *lease, fn func(p *page, s storage.Span)) {
	under := func(of *storage.PageLease) bool { return of.ID == l.id }
	mb.eachLeasedSpan(rows, l.first, l.last, mb.parkedUnderLeases(rows, under), under, fn)
}

// eachLeasedSpan calls fn, in sequence order, with the given parked messages and with the queued spans whose leases
// satisfy wanted. It searches the pages that cover [first, last].
func (mb *mailbox) eachLeasedSpan(
	rows mailboxRows, first, last uint64, parked []*parkedMessage, wanted func(*storage.PageLease) bool,
	fn func(p *page, s storage.Span),
) {
	parkedBefore := func(seq uint64) {
		for len(parked) > 0 && parked[0].seq() < seq {
			fn(&parked[0].page, *parked[0].span())
			parked = parked[1:]
		}
	}
	for number := pageOf(max(first, mb.queue.head)); number <= pageOf(last) && first <= last; number++ {
		p := mb.queue.loadPage(rows, number)
		for _, s := range p.Spans {
			if s.State == storage.SpanLeased && wanted(&p.Leases[s.Ref]) {
				parkedBefore(p.seq(s.First))
				fn(p, s)
			}
		}
	}
	parkedBefore(math.MaxUint64)
}

// earliestDeadline returns the earliest deadline of the messages that a lease holds.
func (mb *mailbox) earliestDeadline(rows mailboxRows, l *lease) int64 {
	at := int64(math.MaxInt64)
	mb.eachSpanOfLease(rows, l, func(p *page, s storage.Span) { at = min(at, p.Leases[s.Ref].DeadlineMillis) })
	return at
}

// pickMessages leases messages until the command has enough, or no more are ready.
func (op *leasing) pickMessages() {
	mb := op.mailbox
	if !op.pickNewest() {
		op.picking = mb.startPicking(op.rows, op.keys)
		if mb.hasPriorities() {
			op.pickByPriority()
		} else {
			op.pickOldest()
		}
		if mb.epochs.advanceFresh(op.keys, op.fresh) {
			mb.dirty = true
		}
	}
	if op.leased > 0 && op.rows.level >= LevelParked {
		mb.parkStragglers(op.rows, op.highest)
	}
}

func (op *leasing) pickOldest() {
	for op.left > 0 && !op.full && op.rows.err == nil {
		p, seqs := op.nextReady(op.left)
		if p == nil {
			return
		}
		op.leaseRange(p, seqs)
	}
}

// farBehind is the number of pages by which the head may lag behind newly leased messages. It exceeds the 40 pages that
// MaxInFlight messages need. Tests change it.
var farBehind = uint64(64)

// parkStragglers parks the messages that are more than farBehind pages before a sequence number, so that the head can
// advance. One message could otherwise keep all later pages stored. A call handles at most 64 pages.
func (mb *mailbox) parkStragglers(rows mailboxRows, number uint64) {
	for left := MaxLeftBehind; left > 0 && pageOf(mb.queue.head)+farBehind < pageOf(number) && rows.err == nil; {
		p := mb.queue.loadPage(rows, pageOf(mb.queue.head))
		for at := mb.queue.head; at <= p.end() && rows.err == nil; {
			span := p.spanAt(p.offset(at), storage.PageSeqs-1)
			at = p.seq(span.Last) + 1
			if span.State == storage.SpanDone {
				continue
			}
			mb.parkSpan(rows, p, span)
			left -= int(span.Last-span.First) + 1
		}
		left -= MaxLeftBehind / 64
		mb.queue.advanceHead(rows)
	}
}

// parkSpan takes messages out of the queue, and leaves them in their state.
func (mb *mailbox) parkSpan(rows mailboxRows, p *page, span storage.Span) {
	to := span
	if to.State == spanFresh {
		to.State = storage.SpanReturned
	}
	mb.moveOrParkSpan(rows, p, span, to, true)
}

// leaseRange leases the messages of s, which are all in the page p and in one state, until the command has enough.
// Messages that have expired are removed instead, and suspects that have to wait for others are postponed.
func (op *leasing) leaseRange(p *page, s seqSpan) {
	mb := op.mailbox
	p.makeRoom()
	mb.queue.readAddresses(op.rows, p)
	if op.rows.err != nil {
		return
	}
	for s.first <= s.last && op.left > 0 && !op.full {
		span, ok := op.admitSuspects(p.spanAt(p.offset(s.first), p.offset(s.last)))
		if !ok {
			op.postponeSuspect(p, span)
			s.first++
			continue
		}
		part, expired := op.selectPrefix(p, span)
		if op.full {
			break
		}
		s.first = p.seq(part.Last) + 1
		if part.State == spanFresh {
			op.fresh = s.first
		}
		if expired {
			op.expireSpan(p, part)
		} else {
			op.leaseSpan(p, part)
		}
	}
	mb.queue.advanceHead(op.rows)
}

// selectPrefix returns the longest prefix of a span that either has expired, or has not expired and fits the command's
// limits. It deducts the size of the latter from bytesLeft.
func (op *leasing) selectPrefix(p *page, span storage.Span) (part storage.Span, expired bool) {
	part = span
	count := uint64(0)
	for i, a := range p.addressesOf(p.seq(span.First), p.seq(span.Last)) {
		past := op.rows.hasExpired(a.NotAfterMinutes)
		if count == 0 {
			expired = past
		}
		size := uint64(a.Length)
		tooBig := !past && size > op.bytesLeft && op.leased+int(count) > 0
		if past != expired || !expired && (count == op.left || tooBig) {
			op.full = op.full || tooBig && count == 0
			break
		}
		if !past {
			op.bytesLeft -= min(op.bytesLeft, size)
		}
		part.Last = span.First + uint8(i)
		count++
	}
	return part, expired
}

// leaseSpan puts the messages of a part under the lease.
func (op *leasing) leaseSpan(p *page, part storage.Span) {
	to := part
	to.State = storage.SpanLeased
	to.Attempts = part.Attempts + 1
	if !op.mailbox.leases.has(op.lease.ID) {
		to.Ref = p.addLease(op.lease) // the lease is new, so no page has it
	} else {
		to.Ref = p.leaseRef(op.lease)
	}
	op.mailbox.moveSpan(op.rows, p, part, to)
	if p.parked != nil {
		op.noteFront(p.parked, part)
	}
	to.First = part.First
	to.Last = part.Last
	if op.suspects.known {
		op.suspects.add(op.mailbox.stageOf(&part), part)
	}
	n := int(part.Last-part.First) + 1
	op.leased += n
	op.highest = max(op.highest, p.seq(part.Last))
	op.outcome.Deadline = op.lease.DeadlineMillis
	op.left -= uint64(n)
	op.addDeliveries(p, to)
}

// addDeliveries lists the messages of a leased span in the outcome, and notes them for the command's access record.
func (op *leasing) addDeliveries(p *page, s storage.Span) {
	if op.mailbox.settings.audited {
		op.rows.access.noteMessages(seqSpan{p.seq(s.First), p.seq(s.Last)})
	}
	if !op.rows.wantOutcomes {
		return
	}
	op.mailbox.queue.readAddresses(op.rows, p)
	if op.rows.err != nil {
		return
	}
	first := p.seq(s.First)
	addresses := p.addressesOf(first, p.seq(s.Last))
	key := op.mailbox.tagOf(p)
	for i := range addresses {
		a := &addresses[i]
		op.outcome.Deliveries = append(op.outcome.Deliveries, Delivery{
			Seq: first + uint64(i), Index: a.Index, Term: a.Term, Offset: a.Offset, Length: a.Length,
			Digest: a.Digest, Shared: a.Shared, StoredMillis: a.StoredMillis, Epoch: a.Epoch,
			NotAfterMinutes: a.NotAfterMinutes, Attempts: s.Attempts, Failures: s.Failures,
			Crashes: s.Crashes, LastTry: s.Failures+1 >= op.mailbox.settings.failures, Key: key,
			Stage: op.mailbox.stageOf(&s), AfterGap: p.parked != nil && p.parked.afterGap,
		})
	}
}
