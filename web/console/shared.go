package console

import (
	"context"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
)

const (
	// After a scan, the nodes rest for this many times as long as it took. So a process keeps them busy for a fixed
	// share of the time, however large the cluster is. Pages that refresh themselves have the longer rest.
	restOfRefreshed = 300
	restOfRequested = 30
	// A scan is repeated at most every scanEvery. One that a refresh should not repeat is kept for scanLife.
	scanEvery, scanLife = 5 * time.Second, 24 * time.Hour
	// scanWait is how long a page waits for all its scans, before it shows the previous results.
	scanWait = 150 * time.Millisecond
	// scanWithin is the time limit of a scan, and also the longest rest.
	scanWithin = 5 * time.Minute
	// scanIdle is how long a scan that nobody asks for is kept. It may have the names of erased mailboxes.
	scanIdle = 2 * scanWithin
)

// A scan is the result of reading much from the cluster.
type scan[T any] struct {
	Value   T
	At      time.Time // zero until a scan has succeeded
	Err     error     // of the last scan
	Running bool
}

// shared keeps a scan for all sessions, and repeats it in the background while somebody asks for it.
type shared[T any] struct {
	rest time.Duration // a factor

	mu      sync.Mutex
	last    scan[T]
	ended   time.Time
	took    time.Duration
	expired bool          // the next request starts a scan, although the rest is not over
	done    chan struct{} // of the running scan, or nil
	idle    *time.Timer   // drops the result
}

// get returns the newest result. It starts a scan with read if the last one is older than maxAge, and the nodes have
// rested.
func (s *shared[T]) get(v *visit, maxAge time.Duration, read func(context.Context) (T, error)) scan[T] {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle == nil {
		s.idle = time.AfterFunc(scanIdle, s.dropResult)
	}
	s.idle.Reset(scanIdle)
	rest := max(maxAge, min(s.rest*s.took, scanWithin))
	if s.last.Err != nil {
		rest = scanEvery
	}
	if s.done == nil && (s.expired || time.Since(s.ended) >= rest) {
		done := make(chan struct{})
		s.done, s.expired, s.last.Running, v.started = done, false, true, append(v.started, done)
		if v.waitUntil.IsZero() {
			v.waitUntil = time.Now().Add(scanWait)
		}
		go s.run(read)
		s.mu.Unlock()
		select {
		case <-done:
		case <-time.After(time.Until(v.waitUntil)):
		}
		s.mu.Lock()
	}
	return s.last
}

func (s *shared[T]) run(read func(context.Context) (T, error)) {
	ctx, cancel := context.WithTimeout(context.Background(), scanWithin)
	defer cancel()
	began := time.Now()
	value, err := read(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended, s.took, s.last.Err, s.last.Running = time.Now(), time.Since(began), err, false
	if err == nil {
		s.last.Value, s.last.At = value, began
	}
	close(s.done)
	s.done = nil
}

func (s *shared[T]) dropResult() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = scan[T]{Running: s.last.Running}
	s.expired = true
}

// expire makes the next request start a scan, because somebody has changed what it reads.
func (s *shared[T]) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expired = true
}

// sharedLists has the scans of the lists that can be too long to read for each page.
type sharedLists struct {
	unhealthy shared[*client.Survey]
	// A service asks about its mailboxes one by one, so its scan takes far longer than the nodes work for it.
	ownUnhealthy shared[*client.Survey]

	mailboxes shared[[]mailboxRow]
	grants    shared[[]admin.Grant]
	blocks    shared[[]admin.Block]
	accounts  shared[[]admin.Account]
}

func newSharedLists() *sharedLists {
	l := new(sharedLists)
	l.unhealthy.rest, l.ownUnhealthy.rest = restOfRefreshed, restOfRequested
	l.mailboxes.rest, l.grants.rest = restOfRequested, restOfRequested
	l.blocks.rest, l.accounts.rest = restOfRequested, restOfRequested
	return l
}

func (l *sharedLists) expire() {
	l.unhealthy.expire()
	l.ownUnhealthy.expire()
	l.mailboxes.expire()
	l.grants.expire()
	l.blocks.expire()
	l.accounts.expire()
}
