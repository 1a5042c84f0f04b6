package sqs

import (
	"context"
	"sync"
	"time"
)

const (
	// queueFresh is how long the attributes of a queue are used before the cluster is asked again. It is the time that
	// a change needs to reach other sidecars.
	queueFresh = time.Second
	// maxCachedQueues limits the memory of the cache.
	maxCachedQueues = 4096
)

// queueCache remembers queues for queueFresh, by the names of their mailboxes. Concurrent requests for one queue share
// one lookup. Errors are not remembered. The zero value is ready for use.
type queueCache struct {
	mu      sync.Mutex
	lookups map[string]*queueLookup
}

// queueLookup is one attempt to look up a queue. Its results may be read after done is closed.
type queueLookup struct {
	done      chan struct{}
	queue     *queue
	err       error
	abandoned bool // the request that made the attempt went away, so err says nothing about the queue

	expires time.Time // zero while the attempt runs; guarded by the cache's mutex
	// lastWait is the queue's default wait, as of the last lookup that succeeded. The mutex guards it too.
	lastWait time.Duration
}

// get returns the remembered queue, or calls lookUp, which must use ctx.
func (qc *queueCache) get(ctx context.Context, mailbox string, lookUp func() (*queue, error)) (*queue, error) {
	for {
		now := time.Now()
		l, mine := qc.join(mailbox, now)
		if mine {
			return qc.run(ctx, l, now, lookUp)
		}
		select {
		case <-l.done:
			if !l.abandoned {
				return l.queue, l.err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// join returns the current lookup of a mailbox. If it is a new one, mine is true and the caller must run it.
func (qc *queueCache) join(mailbox string, now time.Time) (l *queueLookup, mine bool) {
	qc.mu.Lock()
	defer qc.mu.Unlock()
	l = qc.lookups[mailbox]
	if l != nil && (l.expires.IsZero() || now.Before(l.expires)) {
		return l, false
	}
	if qc.lookups == nil || l == nil && len(qc.lookups) >= maxCachedQueues {
		qc.lookups = map[string]*queueLookup{}
	}
	next := &queueLookup{done: make(chan struct{})}
	if l != nil {
		next.lastWait = l.lastWait
	}
	qc.lookups[mailbox] = next
	return next, true
}

func (qc *queueCache) run(ctx context.Context, l *queueLookup, began time.Time, lookUp func() (*queue, error),
) (*queue, error) {
	l.abandoned = true // in case lookUp panics
	defer func() {
		qc.mu.Lock()
		defer qc.mu.Unlock()
		if l.expires = began; l.queue != nil {
			l.expires, l.lastWait = began.Add(queueFresh), l.queue.wait
		}
		close(l.done)
	}()
	l.queue, l.err = lookUp()
	l.abandoned = l.err != nil && ctx.Err() != nil
	return l.queue, l.err
}

// findLastWait returns the default wait that a queue is last known to have had, or 0.
func (qc *queueCache) findLastWait(mailbox string) time.Duration {
	qc.mu.Lock()
	defer qc.mu.Unlock()
	if l := qc.lookups[mailbox]; l != nil {
		return l.lastWait
	}
	return 0
}

// forget drops what is known about a mailbox. Later requests do not use the result of a lookup that is still running.
func (qc *queueCache) forget(mailbox string) {
	qc.mu.Lock()
	defer qc.mu.Unlock()
	delete(qc.lookups, mailbox)
}
