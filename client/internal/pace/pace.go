// Package pace limits how often, how long and how concurrently the client works: backoff, default deadlines and
// fan-out.
package pace

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	backoffFirst = 10 * time.Millisecond
	BackoffMost  = 500 * time.Millisecond
	// WaitMost bounds a wait that a node asks for: the limit behind it may be lifted meanwhile.
	WaitMost = time.Minute
	// DefaultTimeout ends calls whose context has no deadline.
	DefaultTimeout = 30 * time.Second
)

// Backoff spaces out attempts. The wait doubles each time, and half of it is random, so that clients that lost the same
// node do not all turn to the next one at once.
type Backoff struct{ Attempts int }

// Next returns how long to wait before the next attempt. atLeast is the time that a node asked for.
func (b *Backoff) Next(atLeast time.Duration) time.Duration {
	wait := BackoffMost
	if b.Attempts < 6 {
		wait = backoffFirst << b.Attempts
	}
	b.Attempts++
	return max(wait/2+rand.N(wait/2+1), min(atLeast, WaitMost))
}

// needsDeadline is false for a nil context, too, which the first request refuses.
func needsDeadline(ctx context.Context) bool {
	if ctx == nil {
		return false
	}
	_, has := ctx.Deadline()
	return !has
}

// WithDeadline gives a context without a deadline the default one.
func WithDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if !needsDeadline(ctx) {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, DefaultTimeout)
}

// WhileAnswered is WithDeadline for a call of many requests: the default timeout restarts whenever answered is called.
func WhileAnswered(ctx context.Context) (_ context.Context, answered, stop func()) {
	return WhileAnsweredWithin(ctx, 0)
}

// WhileAnsweredWithin is WhileAnswered with a timeout that also applies within a deadline. Zero stands for the default.
func WhileAnsweredWithin(ctx context.Context, timeout time.Duration) (_ context.Context, answered, stop func()) {
	if timeout <= 0 {
		if !needsDeadline(ctx) {
			return ctx, func() {}, func() {}
		}
		timeout = DefaultTimeout
	}
	ctx, cancel := context.WithCancelCause(ctx)
	late := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	return ctx, func() { late.Reset(timeout) }, func() { late.Stop(); cancel(nil) }
}

// SeveralAtOnce calls do with each item, so that some work while others wait for nodes and disks.
func SeveralAtOnce[T any](items []T, do func(T)) {
	const several = 8
	AtOnce(several, items, func(item T) bool {
		do(item)
		return true
	})
}

// AtOnce calls do with the items in their order, in at most limit goroutines. It begins no further call once one has
// returned false.
func AtOnce[T any](limit int, items []T, do func(T) (goOn bool)) {
	var taken atomic.Int64
	var all sync.WaitGroup
	for range min(limit, len(items)) {
		all.Go(func() {
			for n := taken.Add(1); n <= int64(len(items)); n = taken.Add(1) {
				if !do(items[n-1]) {
					taken.Store(int64(len(items)))
				}
			}
		})
	}
	all.Wait()
}
