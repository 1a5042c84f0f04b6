package client

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// DeleteOptions configures [Client.DeleteMessages].
type DeleteOptions struct {
	// Leased also deletes the messages that a receiver holds. Their handlers are not stopped, settling them fails with
	// [CodeLeaseLost], and the next message of an ordering key can start beside such a handler.
	Leased bool
	// Timeout limits each request to the cluster. The default is 30 seconds. The context limits the entire operation.
	Timeout time.Duration
}

// Deleted is the result of [Client.DeleteMessages].
type Deleted struct {
	// Messages counts the deleted messages. It lacks those of a request whose reply was lost, as in a failover.
	Messages int
	// Leased has the numbers of the messages that stay because a receiver held them, in ascending order.
	Leased []uint64
}

// DeleteMessages permanently deletes messages by their sequence numbers, in any state. Only the owner of the mailbox
// may do that, and the deletion is audited. A sender that has asked for a receipt gets [ReceiptRemoved].
//
// Messages that are already gone are ignored, so the call can be repeated. A number that no message has had, or one
// from before a restore, is [CodePreconditionFailed]. After an error, some messages may have been deleted.
func (c *Client) DeleteMessages(ctx context.Context, mailbox string, seqs []uint64, o DeleteOptions,
) (d Deleted, err error) {
	if err := c.checkUsable(ctx); err != nil {
		return d, err
	}
	box, err := c.mailbox(mailbox)
	if err != nil {
		return d, err
	}
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))
	if len(seqs) > 0 && seqs[0] == 0 {
		return d, errs.New(CodeBadRequest, nil, "0 is not the number of a message")
	}
	var known wire.ResolveReply
	if err := c.askAsManager(ctx, box, o.Timeout, &wire.Resolve{Name: mailbox}, &known); err != nil {
		return d, err
	}
	// The newest messages go first, because deleting the first one of an ordering key lets a receiver take the next.
	for _, chunk := range slices.Backward(slices.Collect(slices.Chunk(seqs, wire.BatchItems))) {
		m := wire.MessageDelete{
			Mailbox: wire.MailboxRef{Slot: box.slot, ID: known.ID}, Seqs: seqRanges(chunk), Leased: o.Leased,
		}
		var reply wire.MessageDeleteReply
		if err = c.askAsManager(ctx, box, o.Timeout, &m, &reply); err != nil {
			e := errs.As(err)
			err = errs.WithOutcome(e, e.Outcome == Unknown || d.Messages > 0)
			break
		}
		d.Messages += int(reply.Deleted)
		for _, r := range reply.Leased {
			for i := range uint64(r.Count) {
				d.Leased = append(d.Leased, r.First+i)
			}
		}
	}
	slices.Sort(d.Leased)
	return d, err
}
