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
	pulls []*pullCall
}

// add remembers a pull whose caller has stopped waiting, and forgets those that are too old to wait for.
func (a *abandonedPulls) add(p *pullCall) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pulls = slices.DeleteFunc(a.pulls, func(old *pullCall) bool { return time.Since(old.began) > 2*pullAnswerTime })
	a.pulls = append(a.pulls, p)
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
