package client

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// RetryNow makes messages ready that wait for a retry, and returns how many there were. That ends a backoff, and also
// the delay of [NotNow] or [Delay]. The messages keep their counts of attempts and failures.
//
// Other sequence numbers are ignored, including those of dead letters and of messages that were sent with [After] or
// [At] and are not due yet. The principal must own the mailbox or have the manage permission. The count lacks the
// messages of a request whose reply was lost.
func (c *Client) RetryNow(ctx context.Context, mailbox string, seqs ...uint64) (retried int, err error) {
	seqs = slices.DeleteFunc(slices.Clone(seqs), func(seq uint64) bool { return seq == 0 })
	slices.Sort(seqs)
	var requests []wire.MailboxRetry
	for chunk := range slices.Chunk(slices.Compact(seqs), wire.BatchItems) {
		requests = append(requests, wire.MailboxRetry{Seqs: seqRanges(chunk)})
	}
	return c.requestRetries(ctx, mailbox, requests...)
}

// RetryAllNow is like [Client.RetryNow] for all messages of a mailbox that wait for a retry. It is not atomic, and
// retries no message twice.
func (c *Client) RetryAllNow(ctx context.Context, mailbox string) (retried int, err error) {
	return c.requestRetries(ctx, mailbox, wire.MailboxRetry{})
}

// requestRetries completes and sends each request, and continues it for as long as the node returns a position.
func (c *Client) requestRetries(ctx context.Context, mailbox string, requests ...wire.MailboxRetry,
) (retried int, err error) {
	if err := c.checkUsable(ctx); err != nil {
		return 0, err
	}
	box, err := c.mailbox(mailbox)
	if err != nil {
		return 0, err
	}
	var known wire.ResolveReply
	if err := c.askAsManager(ctx, box, 0, &wire.Resolve{Name: mailbox}, &known); err != nil {
		return 0, err
	}
	for _, m := range requests {
		m.Mailbox = wire.MailboxRef{Slot: box.slot, ID: known.ID}
		for more := true; more; {
			var reply wire.MailboxRetryReply
			if err := c.askAsManager(ctx, box, 0, &m, &reply); err != nil {
				e := errs.As(err)
				return retried, errs.WithOutcome(e, e.Outcome == Unknown || retried > 0)
			}
			retried += int(reply.Retried)
			more = reply.Next > m.From
			m.From = reply.Next
		}
	}
	return retried, nil
}
