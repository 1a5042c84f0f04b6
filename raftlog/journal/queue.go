package journal

import (
	"math"
	"sync"
	"sync/atomic"
)

// request holds records of one call. It is answered once they are durable or refused.
type request struct {
	entries []Entry // of an append
	control record  // of anything else
	group   uint16
	bytes   int // of all records, heads included
	records int
	// done is called with the answer, once, by the writer. It must not block.
	done func(error)
	held *atomic.Int64 // the counter of the queue that the request is in

	// prior is the part of the same append before this one. If that was refused, so is this one.
	prior *request
	// These belong to the writer: its answer, and whether that must wait for the mark.
	refused error
	voted   bool
}

// answer completes the request with its result, and deducts its size from the queue's total.
func (r *request) answer(err error) {
	r.refused = err
	r.held.Add(-int64(r.diskBytes()))
	r.done(err)
}

// newAppend returns a request that appends entries to a group's log. bytes is the size of their records.
func newAppend(group uint16, entries []Entry, bytes int) *request {
	return &request{group: group, entries: entries, bytes: bytes, records: len(entries)}
}

// newControl returns a request that writes one vote, truncation, base or drop record.
func newControl(rec record) *request {
	return &request{group: rec.group, control: rec, bytes: 64 + len(rec.candidate), records: 1}
}

// diskBytes returns an upper bound of what the request takes in a segment.
func (r *request) diskBytes() int { return diskBound(r.records, r.bytes) }

// queue holds the requests that wait for the writer, in order.
type queue struct {
	mu      sync.Mutex
	waiting []*request
	closed  bool
	wake    chan struct{} // holds a token when there is something to take

	heldBytes atomic.Int64 // upper bound of what all unanswered requests take on disk
}

// submitAndWait queues requests for the writer, waits for all their results, and returns the first error.
func (q *queue) submitAndWait(requests ...*request) error {
	answers := make(chan error, len(requests))
	for _, r := range requests {
		r.done = func(err error) { answers <- err }
	}
	if !q.add(requests...) {
		return ErrClosed
	}
	var first error
	for range requests {
		if err := <-answers; err != nil && first == nil {
			first = err
		}
	}
	return first
}

// add adds requests. It returns false if the queue is closed.
func (q *queue) add(requests ...*request) bool { return q.addWithin(math.MaxInt64, requests...) }

// addWithin queues requests and wakes the writer. It returns false instead if the queue is closed, or if the unanswered
// requests would then take more than limitBytes on disk.
func (q *queue) addWithin(limitBytes int64, requests ...*request) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	var sum int64
	for _, r := range requests {
		r.held = &q.heldBytes
		sum += int64(r.diskBytes())
	}
	if q.closed || q.heldBytes.Load() > limitBytes-sum {
		return false
	}
	q.heldBytes.Add(sum)
	q.waiting = append(q.waiting, requests...)
	q.signal()
	return true
}

// signal wakes the writer without blocking.
func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// takeAll moves everything in the queue to dst. closed reports whether the queue is closed.
func (q *queue) takeAll(dst []*request) (waits []*request, closed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	dst = append(dst, q.waiting...)
	clear(q.waiting)
	q.waiting = q.waiting[:0]
	return dst, q.closed
}

// close makes the queue refuse further requests. It returns false if it was closed already.
func (q *queue) close() bool {
	q.mu.Lock()
	was := q.closed
	q.closed = true
	q.mu.Unlock()
	q.signal()
	return !was
}
