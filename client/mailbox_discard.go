package client

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// discardEpoch takes some messages of a key epoch and acknowledges them unread. Those that ask for a receipt are
// deleted as dead letters instead, because their senders must not be told that they were acknowledged.
func (b *mailbox) discardEpoch(ctx context.Context, epoch uint32) (n int, err error) {
	known := b.cachedView()
	attempt := newID()
	var parts []*delivery
	var why Empty
	err = b.c.retry(ctx, func(ctx context.Context) (err error) {
		parts, why, err = b.pullOnce(ctx, known, &wire.Pull{
			Mailbox: known.Ref, Attempt: attempt, Receiver: b.c.receiver, EpochLow: epoch, EpochHigh: epoch,
			MaxMessages: wire.BatchItems, MaxBytes: 8 << 20,
		}, nil)
		return err
	})
	if why == wire.EmptyMaxLeased || why == wire.EmptyRate {
		e := errs.New(CodePreconditionFailed, nil, "the mailbox's limit on deliveries also limits discarding")
		e.Hint = "Note the limits, and remove them meanwhile: sealmq mailbox set " + b.name +
			" max-leased=none delivery-rate=none"
		return 0, e
	}
	if err != nil || len(parts) == 0 {
		return 0, err
	}
	d := parts[0] // The pull has not asked for more.
	var plain, asking []uint64
	for i := range d.Items {
		if _, asks := d.Items[i].Header.ReceiptTo(); asks {
			asking = append(asking, d.Items[i].Seq)
		} else {
			plain = append(plain, d.Items[i].Seq)
		}
	}
	lease := d.lease.id
	d.recycle()
	var reply wire.LeaseReply
	if len(plain) > 0 {
		ack := &wire.Ack{Mailbox: known.Ref, Lease: lease, Seqs: seqRanges(plain)}
		if err := b.c.callSlot(ctx, b.slot, ack, &reply); err != nil {
			return 0, err
		}
	}
	n = countAccepted(&reply)
	if len(asking) == 0 {
		return n, nil
	}
	nack := &wire.Nack{Mailbox: known.Ref, Lease: lease, Seqs: seqRanges(asking), Code: wire.NackReject}
	nack.SetFinal()
	if err := b.c.callSlot(ctx, b.slot, nack, &wire.LeaseReply{}); err != nil {
		return n, err
	}
	dead, err := b.c.DiscardDead(ctx, b.name, asking...)
	return n + dead, err
}

// seqRanges sorts sequence numbers, and returns them as ranges.
func seqRanges(seqs []uint64) (ranges []wire.SeqRange) {
	slices.Sort(seqs)
	for _, seq := range seqs {
		ranges = wire.AddSeq(ranges, seq)
	}
	return ranges
}

// discardRetained deletes the retained messages of a key epoch, and returns how many there were.
func (b *mailbox) discardRetained(ctx context.Context, epoch uint32) (n int, err error) {
	for m := (wire.RetainedDiscard{Mailbox: b.cachedView().Ref, Epoch: epoch}); ; {
		var reply wire.RetainedDiscardReply
		if err := b.c.callSlot(ctx, b.slot, &m, &reply); err != nil {
			return n, err
		}
		n += int(reply.Removed)
		if reply.Next <= m.After {
			return n, nil
		}
		m.After = reply.Next
	}
}
