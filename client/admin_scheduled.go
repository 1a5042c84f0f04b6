package client

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// ScheduledMessage is a message that was sent with a delay ([After], [At]) and is not due yet, as far as the cluster
// knows it.
type ScheduledMessage struct {
	Seq     uint64 // its number in the mailbox
	Due     time.Time
	Stored  time.Time
	Expires time.Time // when it is removed if nobody has acknowledged it
	Bytes   int       // as stored
}

// ScheduledMessages returns a page of the messages of a mailbox that are not due yet, in the order in which they are:
// up to limit of those behind after. To get the next page, pass the last message of this one. more is false on the last
// page. The principal needs a grant of stat, or owns the mailbox.
func (c *Client) ScheduledMessages(ctx context.Context, mailbox string, after ScheduledMessage, limit int,
) (all []ScheduledMessage, more bool, err error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return nil, false, err
	}
	ctx, stop := withDeadline(ctx)
	defer stop()
	m := &wire.ScheduledList{Name: mailbox, Limit: uint32(min(max(limit, 1), wire.PageItems))}
	if after.Seq != 0 {
		m.After = wire.ScheduledPlace{DueMillis: after.Due.UnixMilli(), Seq: after.Seq}
	}
	var reply wire.ScheduledListReply
	if err := c.toSlot(ctx, box.slot, m, &reply); err != nil {
		return nil, false, notYet(c.lacksOn(mailbox, wire.ActionStat, err))
	}
	for i := range reply.Items {
		it := &reply.Items[i]
		all = append(all, ScheduledMessage{
			Seq: it.Place.Seq, Due: timeOf(it.Place.DueMillis), Stored: timeOf(it.StoredMillis),
			Expires: time.Unix(int64(it.NotAfterMinutes)*60, 0).UTC(), Bytes: int(it.Bytes),
		})
	}
	return all, reply.Next != wire.ScheduledPlace{}, nil
}

// CancelScheduled removes messages of a mailbox that are not due yet. It returns how many it has removed; the others
// are due already, or are not there. The principal must own the mailbox, or have a grant of manage. A sender that has
// neither takes back its own messages with [Client.CancelSent].
func (c *Client) CancelScheduled(ctx context.Context, mailbox string, seqs ...uint64) (int, error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return 0, err
	}
	return c.eachSeq(ctx, box, seqs, func(ref wire.MailboxRef, seqs []wire.SeqRange) wire.Message {
		return &wire.ScheduledCancel{Mailbox: ref, Seqs: seqs}
	})
}

// CancelSent takes back messages that this principal has sent with a delay, by the ids in [Sent]. It returns how many
// it has removed; the others are due already, or are not there.
func (c *Client) CancelSent(ctx context.Context, mailbox string, ids ...MessageID) (n int, err error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return 0, err
	}
	ctx, stop := withDeadline(ctx)
	defer stop()
	var known wire.ResolveReply
	if err := c.toSlot(ctx, box.slot, &wire.Resolve{Name: mailbox}, &known); err != nil {
		return 0, c.lacksOn(mailbox, wire.ActionSend, err)
	}
	for chunk := range slices.Chunk(ids, wire.BatchItems) {
		m := &wire.ScheduledCancel{Mailbox: wire.MailboxRef{Slot: box.slot, ID: known.ID}}
		for _, id := range chunk {
			m.IDs = append(m.IDs, id)
		}
		var reply wire.LeaseReply
		if err := c.toSlot(ctx, box.slot, m, &reply); err != nil {
			return n, notYet(c.lacksOn(mailbox, wire.ActionSend, err))
		}
		n += accepted(&reply)
	}
	return n, nil
}
