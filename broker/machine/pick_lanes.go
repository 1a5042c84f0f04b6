package machine

import "github.com/sealmq/sealmq/storage"

// Under the SQS rules and in a mailbox that takes turns, messages that keep coming back do not stay ahead of the
// others. A lease command that finds such a message first in the main lane moves it to a retry lane, so it does not
// matter how or when the message came back.
//
// Nothing starves. The retry lanes get one turn after retryEvery messages of the main lane, and every turn while that
// is empty. One of them is emptied while the other fills, so their messages take turns too. Each priority has its own
// lanes. Other leases ignore the lanes, and take the oldest message.

const (
	// mainLaneAttempts is the number of attempts after which a message without an ordering key leaves the main lane.
	// The first message of a key leaves it after one.
	mainLaneAttempts = 3
	retryEvery       = 10
	// maxSidelined limits the messages that one command moves. It leases further ones from the main lane.
	maxSidelined = 1024
)

// keepsComingBack reports whether ready messages belong into a retry lane. A release with a delay counts no attempt.
func keepsComingBack(p *page, span storage.Span) bool {
	m := p.parked
	return span.Attempts >= mainLaneAttempts || m != nil && (m.wait.HandedBack || m.rules.Ordered && span.Attempts > 0)
}

// hasReadyAgain reports whether a ready message has returned or is parked. Without one, the lanes affect no lease.
func (mb *mailbox) hasReadyAgain() bool { return mb.counts.returned+mb.counts.parked.Ready > 0 }

// retryLanes returns the retry lane of a priority that is being emptied, and the one that is filling.
func (mb *mailbox) retryLanes(priority storage.Priority) (emptying, filling storage.Lane) {
	if mb.features.Retries.Odd&(1<<priority) != 0 {
		return storage.LaneOdd, storage.LaneEven
	}
	return storage.LaneEven, storage.LaneOdd
}

// nextByLanes is [leasing.nextOf] with retry lanes.
func (op *leasing) nextByLanes(priority storage.Priority) candidate {
	main, retry := op.nextInMainLane(priority), op.nextRetry(priority)
	if retry == nil {
		return main
	}
	passed := op.mailbox.features.Retries.Passed[priority]
	if main.page == nil || passed >= retryEvery {
		seqs := seqSpan{retry.seq(), retry.seq()}
		return candidate{priority: priority, page: &retry.page, seqs: seqs, lane: retry.lane}
	}
	main.seqs.last = min(main.seqs.last, main.seqs.first+retryEvery-passed-1)
	main.passes = true
	return main
}

// nextInMainLane returns the first messages that stay in the main lane, and moves those before them to a retry lane.
func (op *leasing) nextInMainLane(priority storage.Priority) candidate {
	for op.rows.err == nil {
		c := op.candidateWith(priority, op.mailbox.nextInLane(op.rows, op.keys, priority, storage.LaneMain))
		if c.page == nil {
			break
		}
		span := c.page.spanAt(c.page.offset(c.seqs.first), c.page.offset(c.seqs.last))
		c.seqs.last = c.page.seq(span.Last)
		if !keepsComingBack(c.page, span) || op.sidelined >= maxSidelined {
			return c
		}
		op.mailbox.enterRetryLane(op.rows, &c, span)
		op.sidelined += int(c.seqs.count())
	}
	return candidate{}
}

// nextRetry returns the next ready message in the retry lanes of a priority, or nil. The lane being emptied goes first.
func (op *leasing) nextRetry(priority storage.Priority) *parkedMessage {
	mb := op.mailbox
	if mb.features.Retries.Messages == 0 {
		return nil
	}
	emptying, filling := mb.retryLanes(priority)
	if m := mb.nextInLane(op.rows, op.keys, priority, emptying); m != nil {
		return m
	}
	return mb.nextInLane(op.rows, op.keys, priority, filling)
}

// enterRetryLane parks the messages of a candidate, which all have the state span, in the lane that is filling.
func (mb *mailbox) enterRetryLane(rows mailboxRows, c *candidate, span storage.Span) {
	if c.page.parked == nil {
		mb.parkSpan(rows, c.page, span)
		mb.queue.advanceHead(rows)
	}
	_, filling := mb.retryLanes(c.priority)
	for _, m := range mb.parkedBetween(rows, c.seqs.first, c.seqs.last) {
		m.lane = filling
		mb.parked.markChanged(rows, m)
		mb.features.Retries.Messages++
	}
	mb.dirty = true
}

// leaveRetryLane moves a message from its retry lane back to the main lane, and resets the lanes if it was their last.
func (mb *mailbox) leaveRetryLane(m *parkedMessage) {
	m.lane = storage.LaneMain
	mb.features.Retries.Messages--
	if mb.features.Retries.Messages == 0 {
		mb.features.Retries = storage.RetryLanes{}
	}
}

// countLaneTurn records that n messages of a candidate were leased.
func (mb *mailbox) countLaneTurn(c *candidate, n int) {
	switch retries := &mb.features.Retries; {
	case retries.Messages == 0:
	case c.passes:
		retries.Passed[c.priority] += uint64(n)
	case c.lane != storage.LaneMain:
		retries.Passed[c.priority] = 0
		if _, filling := mb.retryLanes(c.priority); c.lane == filling {
			retries.Odd ^= 1 << c.priority
		}
	}
}
