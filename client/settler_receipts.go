package client

import (
	"github.com/sealmq/sealmq/wire"
)

// receiptsPerFrame keeps a frame with the longest receipts well below the maximum size.
const receiptsPerFrame = wire.ReceiptItems / 2

// ackReceipts has the signed receipts of those acks that carry one. It is apart from the acks, because most have none.
type ackReceipts map[heldKey]*sealedReceipt

func (r ackReceipts) find(a *ack) *sealedReceipt { return r[heldKey{a.mailbox.ID, a.seq}] }

// with adds a receipt to r, which may be nil.
func (r ackReceipts) with(message heldKey, receipt *sealedReceipt) ackReceipts {
	if r == nil {
		r = ackReceipts{}
	}
	r[message] = receipt
	return r
}

// splitFrames splits the frames of acks where a frame cannot carry the next receipt. The acks stay in their order,
// which matters to the messages of an ordering key.
func (r ackReceipts) splitFrames(round []*verdictFrame) (divided []*verdictFrame) {
	if r == nil {
		return round
	}
	for _, g := range round {
		for rest := g.acks; len(rest) > 0; {
			first, n := r.find(&rest[0]), 1
			for n < len(rest) && r.fits(rest, n) {
				n++
			}
			part := &verdictFrame{acks: rest[:n]}
			rest = rest[n:]
			if first != nil {
				part.receipts = r
			}
			divided = append(divided, part)
		}
	}
	return divided
}

// fits reports whether an ack can share a frame with all that are before it.
func (r ackReceipts) fits(all acks, i int) bool {
	first, next := r.find(&all[0]), r.find(&all[i])
	if first == nil || next == nil {
		return first == next
	}
	return all.isRepeat(i) || i < receiptsPerFrame && next.session == first.session && all[i].sameLease(&all[0])
}

// buildRequest returns the request for acks that splitFrames has put into one frame.
func (r ackReceipts) buildRequest(all acks) *wire.AckReceipts {
	first := r.find(&all[0])
	session := first.session
	m := &wire.AckReceipts{Mailbox: all[0].mailbox, Lease: all[0].lease, Target: session.mailbox, Init: session.Init()}
	for i := range all {
		if !all.isRepeat(i) {
			m.Items = append(m.Items, wire.AckReceipt{Seq: all[i].seq, Body: r.find(&all[i]).body})
		}
	}
	m.SetLineage(first.lineage)
	return m
}
