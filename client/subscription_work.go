package client

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/internal/sys/prefetch"
)

// work handles messages one after the other until the subscription closes.
func (s *subscription) work() {
	for in := s.awaitMessage(); in != nil; in = s.awaitMessage() {
		if in.suspect {
			s.isolate(in, func() { s.handleOne(in) })
			continue
		}
		s.handleOne(in)
		s.finishHandling(in)
	}
}

// awaitMessage waits for a message. It returns nil if the subscription has ended.
func (s *subscription) awaitMessage() *incoming {
	s.mu.Lock()
	defer s.mu.Unlock()
	for (len(s.queue) == 0 || s.isolating || s.isPaused()) && !s.closing {
		s.wake.Wait()
	}
	if s.closing || s.running.Err() != nil {
		return nil
	}
	return s.pop()
}

// pop takes the oldest message out of the queue. The caller holds the lock.
func (s *subscription) pop() *incoming {
	in := s.queue[0]
	s.queue[0] = nil
	s.queue = s.queue[1:]
	s.begun++
	in.round = s.isolation.round
	s.isolating = in.suspect
	return in
}

// handleOne opens and handles one message.
func (s *subscription) handleOne(in *incoming) {
	ctx, cancel := context.WithCancelCause(s.handling)
	defer cancel(nil)
	if !s.openForHandler(in, cancel) {
		return
	}
	began := s.callBeginHooks(in.message)
	var result handlerResult
	if s.opts.timeLimit == 0 {
		result = callRecovering(func() error { return s.handle(ctx, in.message) })
	} else {
		result = s.callLimited(ctx, func(ctx context.Context) error { return s.handle(ctx, in.message) }, in)
	}
	if s.settleHandled(ctx, in, began, result) {
		beat.Sleep(s.running, releasePause)
	}
}

// openForHandler opens a message, and registers cancel to interrupt its handler. If no handler may have the message, it
// returns it to the mailbox and reports false.
func (s *subscription) openForHandler(in *incoming, cancel context.CancelCauseFunc) bool {
	m, no := in.open(s.running)
	if no != nil {
		s.refuseMessage(in, no)
		return false
	}
	now := s.c.now()
	s.mu.Lock()
	if s.isEnding() || in.skipped { // opening may have waited for a Storage
		s.mu.Unlock()
		s.settleOnce(in, released, nil)
		return false
	}
	lost := in.lost || !now.Before(in.lease.deadline()) // another receiver has the message by now, or will get it
	in.lost = lost
	in.message, in.cancel = m, cancel
	m.subscribed = true
	m.lease.Store(in.lease)
	s.mu.Unlock()
	if lost {
		s.logAndReport("a lease expired before its message was handled", in, m, errLeaseLost)
		s.settleOnce(in, released, nil) // After an outage, the lease still holds.
	}
	return !lost
}

// isEnding reports whether it is too late to begin a handler. A closed client can acknowledge nothing.
func (s *subscription) isEnding() bool { return s.running.Err() != nil || s.c.ctx.Err() != nil }

// refuseMessage returns a message that cannot be opened or trusted to its mailbox, and tells the program why.
func (s *subscription) refuseMessage(in *incoming, no *refusal) {
	if s.running.Err() == nil {
		s.reportError("refused a message and returned it to the mailbox", in.from.name, nil, no.err)
	}
	if l := s.beginVerdict(in, no.verdict); l != nil {
		s.c.nackRefused(l, in.seq, no, func(error) { s.handleVerdictResult(in, nil) })
	}
	if no.verdict == released { // it is back at once, and what has failed is likely to fail again
		beat.Sleep(s.running, releasePause)
	}
}

// callBeginHooks calls the Begin hooks for a message. It returns the present time, or zero if there are no hooks.
func (s *subscription) callBeginHooks(m *Message) (now time.Time) {
	for _, h := range s.opts.hooks {
		if h.Begin != nil {
			h.Begin(m)
		}
		now = time.Now()
	}
	return now
}

