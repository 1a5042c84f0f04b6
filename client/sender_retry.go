package client

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// handleReply handles the results of a batch.
func (s *Sender) handleReply(c *transport.Conn, b *batch, reply *wire.SendReply) {
	s.c.transport.NoteMinute(reply.TimeMinutes)
	if len(reply.Options) > 0 && reply.Strict() {
		s.learnStrict(b.mailbox)
	}
	s.applyResults(c, b, func(use func(i int, r wire.SendResult, e *Error)) {
		for i, r := range reply.Results() {
			var e *Error
			if r.Code != wire.CodeOK {
				e = itemError(r.Code, reply.RetryAfterMillis)
				if r.Code == wire.CodeFull && reply.Uploads() {
					e.Detail, e.Hint = "unfinished uploads use space in the mailbox", uploadsHint(s.box.name)
				}
			}
			if r.Duplicate && i < len(b.carried) {
				b.carried[i].learnOriginal(reply)
			}
			use(i, r, e)
		}
	})
}

// handleBatchError gives each message of a batch that failed as a whole the same error, so that it is retried or fails.
func (s *Sender) handleBatchError(c *transport.Conn, b *batch, e *Error) {
	if errs.Failure(e) != nil {
		s.c.transport.NoteMinute(errs.Failure(e).TimeMinutes)
	}
	s.applyResults(c, b, func(use func(i int, r wire.SendResult, e *Error)) {
		for i := range b.carried {
			use(i, wire.SendResult{}, e)
		}
	})
}

// applyResults ends or retries each message of a batch that was in flight, and then sends on. results calls its
// argument with the result of each message.
func (s *Sender) applyResults(c *transport.Conn, b *batch, results func(func(int, wire.SendResult, *Error))) {
	s.mu.Lock()
	again, took := false, 0
	results(func(i int, r wire.SendResult, e *Error) {
		if i >= len(b.carried) {
			return
		}
		took++
		p := b.carried[i]
		if e == nil || p.acceptFirstOutput(r.Code) {
			s.succeedLocked(p, r)
		} else if s.failAttemptLocked(p, e) {
			again = true
		}
	})
	for _, p := range b.carried[took:] {
		again = s.failAttemptLocked(p, wrongResults()) || again
	}
	b.inFlight, b.carried = false, nil
	s.inFlight--
	s.cleanUpBatchLocked(b)
	if again {
		s.haltLocked(c)
	} else if !s.halted && s.allowed < s.window {
		s.allowed, s.attempts = s.window, pace.Backoff{}
	}
	s.unlockAndSend()
}

// succeedLocked ends a message that a node has stored, and notes that the cluster has its session's header.
func (s *Sender) succeedLocked(p *Pending, r wire.SendResult) {
	if s.known != p.session {
		p.session.stored.Store(true)
		s.known = p.session
	}
	s.held = nil
	if s.carriesCopies {
		s.refusedBytes.Store(0)
	}
	if !p.ended {
		s.endMessageLocked(p, p.noteStored(s.box, r.Seq, r.Duplicate))
	}
}

// endMessageLocked gives a message its result, unless it already has one.
func (s *Sender) endMessageLocked(p *Pending, err error) {
	if p.ended {
		return
	}
	b := p.batch
	p.ended, p.err = true, err
	if err != nil {
		s.noteFailureLocked(p)
	}
	s.free(p.bytes)
	b.left--
	if b.left == 0 {
		b.finish()
		s.countOpenBatches(-1)
	}
	if p.then != nil {
		s.pendingThens.add(p)
	}
	if p.extra != nil && p.extra.order.listed {
		s.endOrderedLocked(p)
	}
}

// failAttemptLocked handles a failed attempt. It returns true if the message is to be sent again.
func (s *Sender) failAttemptLocked(p *Pending, e *Error) (again bool) {
	if p.ended {
		return false
	}
	if !p.unknown {
		p.since = p.batch.sentAt // the earliest time at which this attempt may have stored the message
	}
	d := p.classifyFailure(e, s.box, p.session)
	d.repair.apply(s.box, p.session)
	p.session.offerHeaderAgain()
	if d.repair == repairSessionHeader {
		s.known = nil
	}
	s.why.reseal = s.why.reseal || d.repair >= repairNewSession
	switch {
	case p.extra != nil && p.extra.order.doomed != nil:
		s.endMessageLocked(p, predecessorFailed(errs.As(p.extra.order.doomed).Code, p.unknown))
		return false
	case e.Code == CodePredecessorFailed: // the predecessor's error decides how long to wait, and is the one to report
		if s.why.err == nil {
			s.why.addError(e, true)
		}
		return true
	case p.copyOf != nil && p.copyOf.isEarly && !p.unknown: // The fresh listing decides about another attempt.
		s.endMessageLocked(p, d.err)
		return false
	case d.retry == retryNever:
		s.noteDelayCauseLocked(e) // d.err may be specific to this message
		s.endMessageLocked(p, d.err)
		return false
	}
	p.last, s.held = d.err, d.err
	if s.carriesCopies && e.Code == CodeFull {
		s.noteFullLocked(p)
	}
	if p.unknown {
		s.armTimerLocked(p.since.Add(resendFor))
	}
	s.why.addError(d.err, d.retry == retryNow)
	return true
}

