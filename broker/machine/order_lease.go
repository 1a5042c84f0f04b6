package machine

import "github.com/sealmq/sealmq/storage"

// orderedRounds limits how often a lease command looks for messages again after it has removed expired ones.
const orderedRounds = 4

// pickOrdered is pickMessages for a mailbox that is strict or has ordering keys. A message that was attempted before is
// the only one of its key in a lease: it is likely to fail again, and a crash of its receiver must be traced to it.
// The SQS rules differ: see order_any.go.
func (op *leasing) pickOrdered() {
	mb := op.mailbox
	order := mb.touchOrder(op.rows)
	for range orderedRounds {
		before := op.rows.pending.messages - op.leased
		if !mb.settings.strict {
			op.pickMessages()
		} else if !mb.strictlyBlocked() {
			op.pickStrict(min(op.left, uint64(max(op.perKey, 1))))
		}
		expired := op.rows.pending.messages-op.leased != before
		order.freed = order.freed || expired
		mb.resumeOrder(op.rows)
		if !expired || op.left == 0 || op.full {
			break
		}
	}
	if mb.settings.strict {
		op.reportMarks()
	} else if mb.counts.parked.Behind > 0 {
		op.pickBehind()
	}
	order.ahead.noteLease(op.highest, op.leased)
}

// expireSpan removes or dead-letters expired messages that the lease command has found. It ends the command if one of
// them then holds up a strict mailbox as a dead letter.
func (op *leasing) expireSpan(p *page, span storage.Span) {
	mb, dead := op.mailbox, op.mailbox.counts.dead
	mb.expireSpan(op.rows, p, span)
	if mb.counts.dead > dead && mb.settings.strict && !mb.settings.passDead && op.rows.level >= levelOrderGaps {
		op.full = true
	}
}

// wasAttempted reports whether a receiver may have started the messages of a span.
func wasAttempted(s *storage.Span) bool { return s.Attempts > 0 || s.Crashes > 0 }

// noteFront records the key of a newly leased message if later messages of that key may join the lease. was is the
// message's previous state.
func (op *leasing) noteFront(m *parkedMessage, was storage.Span) {
	if op.perKey > 1 && !op.sqs && m.rules.Ordered && was.State == storage.SpanReturned && !wasAttempted(&was) {
		if q := op.mailbox.keyQueueFor(op.rows, m); q.count > 1 && len(q.leased) == 1 {
			op.queues = append(op.queues, q)
		}
	}
}

// pickBehind gives the remaining credit to the messages behind those that the command has leased, one of each key in
// turn. A long queue therefore never takes credit that another key could use.
func (op *leasing) pickBehind() {
	mb, queues := op.mailbox, op.queues
	for len(queues) > 0 && op.left > 0 && !op.full && op.rows.err == nil {
		more := queues[:0]
		for _, q := range queues {
			n := len(q.leased)
			if op.left == 0 || op.full || n == int(op.perKey) || uint64(n) == q.count {
				continue
			}
			m := mb.getOrdered(op.rows, q.seqAt(op.rows, &mb.parked, n))
			if m == nil {
				return
			}
			s := m.span()
			a := &m.address[0]
			if s.State != storage.SpanBehind || wasAttempted(s) || !op.keys.has(a.Epoch) ||
				op.rows.hasExpired(a.NotAfterMinutes) {
				continue
			}
			op.leaseRange(&m.page, seqSpan{m.seq(), m.seq()})
			more = append(more, q)
		}
		queues = more
	}
}

// pickStrict leases up to limit messages from the start of a strict mailbox.
func (op *leasing) pickStrict(limit uint64) {
	mb, left := op.mailbox, op.left
	if limit == 0 {
		return
	}
	op.picking = mb.startPicking(op.rows, op.keys)
	op.left = limit
	mb.walkStrictOrder(op.rows, int(limit), func(p *page, span storage.Span) bool {
		attempted := wasAttempted(&span)
		if span.State == storage.SpanDelayed || span.State == storage.SpanDead || attempted && op.leased > 0 {
			return false
		}
		if attempted {
			span.Last = span.First
		}
		mb.queue.readAddresses(op.rows, p)
		if op.rows.err != nil {
			return false
		}
		all := seqSpan{p.seq(span.First), p.seq(span.Last)}
		openable, ok := p.firstOf(op.keys, all)
		if !ok || openable.first != all.first {
			op.noKey = true
			return false
		}
		op.leaseRange(p, openable)
		return openable == all && !attempted && op.left > 0 && !op.full
	})
	if mb.epochs.advanceFresh(op.keys, op.fresh) {
		mb.dirty = true
	}
	op.left = left - uint64(op.leased)
	if op.leased > 1 {
		mb.features.Order.StrictRun = 1
	}
}

// tagOf returns the tag of the ordering key of a page's messages, for [Delivery.Key]. All messages of a strict mailbox
// have storage.StrictTag, and other queued messages have 0.
func (mb *mailbox) tagOf(p *page) storage.KeyTag {
	switch {
	case mb.settings.strict:
		return storage.StrictTag
	case p.parked != nil:
		return p.parked.rules.Tag()
	}
	return 0
}
