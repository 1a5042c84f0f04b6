package machine

import (
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// parkedCursor finds the first parked message of an index by merging the stored keys with the pending changes.
type parkedCursor struct {
	from, to  storage.ParkedKey   // the range of the index that is not read yet
	stored    []storage.ParkedKey // keys that were read ahead
	exhausted bool                // the store has no further keys
	changed   []storage.ParkedKey // of changed messages, which may have changed again
}

// maxKeptCursors is the number of cursors that a mailbox keeps after a write. Each change of a parked message visits
// all of them.
const maxKeptCursors = 16

// parkedReadAhead is the number of index keys or parked messages that one scan reads.
const parkedReadAhead = 256

// cursorFor returns the cursor for the index of k, and creates it on first use. The index must be that of ready
// messages of one priority and key epoch, storage.ParkedByExpiry or storage.ParkedHolding.
func (ps *parkedSet) cursorFor(k storage.ParkedKey) *parkedCursor {
	from := storage.ParkedKey{Order: k.Order}
	to := storage.ParkedKey{Order: k.Order + 1}
	if k.Order <= storage.ParkedLow { // each key epoch has its own
		from.By = k.By
		to = storage.ParkedKey{Order: k.Order, By: k.By + 1}
	}
	for _, q := range ps.cursors {
		if q.to == to {
			return q
		}
	}
	q := &parkedCursor{from: from, to: to}
	for _, m := range ps.changed {
		if k, ok := q.keyOf(m); ok {
			q.changed = append(q.changed, k)
		}
	}
	slices.SortFunc(q.changed, compareParkedKeys)
	ps.cursors = append(ps.cursors, q)
	return q
}

// keyOf returns a message's key in the cursor's index, as [storage.Parked.Keys] would. ok is false if the message is
// not in that index.
func (q *parkedCursor) keyOf(m *parkedMessage) (k storage.ParkedKey, ok bool) {
	k = storage.ParkedKey{Order: q.from.Order, Seq: m.seq()}
	switch state := m.span().State; k.Order {
	case storage.ParkedByExpiry:
		k.By = uint64(m.address[0].NotAfterMinutes)
		return k, state != storage.SpanLeased && state != storage.SpanDone
	case storage.ParkedHolding:
		return k, m.turn == storage.DeadHolding
	default:
		k.By = uint64(m.address[0].Epoch)
		return k, state == storage.SpanReturned && k.By == q.from.By && k.Order == m.rules.Priority.Index()
	}
}

// noteChanged adds the key of a changed message, if the message is in the cursor's index.
func (q *parkedCursor) noteChanged(m *parkedMessage) {
	if k, ok := q.keyOf(m); ok {
		q.addKey(k)
	}
}

// isCurrent reports whether a changed message still has the key k.
func (q *parkedCursor) isCurrent(ps *parkedSet, k storage.ParkedKey) bool {
	m := ps.changed[k.Seq]
	if m == nil {
		return false
	}
	now, ok := q.keyOf(m)
	return ok && now == k
}

func compareParkedKeys(a, b storage.ParkedKey) int {
	return cmp.Or(cmp.Compare(a.By, b.By), cmp.Compare(a.Seq, b.Seq))
}

func (q *parkedCursor) addKey(k storage.ParkedKey) {
	if n := len(q.changed); n == 0 || compareParkedKeys(q.changed[n-1], k) < 0 {
		q.changed = append(q.changed, k)
	} else if i, found := slices.BinarySearchFunc(q.changed, k, compareParkedKeys); !found {
		q.changed = slices.Insert(q.changed, i, k)
	}
}

func (q *parkedCursor) firstKey(rows mailboxRows, ps *parkedSet) (first storage.ParkedKey, ok bool) {
	for len(q.changed) > 0 && !q.isCurrent(ps, q.changed[0]) {
		q.changed = q.changed[1:]
	}
	for rows.err == nil {
		for len(q.stored) > 0 && ps.changed[q.stored[0].Seq] != nil {
			q.stored = q.stored[1:]
		}
		if len(q.stored) > 0 || q.exhausted {
			break
		}
		q.readAhead(rows)
	}
	switch {
	case len(q.stored) == 0 && len(q.changed) == 0:
		return first, false
	case len(q.stored) == 0 || len(q.changed) > 0 && compareParkedKeys(q.changed[0], q.stored[0]) < 0:
		return q.changed[0], true
	}
	return q.stored[0], true
}

func (q *parkedCursor) readAhead(rows mailboxRows) {
	q.stored = q.stored[:0]
	q.exhausted = true
	rows.recordError(rows.reader.ParkedKeys(rows.mailbox, q.from, q.to, func(k storage.ParkedKey) error {
		q.stored = append(q.stored, k)
		if len(q.stored) < parkedReadAhead {
			return nil
		}
		q.exhausted = false
		return storage.ErrStop
	}))
	if n := len(q.stored); n > 0 {
		q.from = q.stored[n-1]
		q.from.Seq++
	}
}

// afterWrite drops the cached keys. It keeps their lower bound, so that the next scan skips the tombstones before it.
func (q *parkedCursor) afterWrite() {
	if len(q.stored) > 0 {
		q.from = q.stored[0]
	}
	if len(q.changed) > 0 && compareParkedKeys(q.changed[0], q.from) < 0 {
		q.from = q.changed[0]
	}
	q.stored = nil
	q.changed = nil
	q.exhausted = false
}