// settleHandled acks or nacks a message according to its handler's result, and calls the End hooks. It reports whether
// the message was released, and so may be back at once.
func (s *subscription) settleHandled(ctx context.Context, in *incoming, began time.Time, result handlerResult) bool {
	m, v := in.message, verdict{kind: verdictAck}
	panicked, err := result.panicked, result.err
	if panicked && (s.opts.recover || s.running.Err() != nil) { // a call that is ending has its result already
		s.logAndReport("a handler panicked", in, m, err)
	} else if panicked {
		s.terminate(err)
	}
	if result.overdue {
		err = s.judgeOverdue(err)
	}
	switch {
	case m.decided.Load():
		if own := m.nacked.Load(); own != nil {
			v = *own
		}
		if m.unanswered.Load() {
			s.settleOnce(in, v, nil)
			break
		}
		s.mu.Lock()
		s.forget(in)
		s.mu.Unlock()
	case s.abandoned.Load(), err == nil && !m.awaitPin(ctx):
		v = interrupted
		s.settleOnce(in, v, nil)
	case err == nil:
		m.signReceipt(ctx)
		s.settleOnce(in, v, nil)
	case !s.forgetLost(in):
		v = s.verdictForError(ctx, in, panicked, err)
		s.settleOnce(in, v, err)
	}
	if m.Failures >= schema.ManyFailures && !m.LastTry && v.name() == VerdictFailed {
		s.c.warn(in.from.name, "a message has failed many times and is not a dead letter: limit failures and raise "+
			"backoff-max with sealmq mailbox set. The redrive policy of an SQS queue applies only to receivers that "+
			"use the SQS API")
	}
	m.decided.Store(true) // a body that was left open extends the lease no longer
	for _, h := range s.opts.hooks {
		if h.End != nil {
			handled := Handled{Message: m, Verdict: v.name(), Err: err, Took: time.Since(began)}
			s.mu.Lock()
			if in.lost {
				handled.Verdict = VerdictLost
			}
			s.mu.Unlock()
			h.End(handled)
		}
	}
	return v.isRelease()
}

// verdictForError returns the verdict that a handler's error stands for, and reports the error if it is one.
func (s *subscription) verdictForError(ctx context.Context, in *incoming, panicked bool, err error) verdict {
	with, explicit := errors.AsType[*NackError](err)
	// Handlers do not always pass on the error of their context, and some watch that of the whole call.
	gaveUp := errors.Is(err, context.Canceled) || ctx.Err() != nil && !explicit
	cancelled := s.opts.graceful && s.running.Err() != nil || context.Cause(ctx) == errLeaseLost
	_, overdue := errors.AsType[overdueError](err)
	switch {
	case panicked:
	case cancelled && gaveUp && !overdue:
		return interrupted
	case explicit && errors.Is(err, errs.ErrInboxLocked):
		s.logAndReport("a job was postponed, because "+errs.ErrInboxLocked.Error(), in, in.message, err)
	case explicit && errors.Is(err, errs.ErrInboxUnavailable):
		s.logAndReport("a job was postponed, because "+errs.ErrInboxUnavailable.Error(), in, in.message, err)
	case !explicit || with.Err != nil:
		s.logAndReport("a handler failed", in, in.message, err)
	}
	v := nackFor(err, in.message.backoffCount(), in.message.delays)
	if errors.Is(err, errStillRunning) {
		v.delayMillis = max(v.delayMillis, uint32(exitAllowance.Milliseconds()))
	}
	if explicit && with.Err == nil {
		err = nil
	}
	return in.message.sealCause(v, err)
}

// forgetLost forgets a message if its lease is lost, and reports whether it is.
func (s *subscription) forgetLost(in *incoming) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if in.lost {
		s.forget(in)
	}
	return in.lost
}

// callRecovering calls a handler, and turns its panic into an error.
func callRecovering(handle func() error) (result handlerResult) {
	defer func() {
		if v := recover(); v != nil {
			callers := make([]uintptr, 64)
			callers = callers[:runtime.Callers(2, callers)]
			result.panicked = true
			result.err = errs.New(CodePanic, &panicError{v, debug.Stack(), callers}, "the handler panicked")
		}
	}()
	return handlerResult{err: handle()}
}

// panicError holds the value that a handler panicked with.
type panicError struct {
	value   any
	stack   []byte
	callers []uintptr
}

func (e *panicError) Error() string { return fmt.Sprintf("%v\n%s", e.value, e.stack) }

// Unwrap returns the value if it is an error.
func (e *panicError) Unwrap() error {
	err, _ := e.value.(error)
	return err
}

// workBatches handles one batch after the other until the subscription closes.
func (s *subscription) workBatches() {
	for {
		batch := s.gatherBatch()
		if len(batch) == 0 || s.running.Err() != nil {
			s.release(batch)
			return
		}
		if batch[0].suspect {
			s.isolate(batch[0], func() { s.handleMany(batch) })
			continue
		}
		// The handler of a batch that is not full has no use for more messages either.
		vacant := credit{messages: s.opts.batch - len(batch)}
		s.reserveCredit(vacant)
		s.handleMany(batch)
		s.reserveCredit(credit{}.minus(vacant))
		s.finishHandling(batch...)
	}
}

