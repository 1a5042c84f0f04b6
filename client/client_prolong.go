package client

import (
	"cmp"
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/wire"
)

// ProlongOptions configures [Client.ProlongMessages].
type ProlongOptions struct {
	// CountOnly changes no message, so the result says how many have kept the expiry time of a shorter TTL.
	CountOnly bool
	// Timeout limits each request to the cluster. The default is 30 seconds. The context limits the entire operation.
	Timeout time.Duration
}

// ProlongResult is the result of [Client.ProlongMessages].
type ProlongResult struct {
	// Prolonged counts the messages that have got a later expiry time. It lacks those of a request whose reply was
	// lost.
	Prolonged uint64
	// ExpireEarlier counts the waiting messages that still expire before the mailbox's TTL has passed. It leaves out
	// those whose senders chose a TTL within that of the mailbox.
	ExpireEarlier uint64
}

// ProlongMessages gives the waiting messages of a mailbox its present TTL, counted from when they were stored. Call it
// after [Client.SetMailbox] has raised the TTL. The principal must own the mailbox or have the manage permission.
//
// No message outlives the expiry time that its sender has sealed, which is the sender's own TTL, and otherwise 14 days
// or the longer TTL that the mailbox had then. Expired, dead and retained messages do not change, and no life gets
// shorter. The call is not atomic, and is safe to repeat.
func (c *Client) ProlongMessages(ctx context.Context, mailbox string, o ProlongOptions) (r ProlongResult, err error) {
	if err := c.checkUsable(ctx); err != nil {
		return r, err
	}
	box, err := c.mailbox(mailbox)
	if err != nil {
		return r, err
	}
	var known wire.ResolveReply
	if err := c.askAsManager(ctx, box, o.Timeout, &wire.Resolve{Name: mailbox}, &known); err != nil {
		return r, err
	}
	m := wire.MailboxProlong{Mailbox: wire.MailboxRef{Slot: box.slot, ID: known.ID}, CountOnly: o.CountOnly}
	for {
		var reply wire.MailboxProlongReply
		if err := c.askAsManager(ctx, box, o.Timeout, &m, &reply); err != nil {
			e := errs.As(err)
			return r, errs.WithOutcome(e, !o.CountOnly && (e.Outcome == Unknown || r.Prolonged > 0))
		}
		r.Prolonged += reply.Prolonged
		r.ExpireEarlier += reply.Earlier
		if reply.Next <= m.From {
			return r, nil
		}
		m.From = reply.Next
	}
}

// askAsManager makes one request of a long operation that needs the manage permission. timeout may be 0.
func (c *Client) askAsManager(ctx context.Context, box *mailbox, timeout time.Duration, m, reply wire.Message) error {
	ctx, stop := context.WithTimeout(ctx, cmp.Or(timeout, pace.DefaultTimeout))
	defer stop()
	return c.explainDenial(box.name, wire.ActionManage, c.callSlot(ctx, box.slot, m, reply))
}
