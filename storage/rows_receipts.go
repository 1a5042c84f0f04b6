package storage

import (
	"bytes"
	"encoding/binary"

	"github.com/sealmq/sealmq/internal/codec"
)

// ReceiptTarget identifies the mailbox that gets a receipt, which may be in any mail group. Neither the number nor the
// ID is enough: a restore can reuse a number, and an import can reuse an ID.
type ReceiptTarget struct {
	Group  uint16
	Number uint64
	ID     [16]byte
}

// Append appends the encoding that keys, rows and commands share.
func (t *ReceiptTarget) Append(dst []byte) []byte {
	return append(codec.AppendU64(codec.AppendU16(dst, t.Group), t.Number), t.ID[:]...)
}

// Read reads what [ReceiptTarget.Append] appended.
func (t *ReceiptTarget) Read(r *codec.Reader) {
	*t = (ReceiptTarget{r.U16(), r.U64(), r.Array16()})
	if t.Group == 0 {
		r.Fail(errValue)
	}
}

// ReceiptRequest is a sender's request to be told how its message ends. The zero value asks for nothing.
type ReceiptRequest struct {
	Target   ReceiptTarget
	Message  [16]byte // the ID of the message
	ToldDead bool     // the sender was told that the message is a dead letter
}

// Asked reports whether the sender asked for a receipt.
func (q *ReceiptRequest) Asked() bool { return q.Target.Group != 0 }

func (q *ReceiptRequest) appendFields(dst []byte) []byte {
	dst = append(append(q.Target.Append(dst), q.Message[:]...), 0)
	if q.ToldDead {
		dst[len(dst)-1] = 1
	}
	return dst
}

func (q *ReceiptRequest) read(r *codec.Reader) {
	q.Target.Read(r)
	q.Message = r.Array16()
	q.ToldDead = r.Length(1) == 1
}

func (q *ReceiptRequest) append(dst []byte) []byte { return q.appendFields(append(dst, rowVersion)) }

func (q *ReceiptRequest) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	q.read(&r)
	return wrapDamaged("request for a receipt", r.Done())
}

// PutReceiptRequest writes a copy of a message's request. Unlike the message's own row, the copy outlasts the deletion
// of the mailbox: see [OwedReceipts].
func (b *Batch) PutReceiptRequest(number, seq uint64, q *ReceiptRequest) {
	b.v = q.append(b.v[:0])
	b.set(b.key(tableReceiptRequest).u64(number).u64(seq))
}

// DeleteReceiptRequest deletes the copy of a message's request.
func (b *Batch) DeleteReceiptRequest(number, seq uint64) {
	b.delete(b.key(tableReceiptRequest).u64(number).u64(seq))
}

// ReceiptRequests calls fn, in order, with the requests of a mailbox's messages from the sequence number from on.
func (r Reader) ReceiptRequests(number, from uint64, fn func(seq uint64, q *ReceiptRequest) error) error {
	lower := r.key(nil, tableReceiptRequest).u64(number).u64(from)
	upper := r.key(nil, tableReceiptRequest).u64(number)
	return r.scan(lower, prefixEnd(upper), func(k, row []byte) error {
		var q ReceiptRequest
		if err := q.decode(row); err != nil {
			return err
		}
		return fn(binary.BigEndian.Uint64(k[11:]), &q)
	})
}

// OwedReceipts records that a deleted mailbox had messages whose senders have not been told yet.
type OwedReceipts struct {
	Mailbox       [16]byte
	Index         uint64 // of the entry that deleted the mailbox
	DeletedMillis int64
	From          uint64 // the requests below this sequence number have been answered
}

func (w *OwedReceipts) append(dst []byte) []byte {
	dst = codec.AppendUvarint(append(append(dst, rowVersion), w.Mailbox[:]...), w.Index)
	return codec.AppendUvarint(codec.AppendU64(dst, uint64(w.DeletedMillis)), w.From)
}

func (w *OwedReceipts) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	*w = OwedReceipts{r.Array16(), r.Uvarint(), int64(r.U64()), r.Uvarint()}
	return wrapDamaged("receipts of a deleted mailbox", r.Done())
}

// PutOwedReceipts writes the record of a deleted mailbox. The zero value deletes the record.
func (b *Batch) PutOwedReceipts(number uint64, w OwedReceipts) {
	if w == (OwedReceipts{}) {
		b.delete(b.key(tableOwedReceipts).u64(number))
		return
	}
	b.v = w.append(b.v[:0])
	b.set(b.key(tableOwedReceipts).u64(number))
}

// OwedReceipts reads the record of a deleted mailbox. It returns the zero value if there is none.
func (r Reader) OwedReceipts(number uint64) (w OwedReceipts, err error) {
	err = ignoreNotFound(getRow(r.state, r.key(nil, tableOwedReceipts).u64(number), w.decode))
	return w, err
}

