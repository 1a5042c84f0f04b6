package backend

import (
	"context"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	thawLookEvery = 250 * time.Millisecond
	// frozenAfter is the gap between two looks that shows that the process has not run.
	frozenAfter = time.Second
)

// A thawWatch knows since when the process has run without a freeze. A serverless platform freezes it between requests,
// and it cannot try to connect meanwhile.
type thawWatch struct {
	mu       sync.Mutex
	lookedAt time.Time
	thawedAt time.Time
}

func (w *thawWatch) watchClock(ctx context.Context) {
	for pause := time.Duration(0); beat.Sleep(ctx, pause) == nil; pause = beat.Until(thawLookEvery) {
		w.findLastThaw()
	}
}

// findLastThaw returns the end of the last freeze, or the start of the watch. It looks itself, because a request may be
// the first thing that runs after a freeze.
func (w *thawWatch) findLastThaw() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if now.Sub(w.lookedAt) >= frozenAfter {
		w.thawedAt = now
	}
	w.lookedAt = now
	return w.thawedAt
}
