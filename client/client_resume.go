package client

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// resumedLease is the least that [Message.Open] extends the lease of a resumed message by. The nodes report when a
// lease ends, but not how long it was.
const resumedLease = 30 * time.Second

// Resume returns the leased message that a handle identifies, for example in another process or after a restart. Unlike
// [Client.Handles], the message can read a large body, reply, sign a receipt and store a [Cause]. mailbox is the name
// of its mailbox. Resume counts no attempt and does not extend the lease.
//
// Resume fails with [CodeLeaseLost] if the message is not leased. It cannot tell whether the message was delivered
// again under a newer handle; settling it then fails with that code. Resume needs the same permissions as
// [Client.Peek].
//
// A handle contains the message's [Message.Digest], and Resume fails with [CodeLeaseLost] if the nodes return any other
// message.
func (c *Client) Resume(ctx context.Context, mailbox, handle string) (*Message, error) {
	m, err := c.findByHandle(ctx, mailbox, handle, StateLeased)
	if m == nil && err == nil {
		return nil, errs.New(CodeLeaseLost, nil, "the message was settled, or its lease has expired")
	}
	return m, err
}

// FindByHandle is like [Client.Resume], but also returns a message whose lease has ended; see [Message.Retake]. It
// fails with [CodePositionGone] if the message was deleted or is a dead letter.
func (c *Client) FindByHandle(ctx context.Context, mailbox, handle string) (*Message, error) {
	m, err := c.findByHandle(ctx, mailbox, handle, StateLeased, StateReady, StateDelayed, StateWaiting)
	if m == nil && err == nil {
		return nil, errs.New(CodePositionGone, nil, "the message was deleted, or is a dead letter")
	}
	return m, err
}

// findByHandle returns no message and no error unless the message is in one of the states.
func (c *Client) findByHandle(ctx context.Context, mailbox, handle string, states ...MessageState) (*Message, error) {
	if err := c.awaitFirstNode(ctx); err != nil {
		return nil, err
	}
	h, err := ParseHandle(handle)
	if err != nil {
		return nil, err
	}
	_, digest := wire.CutHandle(handle)
	if digest == "" {
		return nil, errs.New(CodeBadRequest, nil, "the handle is incomplete: it lacks the digest of its message")
	}
	b := &browser{left: 1, request: wire.Browse{From: h.Seq, Before: h.Seq + 1, Bodies: true}}
	if b.box, err = c.mailbox(mailbox); err != nil {
		return nil, err
	}
	page, err := b.fetchPage(ctx)
	switch {
	case err != nil:
		return nil, err
	case h.Incarnation != c.Incarnation():
		return nil, errs.New(CodeLeaseLost, nil, "the cluster was restored from a backup after the message was leased")
	case b.request.Mailbox != h.Mailbox:
		return nil, errs.New(CodeLeaseLost, nil, "the handle belongs to another mailbox, or to one that was deleted")
	case len(page.messages) == 0 || page.messages[0].Seq != h.Seq || !slices.Contains(states, page.messages[0].State):
		return nil, nil
	}
	stored, err := page.takeMessage(ctx, 0)
	if err != nil {
		return nil, err
	} else if stored.Err != nil {
		return nil, stored.Err
	}
	m := stored.Message
	if m.Digest() != digest {
		e := errs.New(CodeLeaseLost, nil, "the cluster has another message under the handle's sequence number")
		e.Hint = "If the handle is unchanged and the mailbox was not imported again, notify the operator: a node " +
			"may be compromised"
		return nil, e
	}
	header, _, _ := wire.CutClearHeader(page.reply.Items[0].Body) // opening the message has parsed it
	page.reader.oweReceipt(m, &header)
	l := &lease{mailbox: h.Mailbox, id: h.Lease, incarnation: h.Incarnation, rig: c.rig}
	ends := c.now()
	if stored.State == StateLeased {
		ends = stored.Until.Add(-c.transport.Skew())
	}
	l.endsAt.Store(ends.UnixNano())
	l.length.Store(int64(max(ends.Sub(c.now()), resumedLease)))
	m.lease.Store(l)
	return m, nil
}
