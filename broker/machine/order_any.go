package machine

import "github.com/sealmq/sealmq/storage"

// Under the SQS rules, a lease takes as many messages of one ordering key as it can, and settles them in any order.
// Each counts as attempted, and stays leased when an earlier one returns. The first message of the key is then ready at
// once. Order holds as it does at Amazon: every lease begins with the oldest message of its key, and skips none.

func (m *parkedMessage) isLeasedInAnyOrder() bool {
	s := m.span()
	return s.State == storage.SpanLeased && m.Leases[s.Ref].AnyOrder
}

// isKeyLocked reports whether a lease keeps the first message of a key from becoming ready. No lease can begin ahead of
// one that locks the key, so the lowest leased message decides.
func (mb *mailbox) isKeyLocked(rows mailboxRows, q *keyQueue) bool {
	if len(q.leased) == 0 {
		return false
	}
	m := mb.getOrdered(rows, q.leased[0])
	return m == nil || !m.isLeasedInAnyOrder()
}

// leadsItsKeys reports whether a lease has the first messages of each of its keys, without a gap. Otherwise a
// repetition would deliver messages ahead of one that has returned.
func (mb *mailbox) leadsItsKeys(rows mailboxRows, l *lease) bool {
	leads, seen := true, map[[8]byte]int{}
	mb.eachSpanOfLease(rows, l, func(p *page, _ storage.Span) {
		m := p.parked
		if !leads || m == nil || !m.rules.Ordered || !m.isLeasedInAnyOrder() {
			return
		}
		leads = mb.keyQueueFor(rows, m).seqAt(rows, &mb.parked, seen[m.rules.Key]) == m.seq()
		seen[m.rules.Key]++
	})
	return leads
}

// pickFollowers leases the messages behind one that the command has just leased. first is nil unless that is parked. A
// suspect stays the only message of its key.
func (op *leasing) pickFollowers(first *parkedMessage) {
	mb := op.mailbox
	if !op.lease.AnyOrder || first == nil || !first.rules.Ordered || mb.stageOf(first.span()) != StageNone {
		return
	}
	q, highest := mb.keyQueueFor(op.rows, first), op.highest
	for i := 1; i < int(op.perKey) && uint64(i) < q.count && op.left > 0 && !op.full; i++ {
		m := mb.getOrdered(op.rows, q.seqAt(op.rows, &mb.parked, i))
		if m == nil || !op.mayFollow(m) {
			break
		}
		op.leaseRange(&m.page, seqSpan{m.seq(), m.seq()})
	}
	op.highest = highest // Messages that overtake a backlog are no reason to park the backlog.
}

// mayFollow reports whether a message that waits behind another of its key may join the lease: it is no suspect, the
// receiver has the key of its epoch, and its time is not over.
func (op *leasing) mayFollow(m *parkedMessage) bool {
	s, a := m.span(), &m.address[0]
	return s.State == storage.SpanBehind && op.mailbox.stageOf(s) == StageNone && op.keys.has(a.Epoch) &&
		!op.rows.hasExpired(a.NotAfterMinutes) && !op.isPastRetention(&m.page, *s, a)
}
