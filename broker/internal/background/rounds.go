package background

import (
	"context"
	"sync"
)

// Rounds lets many callers share few runs of a function. One run is under way at a time, and the callers that come
// meanwhile share the next. The zero value is ready for use.
type Rounds[T any] struct {
	mu      sync.Mutex
	running bool
	next    *round[T] // has not begun; nil if nobody waits
}

type round[T any] struct {
	done   chan struct{}
	result T
}

// Join returns the result of a run that begins after the call. All callers must pass the same function, which must end
// by itself.
func (r *Rounds[T]) Join(ctx context.Context, run func() T) (result T, err error) {
	r.mu.Lock()
	if r.next == nil {
		r.next = &round[T]{done: make(chan struct{})}
	}
	joined, idle := r.next, !r.running
	r.running = true
	r.mu.Unlock()
	if idle {
		go r.runWanted(run)
	}
	select {
	case <-joined.done:
		return joined.result, nil
	case <-ctx.Done():
		return result, context.Cause(ctx)
	}
}

// runWanted runs one round after the other, until nobody waits.
func (r *Rounds[T]) runWanted(run func() T) {
	for {
		r.mu.Lock()
		current := r.next
		r.next = nil
		r.running = current != nil
		r.mu.Unlock()
		if current == nil {
			return
		}
		current.result = run()
		close(current.done)
	}
}
