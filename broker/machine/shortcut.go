package machine

import (
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// When messages are spread over many mailboxes, nearly each has a lease and an ack of its own, and nearly all of these
// are alike: they concern the newest messages of a mailbox with one key epoch. The shortcuts do for that case what
// picking, changeRanges and moveSpan would do, without their searches.
//
// Whether a shortcut applies depends on what is in memory, which differs between replicas. So it must leave exactly the
// rows and the outcome that the long way leaves. TestShortcuts compares the two.

// shortcutPage returns the queue's last page if the mailbox has one key epoch, and the states and addresses from a
// sequence number on are in memory. Otherwise it returns nil.
func (mb *mailbox) shortcutPage(rows mailboxRows, from uint64) *page {
	pages := mb.queue.pages
	if len(pages) == 0 || len(mb.epochs.list) != 1 || rows.longWay {
		return nil
	}
	p := pages[len(pages)-1]
	if p.number != pageOf(mb.queue.next) || !p.statesRead || !p.addressesRead || from < max(p.known, p.first()) {
		return nil
	}
	return p
}

// pickNewest is pickMessages for a mailbox in which only the newest messages are ready, and none of them was leased
// before. It changes nothing and returns false if that is not so, or if one of them has expired or is too large.
func (op *leasing) pickNewest() bool {
	mb := op.mailbox
	if len(mb.epochs.list) == 0 || mb.hasReadyAgain() || mb.passed != (passedOver{}) {
		return false
	}
	e := &mb.epochs.list[0]
	first, n := mb.queue.next-e.Ready, min(e.Ready, op.left)
	p := mb.shortcutPage(op.rows, first)
	if p == nil || n == 0 || !op.keys.has(e.Epoch) || max(e.Fresh, mb.queue.head) > first {
		return false
	}
	if spans := len(p.Spans); spans > 0 && p.seq(p.Spans[spans-1].Last) >= first {
		return false
	}
	last, size := first+n-1, uint64(0)
	addresses := p.addressesOf(first, last)
	for i := range addresses {
		size += uint64(addresses[i].Length)
		if op.rows.hasExpired(addresses[i].NotAfterMinutes) ||
			op.sqs && op.isPastRetention(p, storage.Span{}, &addresses[i]) {
			return false
		}
	}
	if size > op.bytesLeft && n > 1 || mb.mustSpill(op.rows, n) {
		return false
	}
	p.makeRoom()
	p.Leases = append(p.Leases, op.lease)
	p.Spans = append(p.Spans, storage.Span{
		First: p.offset(first), Last: p.offset(last), State: storage.SpanLeased, Ref: uint16(len(p.Leases) - 1),
		Attempts: 1, FirstReceived: op.receivedAt,
	})
	p.dirty = true
	mb.dirty = true
	e.Ready -= n
	e.Fresh = last + 1
	mb.counts.leased += n
	mb.leased.add(size)
	mb.leases.addMessages(&op.lease, seqSpan{first, last}, false)
	op.rows.countChanges(int(n), 0)
	op.leased = int(n)
	op.highest = last
	op.outcome.Deadline = op.lease.DeadlineMillis
	if op.rows.wantOutcomes || mb.settings.audited {
		op.addDeliveries(p, p.Spans[len(p.Spans)-1])
	}
	if mb.queue.head < first {
		mb.queue.advanceHead(op.rows)
	}
	return true
}

// ackNewest is settleMessages for an ack of exactly one span in the page that is being filled, under a lease that has
// acked nothing there yet. It changes nothing and returns false for any other.
func (mb *mailbox) ackNewest(rows mailboxRows, o *Outcome, by *holder, r SeqRange) bool {
	p := mb.shortcutPage(rows, r.First)
	n := uint64(r.Count)
	if p == nil || r.First+n > mb.queue.next || mb.counts.shared > 0 || mb.settings.keepMinutes > 0 ||
		mb.features.Order.StrictRun != 0 {
		return false
	}
	last := r.First + n - 1
	i := p.spanFrom(p.offset(r.First))
	if i == len(p.Spans) {
		return false
	}
	s := &p.Spans[i]
	if p.seq(s.First) != r.First || p.seq(s.Last) != last || !by.holdsSpan(p, *s) ||
		slices.Contains(p.Acked, by.lease) {
		return false
	}
	if mb.settings.strict && stallsKey(*s, nil) {
		return false
	}
	before := mb.measureOccupancy()
	size := uint64(0)
	addresses := p.addressesOf(r.First, last)
	for i := range addresses {
		size += uint64(addresses[i].Length)
	}
	o.Receiver = p.Leases[s.Ref].Receiver
	*s = storage.Span{First: s.First, Last: s.Last, State: storage.SpanDone, Ref: uint16(len(p.Acked))}
	p.Acked = append(p.Acked, by.lease)
	p.dirty = true
	mb.dirty = true
	mb.countAcked(rows, s)
	mb.counts.leased -= n
	mb.counts.bytes -= size
	mb.leased.add(-size)
	mb.leases.removeMessages(by.lease, n)
	rows.countChanges(int(n), -int64(size))
	rows.pending.cleared += 2 // the lease and the ack, so that a message that comes and goes counts once
	e := &mb.epochs.list[0]
	e.Waiting -= n
	if e.Waiting == 0 {
		mb.epochs.drop(e.Epoch)
	}
	o.addCodes(CodeOK, int(n))
	p.forgetAcked()
	mb.finishChange(rows, o, before)
	return true
}