// noteDelayCauseLocked remembers a retryable error as the reason why later messages wait. A permanent error clears that
// reason, because it ends its messages.
func (s *Sender) noteDelayCauseLocked(e *Error) {
	s.held = e
	if !e.Retryable {
		s.held = nil
	}
}

// cleanUpBatchLocked frees the memory of the messages in a batch that have their result, and forgets the batch once all
// of them have. It does nothing while the batch is under way.
func (s *Sender) cleanUpBatchLocked(b *batch) {
	if b.inFlight || b.resealing {
		return
	}
	for _, p := range b.items {
		if p.ended && p.buf != nil {
			p.buf.recycle()
			p.buf, p.body, p.sealed = nil, nil, nil
		}
	}
	if i := slices.Index(s.batches, b); b.left == 0 && i >= 0 {
		s.batches = slices.Delete(s.batches, i, i+1)
		if len(s.batches) == 0 {
			s.few = [len(s.few)]*batch{} // may still refer to batches from before s.batches outgrew it
			s.batches = s.few[:0]
		}
	}
}

// thenList is a list of messages whose Then functions must still be called, in the order in which their results came.
type thenList struct{ first, last *Pending }

// add appends a finished send to the list of those whose callbacks are due.
func (r *thenList) add(p *Pending) {
	if r.first == nil {
		r.first = p
	} else {
		r.last.told = p
	}
	r.last = p
}

// take returns the list and leaves an empty one behind.
func (r *thenList) take() thenList {
	taken := *r
	*r = thenList{}
	return taken
}

// callAll calls the Then function of each message. The caller must hold no lock.
func (r thenList) callAll() {
	for p := r.first; p != nil; {
		next := p.told
		p.told = nil
		p.callThen()
		p = next
	}
}

// trouble describes what must be repaired before anything is sent again.
type trouble struct {
	reseal  bool // the messages have to be sealed again: another session, or another time
	hinted  bool // it helps to try again at once
	err     *Error
	from    *transport.Conn // where err came from
	waiting time.Duration
}

// addError adds an error, which decides how long to wait.
func (t *trouble) addError(e *Error, mended bool) {
	if t.err == nil || !mended {
		t.err = e
	}
	t.waiting = max(t.waiting, e.RetryAfter)
	if mended || errs.Failure(e) != nil && errs.Failure(e).Leader.Node != "" {
		t.hinted = true
	}
}

// haltLocked stops new batches from leaving until those under way have their answers and the trouble is repaired.
func (s *Sender) haltLocked(c *transport.Conn) {
	s.halted, s.allowed = true, 1
	if s.conn == c {
		s.conn = nil
	}
	s.why.from = c
}

// handleDropped is called when a connection ends before the sender had its turn on it.
func (s *Sender) handleDropped(c *transport.Conn, err error) {
	s.mu.Lock()
	defer s.unlockAndSend()
	if s.queuedOn == c {
		s.queuedOn = nil
	}
	if s.conn != c {
		return
	}
	s.why.addError(errs.Unreachable(err, "the connection to node %s was closed", c.Node), false)
	s.haltLocked(c)
}

// repair connects to the leader of the mailbox's group, and seals the messages again if they need that. It tries until
// sending can resume or no message is left. No batch is in flight meanwhile.
func (s *Sender) repair() {
	for {
		why, wait, ok := s.planRepair()
		if !ok {
			return
		}
		if wait > 0 && beat.Sleep(s.life(), wait) != nil {
			s.close()
			return
		}
		conn, err := s.tryRepair(why)
		switch {
		case s.life().Err() != nil:
			s.close()
			return
		case err == nil:
			s.resume(conn)
			return
		}
		e := errs.As(err)
		gone := s.c.transport.Hopeless(s.life())
		if gone != nil && e.Retryable {
			e = gone
		}
		s.handleRepairError(why, e, gone != nil)
	}
}

// planRepair returns what must be repaired, and how long to wait before the next attempt. ok is false if nothing is
// left to send: the next message then starts afresh.
func (s *Sender) planRepair() (why trouble, wait time.Duration, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.batches) == 0 {
		s.repairing, s.halted, s.attempts, s.why = false, false, pace.Backoff{}, trouble{}
		return why, 0, false
	}
	why, s.why = s.why, trouble{}
	switch {
	case why.err == nil: // the first connection
	case why.hinted && s.attempts.Attempts == 0:
		s.attempts.Attempts++
		wait = min(why.waiting, pace.WaitMost)
	default:
		wait = s.attempts.Next(why.waiting)
	}
	return why, wait, true
}

