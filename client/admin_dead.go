package client

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// DeadMessage is a message that no receiver gets any more, as far as the cluster knows it.
type DeadMessage struct {
	Seq      uint64 // its number in the mailbox
	Reason   string // failures, verdict or bad_seal
	Attempts int    // how often it was delivered
	Failures int
	Stored   time.Time
	Expires  time.Time // when it is removed
	Bytes    int       // as stored
	// FirstFailed and LastFailed are when it failed; they are zero if the cluster did not know this then. It is dead
	// since LastFailed.
	FirstFailed, LastFailed time.Time
}

// DeadFilter says which dead messages to list.
type DeadFilter struct {
	Mailbox string
	After   uint64 // a number that theirs are above
}

// DeadMessages lists dead messages in the order of their numbers. The principal needs a grant of stat, or owns the
// mailbox.
func (c *Client) DeadMessages(ctx context.Context, f DeadFilter) iter.Seq2[DeadMessage, error] {
	return paged(ctx, f.After, func(ctx context.Context, after uint64, limit int) ([]DeadMessage, uint64, error) {
		return c.deadPage(ctx, f.Mailbox, after, limit)
	})
}

func (c *Client) deadPage(ctx context.Context, mailbox string, after uint64, limit int,
) (all []DeadMessage, next uint64, err error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return nil, 0, err
	}
	m := &wire.DeadList{Name: mailbox, After: after, Limit: uint32(limit)}
	var reply wire.DeadListReply
	if err := c.toSlot(ctx, box.slot, m, &reply); err != nil {
		return nil, 0, notYet(c.lacksOn(mailbox, wire.ActionStat, err))
	}
	for i := range reply.Items {
		it := &reply.Items[i]
		m := DeadMessage{
			Seq: it.Seq, Reason: it.Reason.String(), Attempts: int(it.Attempts), Failures: int(it.Failures),
			Stored: timeOf(it.StoredMillis), Expires: time.Unix(int64(it.NotAfterMinutes)*60, 0).UTC(),
			Bytes: int(it.Bytes),
		}
		if first, last := it.Failed(); last != 0 {
			m.FirstFailed, m.LastFailed = time.Unix(int64(first), 0).UTC(), time.Unix(int64(last), 0).UTC()
		}
		all = append(all, m)
	}
	return all, reply.Next, nil
}

// RequeueDead delivers dead messages again. They keep their numbers, have no failures, and are removed when they would
// have been as dead ones, unless they are acknowledged before. It returns how many were dead; the others stay as they
// are. The principal must own the mailbox, or have a grant of manage. A message whose own life is over by now opens
// only for receivers that ask for it with [Expired].
func (c *Client) RequeueDead(ctx context.Context, mailbox string, seqs ...uint64) (int, error) {
	return c.moveDead(ctx, mailbox, false, seqs)
}

// DiscardDead removes dead messages. Like [Client.RequeueDead], it returns how many were dead.
func (c *Client) DiscardDead(ctx context.Context, mailbox string, seqs ...uint64) (int, error) {
	return c.moveDead(ctx, mailbox, true, seqs)
}

func (c *Client) moveDead(ctx context.Context, mailbox string, remove bool, seqs []uint64) (moved int, err error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return 0, err
	}
	return c.eachSeq(ctx, box, seqs, func(ref wire.MailboxRef, seqs []wire.SeqRange) wire.Message {
		return &wire.DeadMove{Mailbox: ref, Remove: remove, Seqs: seqs}
	})
}

// eachSeq sends requests that name messages by number, and returns how many of these were answered with CodeOK. The
// requests need a grant of manage.
func (c *Client) eachSeq(
	ctx context.Context, box *mailbox, seqs []uint64, request func(wire.MailboxRef, []wire.SeqRange) wire.Message,
) (n int, err error) {
	ctx, stop := withDeadline(ctx)
	defer stop()
	var known wire.ResolveReply
	if err := c.toSlot(ctx, box.slot, &wire.Resolve{Name: box.name}, &known); err != nil {
		return 0, c.lacksOn(box.name, wire.ActionManage, err)
	}
	seqs = slices.Clone(seqs)
	slices.Sort(seqs)
	seqs = slices.DeleteFunc(slices.Compact(seqs), func(seq uint64) bool { return seq == 0 })
	for chunk := range slices.Chunk(seqs, wire.BatchItems) {
		var ranges []wire.SeqRange
		for _, seq := range chunk {
			ranges = wire.AddSeq(ranges, seq)
		}
		var reply wire.LeaseReply
		m := request(wire.MailboxRef{Slot: box.slot, ID: known.ID}, ranges)
		if err := c.toSlot(ctx, box.slot, m, &reply); err != nil {
			return n, notYet(c.lacksOn(box.name, wire.ActionManage, err))
		}
		n += accepted(&reply)
	}
	return n, nil
}

// accepted counts the messages that a request was granted for.
func accepted(reply *wire.LeaseReply) (n int) {
	for _, run := range reply.Runs {
		if run.Code == wire.CodeOK {
			n += int(run.Count)
		}
	}
	return n
}
