package sqs

import (
	"time"

	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/wire"
)

// checkInFlight returns the error of a receive that got no messages for the reason why. As at Amazon, only a short poll
// of a standard queue with 120,000 messages in flight has one. The setting max-leased causes none.
func (c *call) checkInFlight(q *queue, why wire.Empty, wait time.Duration) error {
	if why != wire.EmptyLimit {
		return nil
	}
	c.warnings.Warn("a queue delivers nothing, because it has reached its limit of messages in flight")
	if q.fifo || wait > 0 {
		return nil
	}
	cl, ctx, stop := c.cluster()
	defer stop()
	if m, err := cl.ShowMailbox(ctx, q.mailbox); err != nil || m.Leased < schema.MaxInFlight {
		return nil
	}
	return errOverLimit.errorf("the queue has reached its limit of messages in flight: delete some, or wait until " +
		"their visibility timeouts end")
}
