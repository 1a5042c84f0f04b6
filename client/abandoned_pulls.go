package client

import (
	"context"
	"slices"
	"sync"
	"time"
)

// pullAnswerTime is how long a pull may take on a mailbox that has messages. An older one is a long poll of an empty
// mailbox, which nobody should wait for.
const pullAnswerTime = 500 * time.Millisecond

// abandonedPulls are the recent pulls whose callers have stopped waiting. A program that ends on a signal closes its
// client next, and the messages that were on their way would stay leased.
type abandonedPulls struct {
	mu    sync.Mutex
	pulls []abandonedPull
}

type abandonedPull struct {
	since        time.Time
	awaitRelease func(context.Context)
}

// add remembers how to wait for the messages of a pull, and forgets the pulls that are too old to wait for.
func (a *abandonedPulls) add(since time.Time, awaitRelease func(context.Context)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pulls = slices.DeleteFunc(a.pulls, func(p abandonedPull) bool { return time.Since(p.since) > 2*pullAnswerTime })
	a.pulls = append(a.pulls, abandonedPull{since, awaitRelease})
}

// addIfEnded remembers the nacks of a pull if ctx is done. That may be the very reason why its messages did not open.
func (a *abandonedPulls) addIfEnded(ctx context.Context, nacks *verdictResults) {
	if ctx.Err() != nil {
		a.add(time.Now(), func(ctx context.Context) { nacks.wait(ctx) })
	}
}

// awaitReleases waits until the messages of the pulls are back in their mailboxes, for at most twice pullAnswerTime.
func (a *abandonedPulls) awaitReleases() {
	a.mu.Lock()
	pulls := a.pulls
	a.pulls = nil
	a.mu.Unlock()
	ctx, stop := context.WithTimeout(context.Background(), 2*pullAnswerTime)
	defer stop()
	for _, p := range pulls {
		p.awaitRelease(ctx)
	}
}
