package machine

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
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

// receiptQueue returns the bounds of a target's queue of receipts, including changes that are not written yet.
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

// putReceiptsTaken replaces the cursors that say which receipts the mailbox has taken. The next write stores them.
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

// AckReceipts is an [Ack] with sealed receipts for some of its messages. A receipt goes into the outbox only if this
// command acknowledges its message, and the message names Target. Otherwise it is ignored.
type AckReceipts struct {
	Ack
	Target  storage.ReceiptTarget
	Session SessionItem // its header is encrypted with the target's secret
	Items   []AckReceipt
}

// AckReceipt is the sealed receipt for one message.
type AckReceipt struct {
	Seq                    uint64 // ascending
	Epoch, NotAfterMinutes uint32
	Record                 []byte // the body record
}

// maxReceiptRecordBytes limits the body record of a receipt.
const maxReceiptRecordBytes = 16 << 10

// Append appends the command to an entry.
func (c *AckReceipts) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(begin(dst, KindAckReceipts), c.Principal)
	dst = appendRanges(append(append(dst, c.Mailbox[:]...), c.Lease[:]...), c.Ranges)
	dst = appendSessions(c.Target.Append(dst), []SessionItem{c.Session})
	dst = codec.AppendUvarint(dst, uint64(len(c.Items)))
	for i := range c.Items {
		it := &c.Items[i]
		dst = codec.AppendU32(codec.AppendU32(codec.AppendUvarint(dst, it.Seq), it.Epoch), it.NotAfterMinutes)
		dst = codec.AppendBytes(dst, it.Record)
	}
	return frame(dst, start)
}

func (c *AckReceipts) decode(r *codec.Reader, n *names) {
	c.Ack.decode(r, n)
	c.Target.Read(r)
	if sessions := readSessions(r, nil); len(sessions) == 1 {
		c.Session = sessions[0]
	} else {
		r.Fail(errRange)
	}
	c.Items = make([]AckReceipt, r.Count(MaxRangeMessages, 1+4+4+2))
	for i := range c.Items {
		c.Items[i] = AckReceipt{r.Uvarint(), r.U32(), r.U32(), readReceiptRecord(r)}
		if c.Items[i].Epoch == ReceiptEpoch || i > 0 && c.Items[i].Seq <= c.Items[i-1].Seq {
			r.Fail(errRange)
		}
	}
}

func readReceiptRecord(r *codec.Reader) []byte {
	record := r.Bytes(maxReceiptRecordBytes)
	if len(record) == 0 || record[0] != SchemeSealed {
		r.Fail(errUnsupported)
	}
	return record
}

// findSealed returns the receipt for a message that names a target, or nil if there is none. c may be nil.
func (c *AckReceipts) findSealed(seq uint64, target *storage.ReceiptTarget) *storage.SealedReceipt {
	if c == nil || c.Target != *target {
		return nil
	}
	i, ok := slices.BinarySearchFunc(c.Items, seq, func(it AckReceipt, seq uint64) int {
		return cmp.Compare(it.Seq, seq)
	})
	if !ok {
		return nil
	}
	return &storage.SealedReceipt{
		Session: c.Session.ID, SessionNotAfterMinutes: c.Session.NotAfterMinutes, SessionHeader: c.Session.Header,
		Epoch: c.Items[i].Epoch, NotAfterMinutes: c.Items[i].NotAfterMinutes, Record: c.Items[i].Record,
	}
}

// ackWithReceipts applies an ack that brings sealed receipts for the senders of its messages.
func (m *Mail) ackWithReceipts(c *AckReceipts, o *Outcome) {
	m.receipts.acking = c
	m.ackMessages(&c.Ack, o)
	m.receipts.acking = nil
}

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

// dropReceipts deletes a target's receipts up to c.Through from the outbox, at most ReceiptsAtOnce of them. It sets
// o.Held to their number, and o.More if some are left.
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
	if m.level < levelReceipts {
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

// sweepReceipts turns up to ReceiptsAtOnce receipt requests of a deleted mailbox into receipts that say that the
// message was removed. It sets o.More if the command must be repeated.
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
