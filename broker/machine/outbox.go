package machine

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// A message that asks for a receipt puts one into its group's outbox, in the entry in which the message ends. The
// receipt's target may be in another group, and no entry spans two groups. Three steps store each receipt once,
// whichever nodes lead and fail:
//
//  1. The outbox's leader sends the receipts to the leader of the target's group, which proposes a [ReceiptsPut].
//  2. That command stores the receipts and advances the target's cursor together. It skips what the cursor has passed.
//  3. The outbox's leader learns from the answer how far the cursor has come, and proposes a [ReceiptsDrop].
//
// The receipts in a target's queue have consecutive numbers. A new queue begins above every number that the group has
// used, so a cursor stays valid although an empty queue has no row.

// receipts holds the rows about receipts that have changed since the last write. Reads of the store do not see them.
type receipts struct {
	last      uint64 // no receipt has a higher number
	lastDirty bool
	queues    map[storage.ReceiptTarget]storage.ReceiptQueue
	taken     map[uint64]storage.ReceiptsTaken // by the number of the target
	owed      map[uint64]storage.OwedReceipts  // by the number of the deleted mailbox

	acking *AckReceipts // the command that is being applied, if it is one

	news    bool          // something has changed in this call of Apply
	changed chan struct{} // see Mail.ReceiptsChanged
}

func (rs *receipts) open(rows storage.Reader) (err error) {
	*rs = receipts{
		queues: map[storage.ReceiptTarget]storage.ReceiptQueue{}, taken: map[uint64]storage.ReceiptsTaken{},
		owed: map[uint64]storage.OwedReceipts{}, changed: make(chan struct{}, 1),
	}
	rs.last, err = rows.LastReceipt()
	return err
}

// announceChanges signals the changes of a call of Apply.
func (rs *receipts) announceChanges() {
	if !rs.news {
		return
	}
	rs.news = false
	select {
	case rs.changed <- struct{}{}:
	default:
	}
}

// writeRows puts the changed rows into the batch, which must be committed before the next command is applied.
func (rs *receipts) writeRows(b *storage.Batch) {
	if rs.lastDirty {
		rs.lastDirty = false
		b.PutLastReceipt(rs.last)
	}
	if len(rs.queues)+len(rs.taken)+len(rs.owed) == 0 {
		return
	}
	for _, t := range slices.SortedFunc(maps.Keys(rs.queues), compareTargets) {
		b.PutReceiptQueue(&t, rs.queues[t])
	}
	for _, number := range slices.Sorted(maps.Keys(rs.taken)) {
		b.PutReceiptsTaken(number, new(rs.taken[number]))
	}
	for _, number := range slices.Sorted(maps.Keys(rs.owed)) {
		b.PutOwedReceipts(number, rs.owed[number])
	}
	clear(rs.queues)
	clear(rs.taken)
	clear(rs.owed)
}

func compareTargets(a, b storage.ReceiptTarget) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Number, b.Number), bytes.Compare(a.ID[:], b.ID[:]))
}

// ReceiptsChanged returns a channel that receives a value after an outbox or a cursor of the group has changed. Call
// [Mail.WriteOut] before reading the rows.
func (m *Mail) ReceiptsChanged() <-chan struct{} { return m.receipts.changed }

// AnnounceReceiptsOn replaces the channel of [Mail.ReceiptsChanged] with one that has room for one value. Call it
// before the first Apply.
func (m *Mail) AnnounceReceiptsOn(changed chan struct{}) { m.receipts.changed = changed }

func (r mailboxRows) receiptQueue(t *storage.ReceiptTarget) storage.ReceiptQueue {
	q, ok := r.receipts.queues[*t]
	if !ok {
		var err error
		q, err = r.reader.ReceiptQueue(t)
		r.recordError(err)
	}
	return q
}

// enqueueReceipt appends a receipt to the queue of its target.
func (r mailboxRows) enqueueReceipt(t *storage.ReceiptTarget, c *storage.Receipt) {
	rs := &r.receipts
	q := r.receiptQueue(t)
	rs.last++
	if q.Len() == 0 {
		q = storage.ReceiptQueue{First: rs.last, Next: rs.last}
	}
	r.batch.PutReceipt(t, q.Next, c)
	q.Next++
	if s := c.Sealed; s != nil {
		q.Epoch = min(cmp.Or(q.Epoch, s.Epoch), s.Epoch)
		// Such a row takes the memory of many ordinary ones.
		r.pending.parked += (len(s.SessionHeader) + len(s.Record)) / (rowsPerParked * pendingRowBytes)
	}
	rs.queues[*t] = q
	rs.lastDirty = true
	rs.news = true
}

// receiptsTaken returns the cursors of the mailbox. The caller may change them.
func (r mailboxRows) receiptsTaken() storage.ReceiptsTaken {
	t, ok := r.receipts.taken[r.mailbox]
	if !ok {
		var err error
		t, err = r.reader.ReceiptsTaken(r.mailbox)
		r.recordError(err)
	}
	return t
}

func (r mailboxRows) putReceiptsTaken(t storage.ReceiptsTaken) {
	r.receipts.taken[r.mailbox] = t
	r.receipts.news = true
}

// owesReceipt reports whether a message in this state gets a receipt when it ends. The sender of a dead letter has been
// told already.
func owesReceipt(s storage.SpanState) bool {
	return s != spanFresh && s != storage.SpanDead && s != storage.SpanDone
}

// updateReceipt tracks whether a message owes a receipt as its state changes, and puts the receipt into the outbox when
// the message ends or is dead-lettered.
func (mb *mailbox) updateReceipt(rows mailboxRows, m *parkedMessage, from, to storage.Span) {
	request, died := &m.rules.Receipt, to.State == storage.SpanDead
	switch before, after := owesReceipt(from.State), owesReceipt(to.State); {
	case after && !before:
		mb.features.Receipts++
		rows.batch.PutReceiptRequest(rows.mailbox, m.seq(), request)
	case before && !after:
		mb.features.Receipts--
		rows.batch.DeleteReceiptRequest(rows.mailbox, m.seq())
		if died && request.ToldDead {
			break
		}
		c := storage.Receipt{
			Outcome: outcomeOf(to), Mailbox: mb.row.ID, Message: request.Message, EndedMillis: rows.now,
		}
		if c.Outcome == storage.ReceiptAcknowledged {
			c.Sealed = rows.receipts.acking.findSealed(m.seq(), &request.Target)
		}
		rows.enqueueReceipt(&request.Target, &c)
	}
	request.ToldDead = request.ToldDead || died
}

// withdrawRequest makes a parked message that is about to be deleted end without a receipt.
func (mb *mailbox) withdrawRequest(rows mailboxRows, m *parkedMessage) {
	if m.rules.Receipt.Asked() && owesReceipt(m.span().State) {
		mb.features.Receipts--
		rows.batch.DeleteReceiptRequest(rows.mailbox, m.seq())
	}
	m.rules.Receipt = storage.ReceiptRequest{}
}

// outcomeOf returns the outcome of a parked message that was dead-lettered or has left the mailbox.
func outcomeOf(s storage.Span) storage.ReceiptOutcome {
	switch {
	case s.State == storage.SpanDead:
		return storage.ReceiptDead
	case s.Ref != storage.NoRef:
		return storage.ReceiptAcknowledged
	case s.Reason == storage.DeadExpired:
		return storage.ReceiptExpired
	}
	return storage.ReceiptRemoved
}
