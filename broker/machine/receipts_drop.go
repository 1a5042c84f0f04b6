package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// ReceiptsAtOnce limits the receipts that one [ReceiptsDrop] deletes, and that one [ReceiptsSweep] creates.
const ReceiptsAtOnce = 4_096

// ReceiptsDrop deletes the receipts up to the number Through from the queue of a target, but at most [ReceiptsAtOnce].
// [Outcome.More] reports that some of them remain, and [Outcome.Held] counts those that it deleted.
//
// A queue that is created later begins above Through. That matters after a restore, because the backup of the target's
// group may be newer than that of the outbox.
type ReceiptsDrop struct {
	Target  storage.ReceiptTarget
	Through uint64
}

// Append appends the command to an entry.
func (c *ReceiptsDrop) Append(dst []byte) []byte {
	return frame(codec.AppendUvarint(c.Target.Append(begin(dst, KindReceiptsDrop)), c.Through), len(dst))
}

func (c *ReceiptsDrop) decode(r *codec.Reader, _ *names) {
	c.Target.Read(r)
	c.Through = r.Uvarint()
	if c.Through > MaxCounter {
		r.Fail(errRange)
	}
}

func (m *Mail) dropReceipts(c *ReceiptsDrop, o *Outcome) {
	rs := &m.receipts
	q := m.rowsOf(0).receiptQueue(&c.Target)
	if c.Through > rs.last {
		rs.last = c.Through
		rs.lastDirty = true
	}
	end := min(q.Next, c.Through+1)
	if end <= q.First {
		return
	}
	o.Held = min(end-q.First, ReceiptsAtOnce)
	for range o.Held {
		m.batch.DeleteReceipt(&c.Target, q.First)
		q.First++
	}
	rs.queues[c.Target] = q
	rs.news = true
	o.More = q.First < end
}

// ReceiptsSweep creates the receipts that a deleted mailbox owes, at most [ReceiptsAtOnce] of them. [Outcome.More]
// reports that some remain. The deletion itself creates none, so it takes the same time for any number of messages.
type ReceiptsSweep struct {
	Number uint64 // of the mailbox
}

// Append appends the command to an entry.
func (c *ReceiptsSweep) Append(dst []byte) []byte {
	return frame(codec.AppendUvarint(begin(dst, KindReceiptsSweep), c.Number), len(dst))
}

func (c *ReceiptsSweep) decode(r *codec.Reader, _ *names) { c.Number = r.Uvarint() }

// recordOwedReceipts deletes the receipt cursors of a mailbox that is being deleted, and records that its messages need
// a [ReceiptsSweep].
func (m *Mail) recordOwedReceipts(mb *mailbox, rows mailboxRows) {
	if m.level < LevelReceipts {
		return
	}
	if len(rows.receiptsTaken().Groups) > 0 {
		rows.putReceiptsTaken(storage.ReceiptsTaken{})
	}
	if mb.features.Receipts > 0 {
		m.receipts.owed[mb.number] = storage.OwedReceipts{Mailbox: mb.row.ID, Index: m.index, DeletedMillis: m.now}
		m.receipts.news = true
		m.barrier = true // A sweep reads the requests from the store, so they must be written first.
	}
}

func (m *Mail) sweepReceipts(c *ReceiptsSweep, o *Outcome) {
	owed, ok := m.receipts.owed[c.Number]
	if !ok {
		var err error
		owed, err = m.reader.OwedReceipts(c.Number)
		m.recordError(err)
	}
	if owed == (storage.OwedReceipts{}) {
		return
	}
	o.More = owed.Index == m.index
	if o.More { // The requests are not written yet.
		return
	}
	rows := m.rowsOf(c.Number)
	left := ReceiptsAtOnce
	m.recordError(m.reader.ReceiptRequests(c.Number, owed.From, func(seq uint64, q *storage.ReceiptRequest) error {
		o.More = left == 0
		if o.More {
			return storage.ErrStop
		}
		left--
		owed.From = seq + 1
		m.batch.DeleteReceiptRequest(c.Number, seq)
		rows.enqueueReceipt(&q.Target, &storage.Receipt{
			Outcome: storage.ReceiptRemoved, Mailbox: owed.Mailbox, Message: q.Message, EndedMillis: owed.DeletedMillis,
		})
		return m.err
	}))
	if !o.More {
		owed = storage.OwedReceipts{}
	}
	m.receipts.owed[c.Number] = owed
	m.receipts.news = true
}
