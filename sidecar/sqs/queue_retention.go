package sqs

import (
	"time"

	"github.com/sealmq/sealmq/client"
)

// shortestDeadKeep is the lowest value of the setting dead-keep.
const shortestDeadKeep = time.Minute

// applyRetention gives the waiting messages a retention period that was just set, unless it is shorter than before. An
// unchanged period counts too, because the request may repeat one that was interrupted.
func (c *call) applyRetention(mailbox string, before, after time.Duration) error {
	if after < before {
		return nil
	}
	cl := c.backend.Client()
	o := client.ProlongOptions{CountOnly: true, Timeout: c.backend.Timeout()}
	result, err := cl.ProlongMessages(c.ctx, mailbox, o)
	if err == nil && result.ExpireEarlier > 0 { // Most requests only declare a queue, and need no audit event.
		o.CountOnly = false
		result, err = cl.ProlongMessages(c.ctx, mailbox, o)
	}
	if err != nil {
		return err
	}
	if result.ExpireEarlier > 0 {
		c.warnings.Warn("some messages expire before their queue's retention period ends, because their "+
			"senders have set a TTL or no node can read them", "messages", result.ExpireEarlier)
	}
	return nil
}