// MailboxesOwingReceipts returns the numbers of the deleted mailboxes that have an [OwedReceipts] record.
func (r Reader) MailboxesOwingReceipts() (numbers []uint64, err error) {
	err = r.scan(r.key(nil, tableOwedReceipts), r.key(nil, tableOwedReceipts+1), func(k, _ []byte) error {
		numbers = append(numbers, binary.BigEndian.Uint64(k[3:]))
		return nil
	})
	return numbers, err
}

// ReceiptsTaken records how far a mailbox has taken the receipts in the outboxes of the mail groups.
type ReceiptsTaken struct {
	Groups []ReceiptCursor // in ascending order of their groups
	// LateSeq is the last receipt that was stored after the end of its session. Session headers stay until it is gone.
	LateSeq uint64
}

// ReceiptCursor says that a mailbox has stored or dropped its receipts from a group up to the number Through.
type ReceiptCursor struct {
	Group   uint16
	Through uint64
}

// Through returns the number of the last receipt that was taken from a group, or 0.
func (t *ReceiptsTaken) Through(group uint16) uint64 {
	for _, c := range t.Groups {
		if c.Group == group {
			return c.Through
		}
	}
	return 0
}

func (t *ReceiptsTaken) append(dst []byte) []byte {
	dst = codec.AppendUvarint(codec.AppendUvarint(append(dst, rowVersion), t.LateSeq), uint64(len(t.Groups)))
	for _, c := range t.Groups {
		dst = codec.AppendUvarint(codec.AppendU16(dst, c.Group), c.Through)
	}
	return dst
}

func (t *ReceiptsTaken) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	*t = ReceiptsTaken{LateSeq: r.Uvarint()}
	for range r.Count(1<<16, 3) {
		t.Groups = append(t.Groups, ReceiptCursor{r.U16(), r.Uvarint()})
	}
	return wrapDamaged("receipts taken", r.Done())
}

// PutReceiptsTaken writes the cursors of a mailbox. A value without cursors deletes the row.
func (b *Batch) PutReceiptsTaken(number uint64, t *ReceiptsTaken) {
	if len(t.Groups) == 0 {
		b.delete(b.key(tableReceiptsTaken).u64(number))
		return
	}
	b.v = t.append(b.v[:0])
	b.set(b.key(tableReceiptsTaken).u64(number))
}

// ReceiptsTaken reads the cursors of a mailbox. It returns the zero value if the mailbox has taken no receipt.
func (r Reader) ReceiptsTaken(number uint64) (t ReceiptsTaken, err error) {
	var k [maxKey]byte
	err = ignoreNotFound(getRow(r.state, r.key(k[:], tableReceiptsTaken).u64(number), t.decode))
	return t, err
}

// EachReceiptsTaken calls fn with the cursors of every mailbox that has taken receipts.
func (r Reader) EachReceiptsTaken(fn func(number uint64, t *ReceiptsTaken) error) error {
	return r.scan(r.key(nil, tableReceiptsTaken), r.key(nil, tableReceiptsTaken+1), func(k, row []byte) error {
		var t ReceiptsTaken
		if err := t.decode(row); err != nil {
			return err
		}
		return fn(binary.BigEndian.Uint64(k[3:]), &t)
	})
}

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
	expectRowVersion(&r)
	*c = Receipt{ReceiptOutcome(r.U8()), r.Array16(), r.Array16(), int64(r.U64()), nil}
	if c.Outcome < ReceiptAcknowledged || c.Outcome > ReceiptRemoved {
		r.Fail(errValue)
	}
	if r.Length(1) == 1 {
		c.Sealed = &SealedReceipt{
			r.Array16(), r.U32(), bytes.Clone(r.Bytes(r.Len())), r.U32(), r.U32(), bytes.Clone(r.Bytes(r.Len())),
		}
	}
	return wrapDamaged("receipt", r.Done())
}

// target appends the encoding of a receipt's target to the key.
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
	err = getRow(r.state, r.key(k[:], tableReceipt).target(t).u64(n), c.decode)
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
	expectRowVersion(&r)
	*q = (ReceiptQueue{r.Uvarint(), r.Uvarint(), r.U32()})
	if q.First == 0 || q.Next <= q.First {
		r.Fail(errValue)
	}
	return wrapDamaged("queue of receipts", r.Done())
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
	err = ignoreNotFound(getRow(r.state, r.key(k[:], tableReceiptQueue).target(t), q.decode))
	return q, err
}

// ReceiptQueues calls fn with each queue whose target is in a group from first to last.
func (r Reader) ReceiptQueues(first, last uint16, fn func(ReceiptTarget, ReceiptQueue) error) error {
	lower := r.key(nil, tableReceiptQueue).u16(first)
	upper := prefixEnd(r.key(nil, tableReceiptQueue).u16(last))
	return r.scan(lower, upper, func(k, row []byte) error {
		var t ReceiptTarget
		var q ReceiptQueue
		rest := codec.NewReader(k[3:])
		t.Read(&rest)
		if rest.Done() != nil {
			return wrapDamaged("queue of receipts", errValue)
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
	err = ignoreNotFound(getRow(r.state, r.key(nil, tableReceiptQueue), func(row []byte) (err error) {
		n, err = decodeNumber(row)
		return err
	}))
	return n, err
}
