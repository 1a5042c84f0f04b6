package background

import (
	"sync"
	"time"
)

// Reading gets a value from a source that is usually fast, but may hang with its disk. Concurrent callers share one
// read, so a source that hangs costs one goroutine, and delays only the first callers.
type Reading[T any] struct {
	read     func() T
	patience time.Duration

	mu       sync.Mutex
	last     T
	done     chan struct{} // closed when the current read ends; nil if there is no read
	deadline time.Time     // of the current read
	closed   bool
}

// NewReading returns a reading that waits until a call of read has taken as long as patience.
func NewReading[T any](patience time.Duration, read func() T) *Reading[T] {
	return &Reading[T]{read: read, patience: patience}
}

// Get reads the value. If the source is late, it returns the last value that was read, and false.
func (r *Reading[T]) Get() (value T, fresh bool) {
	if done, deadline := r.beginRead(); done != nil {
		select {
		case <-done:
			fresh = true
		case <-time.After(time.Until(deadline)):
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last, fresh
}

// beginRead starts a read unless one is running. It returns the channel and the deadline of the current read. The
// channel is nil if there is none because the reading is closed.
func (r *Reading[T]) beginRead() (done <-chan struct{}, deadline time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.done == nil && !r.closed {
		r.done = make(chan struct{})
		r.deadline = time.Now().Add(r.patience)
		go func() { r.endRead(r.read()) }()
	}
	return r.done, r.deadline
}

// endRead stores the result of the current read, and wakes the callers who wait for it.
func (r *Reading[T]) endRead(value T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = value
	close(r.done)
	r.done = nil
}

// Close waits for the current read and prevents further reads, so that the source can be closed.
func (r *Reading[T]) Close() {
	r.mu.Lock()
	r.closed = true
	done := r.done
	r.mu.Unlock()
	if done != nil {
		<-done
	}
}
