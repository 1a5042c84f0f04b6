package storage

import (
	"cmp"
	"math"
)

// splitRowsAtOnce is how many rows SplitReceipts writes in one batch.
const splitRowsAtOnce = 1024

// commitIfLarge commits a batch that has become large.
func (b *Batch) commitIfLarge() error {
	if b.Len() < splitRowsAtOnce {
		return nil
	}
	return b.commitState()
}

// SplitReceipts renumbers the groups that requests for receipts, outboxes and cursors name. Call it once, after a
// [Split] of each of the backup's mail groups.
func (s *Stores) SplitReceipts(groups int, heirs Heirs) error {
	if heirs == 1 {
		return nil
	}
	r := receiptSplit{stores: s, heirs: heirs, found: map[mailboxIn]uint16{}}
	for group := 1; group <= groups; group++ { // first, because it reads cursors that name the old groups
		if err := r.splitOutbox(uint16(group)); err != nil {
			return err
		}
	}
	for group := 1; group <= groups*int(heirs); group++ {
		b, rows := s.NewBatch(uint16(group)), s.Reader(uint16(group))
		if err := cmp.Or(r.retargetRequests(rows, b), r.copyCursorsToHeirs(rows, b),
			b.commitState(), b.Close()); err != nil {
			return err
		}
	}
	return nil
}

type receiptSplit struct {
	stores *Stores
	heirs  Heirs
	found  map[mailboxIn]uint16
}

type mailboxIn struct {
	group uint16
	id    [16]byte
}

// heirWith is [Stores.HeirWith] with a cache. A deleted mailbox belongs to the first heir.
func (r *receiptSplit) heirWith(group uint16, id [16]byte) (in uint16, err error) {
	in, known := r.found[mailboxIn{group, id}]
	if !known {
		in, _, err = r.stores.HeirWith(group, r.heirs, id)
		r.found[mailboxIn{group, id}] = in
	}
	return in, ignoreNotFound(err)
}

// retarget changes the group of a receipt's target to the heir that now has the mailbox.
func (r *receiptSplit) retarget(t *ReceiptTarget) (err error) {
	t.Group, err = r.heirWith(t.Group, t.ID)
	return err
}

// splitOutbox moves each receipt to the heir that has the mailbox of its message, which supplies the name in the
// receipt.
func (r *receiptSplit) splitOutbox(group uint16) error {
	first, last := r.heirs.Of(group)
	old, closer := r.stores.Snapshot(first)
	defer closer.Close()
	var batches []*Batch
	for id := first; id <= last; id++ {
		b := r.stores.NewBatch(id)
		defer b.Close()
		batches = append(batches, b)
	}
	batches[0].deleteRange(old.key(nil, tableReceipt), old.key(nil, tableReceipt+1))
	batches[0].deleteRange(old.key(nil, tableReceiptQueue).u8(0), old.key(nil, tableReceiptQueue+1))
	err := old.ReceiptQueues(1, math.MaxUint16, func(t ReceiptTarget, q ReceiptQueue) error {
		return r.splitQueue(group, old, t, q, batches)
	})
	for _, b := range batches {
		err = cmp.Or(err, b.commitState())
	}
	return err
}

// splitQueue divides the receipts of a queue that their target has not taken. Each heir inherits the target's cursor,
// so each heir's queue begins behind that cursor.
func (r *receiptSplit) splitQueue(group uint16, old Reader, t ReceiptTarget, q ReceiptQueue, batches []*Batch) error {
	target := t
	if err := r.retarget(&target); err != nil {
		return err
	}
	taken, err := r.stores.Reader(target.Group).ReceiptsTaken(target.Number)
	if err != nil {
		return err
	}
	from := max(q.First, taken.Through(group)+1)
	parts := make([]ReceiptQueue, len(batches))
	for i := range parts {
		parts[i] = ReceiptQueue{First: from, Next: from, Epoch: q.Epoch}
	}
	for n := from; n < q.Next; n++ {
		c, err := old.Receipt(&t, n)
		if err != nil {
			return err
		}
		in, err := r.heirWith(group, c.Mailbox)
		if err != nil {
			return err
		}
		i := in - batches[0].group
		batches[i].PutReceipt(&target, parts[i].Next, &c)
		parts[i].Next++
		if err := batches[i].commitIfLarge(); err != nil {
			return err
		}
	}
	for i, part := range parts {
		if part.Len() > 0 {
			batches[i].PutReceiptQueue(&target, part)
		}
	}
	return nil
}

// retargetRequests rewrites the requests for receipts, in the parked messages and in their copies.
func (r *receiptSplit) retargetRequests(rows Reader, b *Batch) error {
	var a Parked
	err := rows.scan(rows.key(nil, tableParked), rows.key(nil, tableParked+1), func(k, row []byte) error {
		if err := a.decode(row); err != nil || !a.Rules.Receipt.Asked() {
			return err
		}
		err := r.retarget(&a.Rules.Receipt.Target)
		b.v = a.append(b.v[:0])
		b.set(k)
		return cmp.Or(err, b.commitIfLarge())
	})
	if err != nil {
		return err
	}
	lower, upper := rows.key(nil, tableReceiptRequest), rows.key(nil, tableReceiptRequest+1)
	return rows.scan(lower, upper, func(k, row []byte) error {
		var q ReceiptRequest
		if err := q.decode(row); err != nil {
			return err
		}
		err := r.retarget(&q.Target)
		b.v = q.append(b.v[:0])
		b.set(k)
		return cmp.Or(err, b.commitIfLarge())
	})
}

// copyCursorsToHeirs gives every heir of a group the cursor of that group.
func (r *receiptSplit) copyCursorsToHeirs(rows Reader, b *Batch) error {
	return rows.EachReceiptsTaken(func(number uint64, old *ReceiptsTaken) error {
		taken := ReceiptsTaken{LateSeq: old.LateSeq}
		for _, c := range old.Groups {
			for id, last := r.heirs.Of(c.Group); id <= last; id++ {
				taken.Groups = append(taken.Groups, ReceiptCursor{id, c.Through})
			}
		}
		b.PutReceiptsTaken(number, &taken)
		return b.commitIfLarge()
	})
}
