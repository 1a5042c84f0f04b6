package client

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// minOverrun is the least time that a handler has to return after its time limit, however short the grace period is.
const minOverrun = time.Second

// exitAllowance is the least delay of a message whose handler is left running. The process should have exited by then.
const exitAllowance = 5 * time.Second

// TimeLimit limits how long a handler may take for a message, or for a whole batch. By default, and with 0, there is no
// limit, and a handler that hangs keeps its message. A negative d makes the call fail with [CodeConfig].
//
// The limit counts from the handler's start, and is the deadline of its context. A handler that returns nil after that
// still acknowledges its message, and [NotNow] and [NeverAgain] keep their meaning. Any other result is a failure with
// [CodeTimeout], and the message's last error names the limit.
//
// If the handler is still running one [Grace] period later, the call stops and returns [CodeTimeout]. That period is at
// least one second, and 20 s for a [Client.Subscribe] without Grace. Go cannot stop the handler, so the process should
// exit at once. The message fails only after the other handlers have finished, and is not retried for five seconds.
func TimeLimit(d time.Duration) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.timeLimit = min(d, stopMost) })
}

// allowedOverrun returns how long a handler may go on after its time limit.
func (o *subscribeOptions) allowedOverrun() time.Duration {
	if !o.graceful {
		return defaultGrace
	}
	grace, _ := o.stopTimes()
	return max(grace, minOverrun)
}

// handlerResult says how one call of a handler has ended.
type handlerResult struct {
	err      error
	panicked bool
	overdue  bool // it has taken longer than the time limit
}

// callLimited calls a handler for some messages under the time limit. The handler has a goroutine of its own, so that
// the worker can settle the messages and stop the subscription if the handler never returns.
func (s *subscription) callLimited(ctx context.Context, handle func(context.Context) error, all ...*incoming,
) handlerResult {
	deadline := time.Now().Add(s.opts.timeLimit)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	returned := make(chan handlerResult, 1)
	go func() {
		result := callRecovering(func() error { return handle(ctx) })
		result.overdue = !time.Now().Before(deadline) // A socket can notice the deadline before the context does.
		returned <- result
	}()
	timer := time.NewTimer(s.opts.timeLimit)
	defer timer.Stop()
	select {
	case result := <-returned:
		return result
	case <-timer.C:
	}
	s.markOverdue(all, true)
	overrun := s.opts.allowedOverrun()
	timer.Reset(overrun)
	select {
	case result := <-returned:
		s.markOverdue(all, !result.panicked) // After a panic, the messages of a batch get new calls.
		return result
	case <-timer.C:
	}
	stuck := errs.New(CodeTimeout, context.DeadlineExceeded,
		"stopped because a handler was still running %v after its time limit of %v", overrun, s.opts.timeLimit)
	stuck.Hint = "Exit the process to end the handler. Make handlers return when they are canceled"
	s.terminate(stuck)
	s.awaitOtherWorkers()
	return handlerResult{err: errStillRunning, overdue: true}
}

// awaitOtherWorkers lets a worker whose handler is stuck wait until all others have ended or are stuck too. Its message
// keeps its lease meanwhile, because the handler goes on until the process exits.
func (s *subscription) awaitOtherWorkers() {
	s.countActiveWorkers(-1)
	<-s.inactive
	s.countActiveWorkers(1)
}

// countActiveWorkers changes the number of workers that have neither ended nor a handler that is stuck.
func (s *subscription) countActiveWorkers(change int32) {
	if s.active.Add(change) == 0 {
		s.noteInactive()
	}
}

// errStillRunning stands for the result of a handler that the subscription has stopped waiting for.
var errStillRunning = errors.New("the handler did not return when it was canceled")

// markOverdue records whether the handler of some messages is past its time limit, for a stop that abandons it.
func (s *subscription) markOverdue(all []*incoming, overdue bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range all {
		in.overdue = overdue
	}
}

// overdueError is the failure of a job that has exceeded its time limit.
type overdueError struct{ error }

func (e overdueError) Unwrap() error { return e.error }

// judgeOverdue returns what the error of a handler means after the time limit. A failure keeps its code and its delay.
func (s *subscription) judgeOverdue(err error) error {
	switch VerdictOf(err) {
	case VerdictDone, VerdictNotNow, VerdictNeverAgain:
		return err
	}
	nameLimit := func(cause error) error {
		return overdueError{errs.New(CodeTimeout, cause, "the job exceeded its time limit of %v", s.opts.timeLimit)}
	}
	var own verdict
	if with, explicit := errors.AsType[*NackError](err); explicit {
		own = nackOf(wire.NackReject, with.Options)
		if with.Err == nil {
			err = nil
		}
	}
	opts := []NackOption{Fail(own.appCode)}
	if own.hasDelay {
		opts = append(opts, Delay(time.Duration(own.delayMillis)*time.Millisecond))
	}
	if own.cause != nil {
		opts = append(opts, Cause(nameLimit(own.cause.err)))
	}
	return NackWith(nameLimit(err), opts...)
}
