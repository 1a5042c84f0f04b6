package sqs

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/client"
)

// Consumers repeat a receive at once, so in an outage only the wait of a long poll keeps them from spinning.

const (
	// outagePause separates the attempts of one long poll.
	outagePause = 250 * time.Millisecond
	// emptyAfter is how long after its wait a poll ends empty at the latest, so that its caller does not time out.
	emptyAfter = 2 * time.Second
	// drainPause replaces the wait while the sidecar stops, which waits for its requests.
	drainPause = time.Second
)

var errPollOverdue = errors.New("the cluster has not answered the poll")

// pollThroughOutage repeats a receive that meets an outage until its wait is over. It then returns no messages, or
// the error under [Options.FailOnOutage].
func (c *call) pollThroughOutage(in *receiveMessageInput, wanted selection) (any, error) {
	began := time.Now()
	if wait := c.findWait(in); wait > 0 && c.emptyOnOutage {
		defer c.cancelAfter(wait + emptyAfter)()
	}
	for {
		out, err := c.pollQueue(in, wanted, began)
		isOverdue := context.Cause(c.ctx) == errPollOverdue
		wait := c.findWait(in)
		if err == nil || wait == 0 || !isOutage(err) && !isOverdue {
			return out, err
		}
		if c.pauseWithin(time.Until(began.Add(wait))) {
			continue
		}
		if !c.emptyOnOutage {
			return nil, err
		}
		c.warnings.Warn("an SQS long poll ends empty because of an outage", "code", asAPIError(err).kind.name)
		return empty{}, nil
	}
}

func isOutage(err error) bool {
	return client.IsOutage(err) || asAPIError(err).kind == errServiceUnavailable
}

// findWait returns how long a receive waits for messages. It does not ask the cluster for the queue's default.
func (c *call) findWait(in *receiveMessageInput) time.Duration {
	if in.WaitTimeSeconds != nil {
		return time.Duration(*in.WaitTimeSeconds) * time.Second
	}
	a, _ := c.locate(in.QueueURL)
	return c.queues.findLastWait(a.mailbox)
}

// cancelAfter ends the call's requests after some time, until undo is called. Unlike a deadline, a cancellation makes
// the backend release the messages that arrive later.
func (c *call) cancelAfter(d time.Duration) (undo func()) {
	whole := c.ctx
	ctx, cancel := context.WithCancelCause(whole)
	timer := time.AfterFunc(d, func() { cancel(errPollOverdue) })
	c.ctx = ctx
	return func() {
		timer.Stop()
		cancel(nil)
		c.ctx = whole
	}
}

// pauseWithin waits for the next attempt of a poll that has some time left, and reports whether there is to be one.
func (c *call) pauseWithin(left time.Duration) bool {
	pause, again := min(left, outagePause), left > 0
	select {
	case <-c.backend.Draining():
		pause, again = 0, false
		if c.emptyOnOutage {
			pause = min(left, drainPause)
		}
	default:
	}
	select {
	case <-time.After(pause):
		return again
	case <-c.ctx.Done():
		return false
	}
}
