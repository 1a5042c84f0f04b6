package machine

import (
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// asideQueue finds the first message of an order, from what the store has and what has changed since the last write.
type asideQueue struct {
	from, to storage.AsideKey   // the store has none that counts below from
	stored   []storage.AsideKey // the next ones in the store
	all      bool               // the store has none after these
	own      []storage.AsideKey // of changed messages, which may have changed again
}

// fewQueues is how many queues a mailbox keeps after a write. Each change of a parked message visits all of them.
const fewQueues = 16

// asideAhead is how many places a queue reads at a time.
const asideAhead = 256

// queue returns the queue that a place belongs to. It must be the place of a ready message, or be in one of the orders
// storage.AsideEnds and storage.AsideHolding. A queue costs nothing until it is needed for the first time.
func (as *aside) queue(k storage.AsideKey) *asideQueue {
	from := storage.AsideKey{Order: k.Order}
	to := storage.AsideKey{Order: k.Order + 1}
	if k.Order <= storage.AsideLow { // each key epoch has its own
		from.By = k.By
		to = storage.AsideKey{Order: k.Order, By: k.By + 1}
	}
	for _, q := range as.queues {
		if q.to == to {
			return q
		}
	}
	q := &asideQueue{from: from, to: to}
	for _, m := range as.changed {
		if k, ok := q.place(m); ok {
			q.own = append(q.own, k)
		}
	}
	slices.SortFunc(q.own, compareAsideKeys)
	as.queues = append(as.queues, q)
	return q
}

// place returns the place of a message in the queue, as [storage.Aside.Keys] would. ok is false if it has none.
func (q *asideQueue) place(m *asideMessage) (k storage.AsideKey, ok bool) {
	k = storage.AsideKey{Order: q.from.Order, Seq: m.seq()}
	switch state := m.span().State; k.Order {
	case storage.AsideEnds:
		k.By = uint64(m.address[0].NotAfterMinutes)
		return k, state != storage.SpanLeased && state != storage.SpanDone
	case storage.AsideHolding:
		return k, m.turn == storage.DeadHolding
	default:
		k.By = uint64(m.address[0].Epoch)
		return k, state == storage.SpanReturned && k.By == q.from.By && k.Order == m.rules.Priority.Index()
	}
}

// note adds the place of a message that has changed.
func (q *asideQueue) note(m *asideMessage) {
	if k, ok := q.place(m); ok {
		q.add(k)
	}
}

// has reports whether a place of own is still that of its message.
func (q *asideQueue) has(as *aside, k storage.AsideKey) bool {
	m := as.changed[k.Seq]
	if m == nil {
		return false
	}
	now, ok := q.place(m)
	return ok && now == k
}

func compareAsideKeys(a, b storage.AsideKey) int {
	return cmp.Or(cmp.Compare(a.By, b.By), cmp.Compare(a.Seq, b.Seq))
}

func (q *asideQueue) add(k storage.AsideKey) {
	if n := len(q.own); n == 0 || compareAsideKeys(q.own[n-1], k) < 0 {
		q.own = append(q.own, k)
	} else if i, found := slices.BinarySearchFunc(q.own, k, compareAsideKeys); !found {
		q.own = slices.Insert(q.own, i, k)
	}
}

func (q *asideQueue) first(rows mailboxRows, as *aside) (first storage.AsideKey, ok bool) {
	for len(q.own) > 0 && !q.has(as, q.own[0]) {
		q.own = q.own[1:]
	}
	for rows.err == nil {
		for len(q.stored) > 0 && as.changed[q.stored[0].Seq] != nil {
			q.stored = q.stored[1:]
		}
		if len(q.stored) > 0 || q.all {
			break
		}
		q.readAhead(rows)
	}
	switch {
	case len(q.stored) == 0 && len(q.own) == 0:
		return first, false
	case len(q.stored) == 0 || len(q.own) > 0 && compareAsideKeys(q.own[0], q.stored[0]) < 0:
		return q.own[0], true
	}
	return q.stored[0], true
}

func (q *asideQueue) readAhead(rows mailboxRows) {
	q.stored, q.all = q.stored[:0], true
	rows.failed(rows.reader.AsideKeys(rows.mailbox, q.from, q.to, func(k storage.AsideKey) error {
		q.stored = append(q.stored, k)
		if len(q.stored) < asideAhead {
			return nil
		}
		q.all = false
		return storage.ErrStop
	}))
	if n := len(q.stored); n > 0 {
		q.from = q.stored[n-1]
		q.from.Seq++
	}
}

// written forgets what the queue knows of the store. It remembers below which place nothing is left: otherwise the next
// search would pass over every row that was deleted there.
func (q *asideQueue) written() {
	if len(q.stored) > 0 {
		q.from = q.stored[0]
	}
	if len(q.own) > 0 && compareAsideKeys(q.own[0], q.from) < 0 {
		q.from = q.own[0]
	}
	q.stored, q.own, q.all = nil, nil, false
}
