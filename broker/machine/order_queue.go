package machine

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

var errKeyQueue = fmt.Errorf("%w: the queue of an ordering key does not match its messages", storage.ErrDamaged)

// keyQueue is the queue of one ordering key: the sequence numbers of its live messages, except for dead letters that
// were passed. Only the start of a long queue is in memory.
type keyQueue struct {
	key    [8]byte
	count  uint64
	seqs   []uint64 // all of the queue below unread, ascending; between commands it includes the first message
	unread uint64
	added  []uint64 // the numbers from unread on that have joined the queue since the last write, ascending
	leased []uint64 // ascending; all have the same lease, apart from those that are leased in any order
	stored storage.OrderKey

	spilled int // how many of leased are spilled

	dead, stalledUntil uint64 // see storage.OrderKey

	changed bool // the queue is in ordering.changed

	// These fields describe the current command.
	moved     bool   // the queue is in ordering.moved
	resuming  bool   // the next move is that of moveInKey
	cut       uint64 // the lowest number that was returned from the lease, or 0
	displaced uint64 // the message that was first until a requeued dead letter went ahead of it, or 0

	room [5]uint64 // for seqs and leased, so that a short queue needs a single allocation
}

func newKeyQueue(key [8]byte) *keyQueue {
	q := &keyQueue{key: key, unread: math.MaxUint64}
	q.seqs = q.room[:0:4]
	q.leased = q.room[4:4]
	return q
}

func compareKeyQueues(a, b *keyQueue) int {
	return cmp.Compare(binary.BigEndian.Uint64(a.key[:]), binary.BigEndian.Uint64(b.key[:]))
}

// keyReadAhead is how many sequence numbers a queue reads at a time, and how many it keeps in memory after a write.
var keyReadAhead = 256

func (q *keyQueue) add(seq uint64) {
	if q.displaced == 0 && len(q.seqs) > 0 && seq < q.seqs[0] {
		q.displaced = q.seqs[0]
	}
	if uint64(len(q.seqs)) == q.count {
		q.unread = math.MaxUint64
	}
	q.count++
	if seq < q.unread {
		q.seqs = insertSeq(q.seqs, seq)
	} else {
		q.added = insertSeq(q.added, seq)
	}
}

func (q *keyQueue) remove(seq uint64) {
	q.count--
	if seq < q.unread {
		q.seqs = removeSeq(q.seqs, seq)
	} else {
		q.added = removeSeq(q.added, seq)
	}
}

// firstSeq returns the first sequence number of a queue that is not empty.
func (q *keyQueue) firstSeq(rows mailboxRows, ps *parkedSet) uint64 { return q.seqAt(rows, ps, 0) }

// seqAt returns the sequence number at an index below count. It returns 0 after a failure.
func (q *keyQueue) seqAt(rows mailboxRows, ps *parkedSet, i int) uint64 {
	for i >= len(q.seqs) {
		if rows.err != nil || q.unread == math.MaxUint64 {
			rows.recordError(errKeyQueue)
			return 0
		}
		q.readAhead(rows, ps)
	}
	return q.seqs[i]
}

// findAfter returns the lowest number of the queue above seq, without reading the numbers before it.
func (q *keyQueue) findAfter(rows mailboxRows, ps *parkedSet, seq uint64) (next uint64, ok bool) {
	if i, _ := slices.BinarySearch(q.seqs, seq+1); i < len(q.seqs) {
		return q.seqs[i], true
	}
	next = math.MaxUint64
	if i, _ := slices.BinarySearch(q.added, seq+1); i < len(q.added) {
		next = q.added[i]
	}
	if uint64(len(q.seqs)+len(q.added)) < q.count {
		rows.recordError(rows.parkedRows.Queued(rows.mailbox, q.key, max(seq+1, q.unread), func(stored uint64) error {
			if !ps.stillQueued(stored) {
				return nil
			}
			next = min(next, stored)
			return storage.ErrStop
		}))
	}
	return next, next != math.MaxUint64
}

// stillQueued reports whether a message that the store has in a queue has not left it since the last write.
func (ps *parkedSet) stillQueued(seq uint64) bool {
	m := ps.changed[seq]
	return m == nil || !m.isDone() && m.turn != storage.DeadPassed
}

// readAhead moves the next part of the queue into seqs.
func (q *keyQueue) readAhead(rows mailboxRows, ps *parkedSet) {
	known := len(q.seqs)
	from := q.unread
	left := keyReadAhead
	q.unread = math.MaxUint64
	if uint64(known+len(q.added)) < q.count {
		rows.recordError(rows.parkedRows.Queued(rows.mailbox, q.key, from, func(seq uint64) error {
			if ps.stillQueued(seq) {
				q.seqs = append(q.seqs, seq)
			}
			if uint64(len(q.seqs)) == q.count {
				return storage.ErrStop
			}
			left--
			if left > 0 {
				return nil
			}
			q.unread = seq + 1
			return storage.ErrStop
		}))
	}
	if n, _ := slices.BinarySearch(q.added, q.unread); n > 0 {
		q.seqs = append(q.seqs, q.added[:n]...)
		q.added = q.added[n:]
		slices.Sort(q.seqs[known:])
		q.seqs = slices.Compact(q.seqs) // A dead letter may have left the queue and joined it again.
	}
}

// afterWrite forgets the queue's pending changes once the store has them, and keeps at most keyReadAhead numbers in
// memory.
func (q *keyQueue) afterWrite() {
	q.changed = false
	q.added = nil
	if len(q.seqs) > keyReadAhead {
		q.unread = q.seqs[keyReadAhead]
		q.seqs = slices.Clone(q.seqs[:keyReadAhead])
	}
}

// insertSeq adds a number to an ascending list that lacks it.
func insertSeq(seqs []uint64, seq uint64) []uint64 {
	if n := len(seqs); n == 0 || seqs[n-1] < seq {
		return append(seqs, seq)
	}
	i, _ := slices.BinarySearch(seqs, seq)
	return slices.Insert(seqs, i, seq)
}

// removeSeq removes a number from an ascending list, if it is there.
func removeSeq(seqs []uint64, seq uint64) []uint64 {
	switch i, found := slices.BinarySearch(seqs, seq); {
	case !found:
		return seqs
	case i == 0 && len(seqs) > 1:
		return seqs[1:]
	default:
		return slices.Delete(seqs, i, i+1)
	}
}
