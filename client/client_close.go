package client

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/store"
)

// Close waits for at most 30 seconds until the messages that a [Sender] has accepted have their results, and then
// closes the client. All other calls fail at once with [CodeClosed]. After a cancelled [Client.Receive], Close first
// takes up to a second to return the messages that were on their way.
//
// Close logs and returns an error that counts the messages of senders that were not stored, or whose outcome is
// unknown. That includes earlier failures, unless [Sender.Flush], [Pending.Wait] or [Then] has reported a failure of
// their sender since.
func (c *Client) Close() error { return c.CloseContext(context.Background()) }

// CloseContext is like [Client.Close], but also stops waiting for senders when ctx is done. Use it in a program that
// must stop within a time.
func (c *Client) CloseContext(ctx context.Context) error {
	if c.isZero() {
		return nil
	}
	if ctx == nil {
		return errs.NoContext()
	}
	ctx, stop := context.WithTimeout(ctx, pace.DefaultTimeout)
	defer stop()
	isFirst := !c.unsent.isClosing.Swap(true)
	reported := c.unsent.reported.Load()
	c.abandoned.awaitReleases()
	if c.unsent.openBatches.Load() > 0 {
		c.transport.EndCalls()
		c.unsent.awaitResults(ctx)
	}
	c.transport.Close()
	var lost error
	if isFirst {
		lost = c.reportUnsent(c.unsent.failures.Load() - reported)
	}
	c.events.close()
	if err := c.opts.Pins.store.Sync(); err != nil && !store.IsLocked(err) { // Appended pins are not lost.
		unwritten := errs.New(CodeConfig, err, "cannot write the pins")
		if lost == nil {
			return unwritten
		}
		return errors.Join(lost, unwritten)
	}
	return lost
}

// reportUnsent logs and returns the error for a number of messages that have failed, or nil if that is 0.
func (c *Client) reportUnsent(count int64) error {
	if count == 0 {
		return nil
	}
	last := c.unsent.lastFailure.Load()
	e := errs.New(last.Code, nil, "%d message(s) of a Sender were not stored, or not confirmed", count)
	e.Hint = "Call Sender.Flush before Close, and send the failed messages again with their idempotency keys"
	if c.unsent.someUnknown.Load() {
		e.Outcome = Unknown
	}
	c.log.Error("the client was closed, and messages of a Sender were not stored", "messages", count, "code", last.Code)
	c.opts.reporter.reportWarning(e.Detail + " (" + string(last.Code) + ")")
	c.emit(Event{Kind: EventWarning, Err: e})
	return e
}

// limitCall returns the context of a call that waits for more than requests. It has a deadline, and ends with Close.
func (c *Client) limitCall(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, stop := pace.WithDeadline(ctx)
	ctx, end := c.transport.UntilClose(ctx)
	return ctx, func() {
		end()
		stop()
	}
}

// unsentMessages sums up the senders of the program for Close. It holds counts and no senders, so that a sender that
// the program has dropped takes no memory.
type unsentMessages struct {
	isClosing   atomic.Bool
	openBatches atomic.Int64  // those in which a message has no result
	ended       chan struct{} // has room for one signal, that no batch is open

	failures    atomic.Int64
	reported    atomic.Int64 // the failures that the program has learned of
	lastFailure atomic.Pointer[Error]
	someUnknown atomic.Bool
}

func (u *unsentMessages) noteFailure(e *Error) {
	u.lastFailure.Store(e)
	if e.Outcome == Unknown {
		u.someUnknown.Store(true)
	}
	u.failures.Add(1)
}

// awaitResults waits until every message has its result, or until ctx is done.
func (u *unsentMessages) awaitResults(ctx context.Context) {
	defer notify(u.ended) // Another call of Close may be waiting too.
	for u.openBatches.Load() > 0 && ctx.Err() == nil {
		select {
		case <-u.ended:
		case <-ctx.Done():
		}
	}
}

// countOpenBatches changes the number of batches that Close waits for.
func (s *Sender) countOpenBatches(change int64) {
	if u := &s.c.unsent; s.isProgramsOwn && u.openBatches.Add(change) == 0 && u.isClosing.Load() {
		notify(u.ended)
	}
}

// noteFailuresReportedLocked notes that the program knows that the sender has failed, so that Close need not say so.
func (s *Sender) noteFailuresReportedLocked() {
	if s.unreported > 0 {
		s.c.unsent.reported.Add(s.unreported)
		s.unreported = 0
	}
}

// life returns the context until whose end the sender tries to store its messages.
func (s *Sender) life() context.Context {
	if s.isProgramsOwn {
		return s.c.transport.Context()
	}
	return s.c.ctx
}
