package storage

import (
	"bytes"

	"github.com/sealmq/sealmq/internal/codec"
)

// A mail group keeps the receipts for its messages in an outbox until their targets have taken them. The outbox has one
// queue for each target. Its rows contain no mailbox name and no principal.

// ReceiptOutcome says how a message ended. The numbers are those of the protocol.
type ReceiptOutcome uint8

// The outcomes of a message.
const (
	ReceiptAcknowledged ReceiptOutcome = 1
	ReceiptExpired      ReceiptOutcome = 2
	ReceiptDead         ReceiptOutcome = 3
	ReceiptRemoved      ReceiptOutcome = 4
)

// Receipt is a row of the outbox.
type Receipt struct {
	Outcome          ReceiptOutcome
	Mailbox, Message [16]byte // the IDs of the message's mailbox and of the message
	EndedMillis      int64
	Sealed           *SealedReceipt // nil unless the receiver attached one to its ack
}

// SealedReceipt is a message for the target that a receiver has sealed.
type SealedReceipt struct {
	Session                [16]byte
	SessionNotAfterMinutes uint32
	// SessionHeader is encrypted with the target's secret, so erasing the target also makes this receipt unreadable.
	SessionHeader          []byte
	Epoch, NotAfterMinutes uint32
	Record                 []byte // the body record
}

func (c *Receipt) append(dst []byte) []byte {
	dst = append(append(append(dst, rowVersion, byte(c.Outcome)), c.Mailbox[:]...), c.Message[:]...)
	dst = codec.AppendU64(dst, uint64(c.EndedMillis))
	s := c.Sealed
	if s == nil {
		return append(dst, 0)
	}
	dst = codec.AppendU32(append(append(dst, 1), s.Session[:]...), s.SessionNotAfterMinutes)
	dst = codec.AppendU32(codec.AppendU32(codec.AppendBytes(dst, s.SessionHeader), s.Epoch), s.NotAfterMinutes)
	return codec.AppendBytes(dst, s.Record)
}

func (c *Receipt) decode(row []byte) error {
	r := codec.NewReader(row)
	version(&r)
	*c = Receipt{ReceiptOutcome(r.U8()), r.Array16(), r.Array16(), int64(r.U64()), nil}
	if c.Outcome < ReceiptAcknowledged || c.Outcome > ReceiptRemoved {
		r.Fail(errValue)
	}
	if r.Length(1) == 1 {
		c.Sealed = &SealedReceipt{
			r.Array16(), r.U32(), bytes.Clone(r.Bytes(r.Len())), r.U32(), r.U32(), bytes.Clone(r.Bytes(r.Len())),
		}
	}
	return damaged("receipt", r.Done())
}

func (k key) target(t *ReceiptTarget) key { return t.Append(k) }

// PutReceipt writes the receipt with the number n in the queue of a target.
func (b *Batch) PutReceipt(t *ReceiptTarget, n uint64, c *Receipt) {
	b.v = c.append(b.v[:0])
	b.set(b.key(tableReceipt).target(t).u64(n))
}

// DeleteReceipt deletes a receipt.
func (b *Batch) DeleteReceipt(t *ReceiptTarget, n uint64) {
	b.delete(b.key(tableReceipt).target(t).u64(n))
}

// Receipt reads a receipt.
func (r Reader) Receipt(t *ReceiptTarget, n uint64) (c Receipt, err error) {
	var k [maxKey]byte
	err = get(r.state, r.key(k[:], tableReceipt).target(t).u64(n), c.decode)
	return c, err
}

// ReceiptQueue says that the outbox has the receipts with the numbers in [First, Next) for a target. An empty queue has
// no row.
type ReceiptQueue struct {
	First, Next uint64
	Epoch       uint32 // the lowest key epoch of a sealed receipt that was added to the queue; 0 if none was
}

// Len returns the number of receipts in the queue.
func (q ReceiptQueue) Len() uint64 { return q.Next - q.First }

func (q *ReceiptQueue) append(dst []byte) []byte {
	return codec.AppendU32(codec.AppendUvarint(codec.AppendUvarint(append(dst, rowVersion), q.First), q.Next), q.Epoch)
}

func (q *ReceiptQueue) decode(row []byte) error {
	r := codec.NewReader(row)
	version(&r)
	*q = (ReceiptQueue{r.Uvarint(), r.Uvarint(), r.U32()})
	if q.First == 0 || q.Next <= q.First {
		r.Fail(errValue)
	}
	return damaged("queue of receipts", r.Done())
}

// PutReceiptQueue writes the row of a queue, or deletes it if the queue is empty.
func (b *Batch) PutReceiptQueue(t *ReceiptTarget, q ReceiptQueue) {
	if q.Len() == 0 {
		b.delete(b.key(tableReceiptQueue).target(t))
		return
	}
	b.v = q.append(b.v[:0])
	b.set(b.key(tableReceiptQueue).target(t))
}

// ReceiptQueue reads the queue of a target, which may be empty.
func (r Reader) ReceiptQueue(t *ReceiptTarget) (q ReceiptQueue, err error) {
	var k [maxKey]byte
	err = optional(get(r.state, r.key(k[:], tableReceiptQueue).target(t), q.decode))
	return q, err
}

// ReceiptQueues calls fn with each queue whose target is in a group from first to last.
func (r Reader) ReceiptQueues(first, last uint16, fn func(ReceiptTarget, ReceiptQueue) error) error {
	lower := r.key(nil, tableReceiptQueue).u16(first)
	upper := after(r.key(nil, tableReceiptQueue).u16(last))
	return r.scan(lower, upper, func(k, row []byte) error {
		var t ReceiptTarget
		var q ReceiptQueue
		rest := codec.NewReader(k[3:])
		t.Read(&rest)
		if rest.Done() != nil {
			return damaged("queue of receipts", errValue)
		}
		if err := q.decode(row); err != nil {
			return err
		}
		return fn(t, q)
	})
}

// PutLastReceipt writes a number that no receipt of the group has exceeded.
func (b *Batch) PutLastReceipt(n uint64) {
	b.v = appendNumber(b.v[:0], n)
	b.set(b.key(tableReceiptQueue))
}

// LastReceipt reads what [Batch.PutLastReceipt] wrote, or 0 if the group has never had a receipt.
func (r Reader) LastReceipt() (n uint64, err error) {
	err = optional(get(r.state, r.key(nil, tableReceiptQueue), func(row []byte) (err error) {
		n, err = decodeNumber(row)
		return err
	}))
	return n, err
}