// tryRepair seals the messages again if they need that, and connects to the group's leader, without retrying. It
// returns the connection to use from then on.
func (s *Sender) tryRepair(why trouble) (*transport.Conn, error) {
	ctx, cancel := context.WithTimeout(s.life(), transport.FlightTimeout)
	defer cancel()
	group, err := s.c.transport.GroupOf(ctx, s.box.slot)
	if err != nil {
		return nil, err
	}
	s.group = group
	if why.err != nil && why.from != nil {
		s.c.transport.NoteRoute(group, why.from, why.err)
	}
	why.reseal = why.reseal || s.carriesCopies && why.err != nil // That checks the owner again.
	if why.reseal || s.sealedLongAgo() {
		if err := s.resealAll(ctx); err != nil {
			return nil, err
		}
	}
	return s.c.transport.LeaderOf(ctx, group)
}

// resume lets the messages leave again. The first batch on a connection is sent alone: a node that is about to become
// the leader may refuse it and accept the next one.
func (s *Sender) resume(c *transport.Conn) {
	s.mu.Lock()
	defer s.unlockAndSend()
	s.conn, s.halted, s.repairing, s.allowed = c, false, false, 1
}

// handleRepairError records why a repair has failed, for the next attempt. It ends the messages if another attempt
// cannot help.
func (s *Sender) handleRepairError(why trouble, e *Error, hopeless bool) {
	s.mu.Lock()
	defer s.unlock()
	s.noteDelayCauseLocked(e)
	s.why = trouble{reseal: why.reseal, err: e, waiting: e.RetryAfter}
	for _, b := range slices.Clone(s.batches) {
		for _, p := range b.items {
			if p.ended {
				continue
			}
			p.last = e
			if !e.Retryable || hopeless {
				s.endMessageLocked(p, errs.WithOutcome(e, p.unknown))
			}
		}
		s.cleanUpBatchLocked(b)
	}
}

// close ends all messages when the client is closed.
func (s *Sender) close() {
	s.mu.Lock()
	defer s.unlock()
	s.repairing = false
	for _, b := range slices.Clone(s.batches) {
		for _, p := range b.items {
			e := errs.New(CodeClosed, errs.ErrClosed, "")
			s.endMessageLocked(p, errs.WithOutcome(e, p.unknown || b.inFlight))
		}
		s.cleanUpBatchLocked(b)
	}
}

// resealAll seals every message without a result again, in order and under the same ids.
func (s *Sender) resealAll(ctx context.Context) error {
	session, err := s.findSession(ctx)
	if session == nil || err != nil {
		return err
	}
	s.sealing.Lock()
	defer s.sealing.Unlock()
	s.mu.Lock()
	batches, now := slices.Clone(s.batches), s.c.now()
	for _, b := range batches {
		b.resealing, b.closed = true, true
		b.mailbox, b.sealed = session.mailbox, now.Unix()
		b.selectCarried()
	}
	s.mu.Unlock()
	for _, b := range batches {
		for _, p := range b.carried {
			if err != nil {
				continue
			}
			if err = s.sealer.sealAgain(p, session); err != nil && err != errNotAdmitted &&
				p.extra.hasOwnRequirements() {
				p.extra.over, err = errs.As(sealError(err)), nil // that is this message's affair
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range batches {
		for _, p := range b.carried {
			if !p.ended {
				p.sent.ID = p.header.ID
			}
			if !p.ended && p.extra != nil && p.extra.over != nil {
				s.endMessageLocked(p, errs.WithOutcome(p.extra.over, p.unknown))
			}
		}
		b.resealing, b.carried = false, nil
		s.cleanUpBatchLocked(b)
	}
	if err != nil {
		return sealError(err)
	}
	return nil
}

// findSession returns the session in which the messages are sealed again, or nil if none needs one.
func (s *Sender) findSession(ctx context.Context) (*sendSession, error) {
	if s.carriesCopies {
		return s.admitCopies(ctx)
	}
	return s.box.awaitSession(ctx, s.c.now().UnixNano())
}

// sealedFor is how long a message may wait before it is sealed again. A node refuses one that was sealed five minutes
// ago by its clock, and stores the younger ones of the same batch, which would then have overtaken it.
const sealedFor = time.Minute

// sealedLongAgo reports whether the oldest batch was sealed so long ago that it must be sealed again.
func (s *Sender) sealedLongAgo() bool {
	now := s.c.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.batches) > 0 && now.Sub(time.Unix(s.batches[0].sealed, 0)).Abs() > sealedFor
}
