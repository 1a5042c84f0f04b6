package client

import (
	"context"
	"math/rand/v2"
	"time"
)

const (
	backoffFirst = 10 * time.Millisecond
	backoffMost  = 500 * time.Millisecond
	// waitMost bounds a wait that a node asks for: the limit behind it may be lifted meanwhile.
	waitMost = time.Minute
	// defaultTimeout ends calls whose context has no deadline.
	defaultTimeout = 30 * time.Second
)

// backoff spaces out attempts. The wait doubles each time, and half of it is random, so that clients that lost the same
// node do not all turn to the next one at once.
type backoff struct{ attempts int }

// next returns how long to wait before the next attempt. atLeast is the time that a node asked for.
func (b *backoff) next(atLeast time.Duration) time.Duration {
	wait := backoffMost
	if b.attempts < 6 {
		wait = backoffFirst << b.attempts
	}
	b.attempts++
	return max(wait/2+rand.N(wait/2+1), min(atLeast, waitMost))
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// needsDeadline is false for a nil context, too, which the first request refuses.
func needsDeadline(ctx context.Context) bool {
	if ctx == nil {
		return false
	}
	_, has := ctx.Deadline()
	return !has
}

// withDeadline gives a context without a deadline the default one.
func withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if !needsDeadline(ctx) {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, defaultTimeout)
}

// whileAnswered is withDeadline for a call of many requests: the default time begins anew whenever answered is called.
func whileAnswered(ctx context.Context) (_ context.Context, answered, stop func()) {
	if !needsDeadline(ctx) {
		return ctx, func() {}, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	late := time.AfterFunc(defaultTimeout, func() { cancel(context.DeadlineExceeded) })
	return ctx, func() { late.Reset(defaultTimeout) }, func() { late.Stop(); cancel(nil) }
}
