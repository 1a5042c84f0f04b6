package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// FreshFor is how long a node may authorize requests with its copy of the grants. The period starts when the node
	// asks the leader for the control group's commit index. After this period, the copy may contain grants that have
	// been removed.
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

// isFresh reports whether the grants were confirmed as current less than [FreshFor] ago.
func (f *freshness) isFresh() bool {
	at := f.since.Load()
	return at != nil && elapsedSince(*at) < FreshFor
}

// elapsedSince returns how much time has passed by the monotonic clock, or by the wall clock if that says more. While a
// computer is suspended, only one of them goes on.
func elapsedSince(since time.Time) time.Duration {
	now := time.Now()
	return max(now.Sub(since), now.Round(0).Sub(since.Round(0)))
}

// keepGrantsFresh keeps this node's grants fresh. Again and again, it asks which index the leader of the control group
// has committed, and waits until that is applied here.
func (c *Control) keepGrantsFresh(ctx context.Context) {
	pause := freshRetry
	for ctx.Err() == nil {
		if c.refreshGrants(ctx) {
			pause = freshEvery
		} else {
			pause = min(2*pause, freshEvery/4)
		}
		select {
		case <-ctx.Done():
		case <-c.leaderChanged: // the new leader may answer where the old one did not
		case <-time.After(beat.Until(pause)):
		}
	}
}

// refreshGrants asks the leader for the control group's commit index, waits until that is applied here, and marks the
// grants as fresh. It reports whether it has succeeded.
func (c *Control) refreshGrants(ctx context.Context) bool {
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
		if elapsedSince(asked) >= FreshFor {
			return false
		}
	}
	c.freshness.since.Store(&asked)
	return true
}

// Fresh reports whether this node's grants are recent enough to authorize requests. A partitioned node may have missed
// the removal of a grant.
func (c *Control) Fresh() bool { return c.freshness.isFresh() }

// ServedControl is the control group as it decides the requests of clients.
type ServedControl struct{ *Control }

// Fresh is also false while a recovered cluster is fetching the blocks and removed grants that it may have missed.
func (c ServedControl) Fresh() bool { return c.Control.Fresh() && !c.Backups().Replay.HoldsClients() }
