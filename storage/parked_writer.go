package storage

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
)

// ParkedWriter adds the changes of one mailbox's parked messages to a batch. It writes each index in key order, which
// spares the memtable most of its searches.
//
// Messages mostly leave an index at its front, where every search for the first message would have to pass their
// tombstones. So from time to time the writer deletes the front as a range, which searches skip in one step. The rows
// are the same either way, so replicas need not agree on when that happens.
type ParkedWriter struct {
	batch   *Batch
	number  uint64
	changes [parkedLists][]parkedChange
}

const (
	// messageRows stands for the rows of the messages themselves, where they are treated like one more index.
	messageRows = ParkedSpilledByKey + 1
	parkedLists = messageRows + 1

	// trimEvery is the lowest number of deletions from an index for each range. See [Batch.deleteRange] for the cost.
	trimEvery = 1024
)

// Tombstones counts the rows that were deleted from each index of a mailbox since its front was last examined.
type Tombstones [parkedLists]uint16

// parkedChange puts or deletes one row of an index.
type parkedChange struct {
	by, seq uint64
	put     bool
}

// compareChanges orders changes by key. If a row is both deleted and put, it stays.
func compareChanges(a, b parkedChange) int {
	switch {
	case a.by != b.by:
		return cmp.Compare(a.by, b.by)
	case a.seq != b.seq || a.put == b.put:
		return cmp.Compare(a.seq, b.seq)
	case a.put:
		return 1
	}
	return -1
}

var parkedWriters = sync.Pool{New: func() any { return new(ParkedWriter) }}

// WriteParked returns a writer, which must be finished. A batch may have only one for each mailbox, and that may change
// each message only once.
func (b *Batch) WriteParked(number uint64) *ParkedWriter {
	w := parkedWriters.Get().(*ParkedWriter)
	w.batch = b
	w.number = number
	return w
}

// Put writes a parked message. before identifies its existing index rows.
func (w *ParkedWriter) Put(a *Parked, before ParkedRows) {
	b := w.batch
	b.v = a.append(b.v[:0])
	b.set(w.keyOf(messageRows, parkedChange{seq: a.Seq}))
	w.addChange(ParkedKey{Order: messageRows, Seq: a.Seq}, true)
	w.updateIndexes(a.Seq, before, a.Rows())
}

// Delete deletes all rows of a parked message.
func (w *ParkedWriter) Delete(rows ParkedRows) {
	seq := max(rows.Keys[0].Seq, rows.Keys[1].Seq)
	w.addChange(ParkedKey{Order: messageRows, Seq: seq}, false)
	w.updateIndexes(seq, rows, ParkedRows{})
}

// updateIndexes writes or queues the changes that turn a message's index rows from before into now.
func (w *ParkedWriter) updateIndexes(seq uint64, before, now ParkedRows) {
	if b := w.batch; before.ID != now.ID {
		if before.ID != ([16]byte{}) {
			b.delete(b.key(tableParkedID).u64(w.number).bytes(before.ID[:]))
		}
		if now.ID != ([16]byte{}) {
			b.v = appendNumber(b.v[:0], seq)
			b.set(b.key(tableParkedID).u64(w.number).bytes(now.ID[:]))
		}
	}
	for i := range now.Keys {
		if before.Keys[i] != now.Keys[i] {
			w.addChange(before.Keys[i], false)
			w.addChange(now.Keys[i], true)
		}
	}
}

// addChange queues the insertion or deletion of an index row until Finish. It ignores the zero key.
func (w *ParkedWriter) addChange(k ParkedKey, put bool) {
	if k != (ParkedKey{}) {
		w.changes[k.Order] = append(w.changes[k.Order], parkedChange{k.By, k.Seq, put})
	}
}

// Finish completes the changes and updates the mailbox's counts. The writer must not be used afterwards.
func (w *ParkedWriter) Finish(tombstones *Tombstones) {
	for order := range parkedLists {
		if changes := w.changes[order]; len(changes) > 0 {
			w.writeIndex(order, changes, &tombstones[order])
			w.changes[order] = changes[:0]
		}
	}
	w.batch = nil
	parkedWriters.Put(w)
}

// writeIndex adds the queued changes of one index to the batch, in key order. After enough deletions, it deletes the
// front of the index as one range.
func (w *ParkedWriter) writeIndex(order ParkedOrder, changes []parkedChange, tombstones *uint16) {
	slices.SortFunc(changes, compareChanges)
	for _, c := range changes {
		if !c.put && *tombstones < trimEvery {
			*tombstones++
		}
	}
	if *tombstones == trimEvery && !changes[0].put {
		*tombstones = 0
		changes = changes[w.deleteFront(order, changes):]
	}
	b := w.batch
	b.v = b.v[:0]
	for _, c := range changes {
		if !c.put {
			b.delete(w.keyOf(order, c))
		} else if order != messageRows {
			b.set(w.keyOf(order, c))
		}
	}
}

// deleteFront replaces the first changes with one range, as far as they delete the first stored rows of an index. It
// returns how many it has replaced.
func (w *ParkedWriter) deleteFront(order ParkedOrder, changes []parkedChange) (n int) {
	b := w.batch
	start := bytes.Clone(w.keyOf(order, parkedChange{}))
	end := prefixEnd(w.keyOf(order, changes[len(changes)-1]))
	b.keepError(scan(b.stores.dbs[State], start, end, func(stored, _ []byte) error {
		if n == len(changes) || changes[n].put || !bytes.Equal(stored, w.keyOf(order, changes[n])) {
			return ErrStop
		}
		n++
		return nil
	}))
	if n > 0 {
		last := changes[n-1]
		b.deleteRange(start, w.keyOf(order, parkedChange{by: last.by, seq: last.seq + 1}))
	}
	return n
}

// keyOf returns the key of a row, which is valid until the batch makes another.
func (w *ParkedWriter) keyOf(order ParkedOrder, c parkedChange) key {
	if order == messageRows {
		return w.batch.key(tableParked).u64(w.number).u64(c.seq)
	}
	return w.batch.key(tableParkedOrder).parked(w.number, ParkedKey{order, c.by, c.seq})
}
