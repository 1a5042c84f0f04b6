package client

import "github.com/sealmq/sealmq/wire"

// receiptKeys answers with the mailbox that a message names for its receipt, or with the one that the test has chosen.
func (b *fakeBox) receiptKeys(m *wire.ReceiptResolve) wire.Message {
	target, _ := b.messages[m.Seq-wire.SeqBase(b.f.incarn)-1].item.Header.ReceiptTo()
	for _, other := range b.f.boxes {
		if other.id == target.ID && other.decoy != nil {
			return other.decoy.resolve()
		} else if other.id == target.ID {
			return other.resolve()
		}
	}
	return refuseWith(wire.CodeNotFound)
}

// ackReceipts acknowledges the messages, and drops their receipts.
func (b *fakeBox) ackReceipts(principal string, m *wire.AckReceipts) wire.Message {
	var seqs []wire.SeqRange
	for _, item := range m.Items {
		seqs = wire.AddSeq(seqs, item.Seq)
	}
	return b.settle(principal, m.Lease, seqs, func(x *fakeMessage) { x.state = stateAcked })
}
