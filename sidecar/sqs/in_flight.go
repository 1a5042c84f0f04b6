package sqs

import (
	"time"

	"github.com/sealmq/sealmq/wire"
)

// formerMaxInFlight is the most messages that a queue has in flight below feature level 6, including retaken ones.
const formerMaxInFlight = 11_000

// checkInFlight returns the error of a receive that got no messages for the reason why. As at Amazon, only a short poll
// of a standard queue with 120,000 messages in flight has one. Applications do not expect it at the former limit.
func (c *call) checkInFlight(q *queue, why wire.Empty, wait time.Duration) error {
	if why != wire.EmptyLimit {
		return nil
	}
	c.messages.warnings.Warn("a queue delivers nothing, because it has reached its limit of messages in flight")
	if q.fifo || wait > 0 {
		return nil
	}
	cl, ctx, stop := c.cluster()
	defer stop()
	if m, err := cl.ShowMailbox(ctx, q.mailbox); err != nil || m.Leased <= formerMaxInFlight {
		return nil
	}
	return errOverLimit.errorf("the queue has reached its limit of messages in flight: delete some, or wait until " +
		"their visibility timeouts end")
}