// reserveCredit counts c as used in a fair window, so that the nodes deliver less. A negative c gives it back.
func (s *subscription) reserveCredit(c credit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.window.fair {
		s.window.taken = s.window.taken.plus(c)
	}
}

// gatherBatch waits for a batch. One worker gathers at a time, or each would get a few messages.
func (s *subscription) gatherBatch() []*incoming {
	s.gathering <- struct{}{}
	defer func() { <-s.gathering }()
	first := s.awaitMessage()
	if first == nil {
		return nil
	}
	batch, due := []*incoming{first}, false
	if first.suspect {
		return batch
	}
	defer time.AfterFunc(s.opts.batchWait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		due = true
		s.wake.Broadcast()
	}).Stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	batch = s.extendBatch(batch, first.lane)
	// Beyond half of the window's bytes, the node may have no credit left.
	for bytes := first.bytes; len(batch) < s.opts.batch && !s.closing; {
		switch {
		case len(s.queue) > 0 && s.queue[0].suspect:
			return batch
		case len(s.queue) > 0:
			in := s.pop()
			batch = s.extendBatch(append(batch, in), in.lane)
			bytes += in.bytes
		case due || bytes >= s.window.size.bytes/2:
			return batch
		case s.window.behind > 0 && slices.ContainsFunc(batch, (*incoming).holdsUp):
			return batch
		default:
			s.wake.Wait()
		}
	}
	return batch
}

// handleMany opens and handles a batch.
func (s *subscription) handleMany(batch []*incoming) {
	ctx, cancel := context.WithCancelCause(s.handling)
	defer cancel(nil)
	var shown []*incoming
	for i, in := range batch {
		if s.pattern != "" && i%warmAtOnce == 0 {
			s.c.prefetchIncoming(batch[i:])
		}
		switch {
		case s.isSkipped(in):
			s.release(batch[i : i+1])
		case s.openForHandler(in, cancel):
			shown = append(shown, in)
			continue
		}
		s.skipBehind(in)
	}
	if s.isEnding() {
		for _, in := range shown {
			s.settleOnce(in, released, nil)
		}
		return
	}
	var began time.Time
	for _, in := range shown {
		began = s.callBeginHooks(in.message)
	}
	if len(shown) > 0 && s.callBatch(ctx, shown, began) {
		beat.Sleep(s.running, releasePause)
	}
}

// callBatch runs the handler and settles each message. It reports whether the worker should pause.
func (s *subscription) callBatch(ctx context.Context, batch []*incoming, began time.Time) (pause bool) {
	messages := make([]*Message, len(batch))
	for i, in := range batch {
		messages[i] = in.message
	}
	handle := func(ctx context.Context) error { return s.handleBatch(ctx, slices.Clone(messages)) }
	var result handlerResult
	if s.opts.timeLimit == 0 {
		result = callRecovering(func() error { return handle(ctx) })
	} else {
		result = s.callLimited(ctx, handle, batch...)
	}
	singly := result.panicked && s.opts.recover && len(batch) > 1
	if singly {
		s.logAndReport("a batch handler panicked", batch[0], nil, result.err)
	}
	each := errorsOf(messages, result.err)
	for i, in := range batch {
		if i%warmAtOnce == 0 {
			prefetchForSettling(batch[i:])
		}
		switch {
		case s.isSkipped(in):
			s.settleHandled(ctx, in, began, handlerResult{err: NackWith(nil, Release())})
		case singly && in.message.decided.Load():
			pause = s.settleHandled(ctx, in, began, handlerResult{}) || pause
		case singly && s.running.Err() != nil:
			s.settleHandled(ctx, in, began, handlerResult{err: NackWith(nil, Interrupted())})
		case singly:
			pause = s.callBatch(ctx, batch[i:i+1], began) || pause
		case result.panicked:
			pause = s.settleHandled(ctx, in, began, result) || pause
		default:
			pause = s.settleHandled(ctx, in, began, handlerResult{err: each[i], overdue: result.overdue}) || pause
		}
		s.skipBehind(in)
	}
	return pause
}

// prefetchForSettling prefetches what it takes to settle the first messages.
func prefetchForSettling(next []*incoming) {
	for _, in := range next[:min(len(next), warmAtOnce)] {
		prefetch.Value(&in.message.decided)
	}
}
