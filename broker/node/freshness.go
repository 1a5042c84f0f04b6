package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/beat"
)

const (
	// FreshFor is how long a node decides by the grants that it has. It counts from when the node asked the leader how
	// far the control group had come. After that time, a grant that the node knows may have been removed long ago.
	FreshFor = 10 * time.Second
	// freshEvery is how often a node with fresh grants asks again. A node that got no answer asks again after
	// freshRetry, and then less and less often.
	freshEvery, freshRetry = time.Second, 10 * time.Millisecond
)

// freshness says until when this node may decide by what it has of the control group.
type freshness struct {
	// since is when this node asked for the committed index that it has applied by now.
	since atomic.Pointer[time.Time]
}

func (f *freshness) holds() bool {
	at := f.since.Load()
	return at != nil && passed(*at) < FreshFor
}

// passed returns how much time has passed by the monotonic clock, or by the wall clock if that says more. While a
// computer is suspended, only one of them goes on.
func passed(since time.Time) time.Duration {
	now := time.Now()
	return max(now.Sub(since), now.Round(0).Sub(since.Round(0)))
}

// keepFresh keeps this node's grants fresh. Again and again, it asks which index the leader of the control group has
// committed, and waits until that is applied here.
func (c *Control) keepFresh(ctx context.Context) {
	pause := freshRetry
	for ctx.Err() == nil {
		if c.freshen(ctx) {
			pause = freshEvery
		} else {
			pause = min(2*pause, freshEvery/4)
		}
		select {
		case <-ctx.Done():
		case <-c.led: // the new leader may answer where the old one did not
		case <-time.After(beat.Until(pause)):
		}
	}
}

func (c *Control) freshen(ctx context.Context) bool {
	asked := time.Now()
	index, err := c.log.ReadIndex(ctx)
	if err != nil {
		return false
	}
	for c.log.Status().Applied < index {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(freshRetry):
		}
		if passed(asked) >= FreshFor {
			return false
		}
	}
	c.freshness.since.Store(&asked)
	return true
}

// Fresh reports whether this node may decide rights. A node that was cut off may not know that a grant was removed.
func (c *Control) Fresh() bool { return c.freshness.holds() }
