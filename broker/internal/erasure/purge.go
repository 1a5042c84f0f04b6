package erasure

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// purgeEvery is how long a key may still lie on the disk after it was destroyed.
	purgeEvery = 24 * time.Hour
	purgePoll  = time.Minute
)

// purgeDestroyedKeys compacts destroyed keys out of the stores' files, at most once a day, until ctx ends. That
// includes keys that were destroyed before this process started.
func (e *Service) purgeDestroyedKeys(ctx context.Context) {
	last, erased := time.Time{}, uint64(0)
	for beat.Sleep(ctx, purgePoll) == nil {
		// A dropped group takes its secrets and its count along.
		destroyed := e.o.Placer.Changes() + e.node.KeysDestroyed()
		if time.Since(last) < purgeEvery || destroyed == erased && !last.IsZero() {
			continue
		}
		began := time.Now()
		wait := func() error {
			e.o.YieldToErasure(began)
			return beat.Sleep(ctx, purgePoll)
		}
		if err := e.node.Stores().Erase(ctx, e.o.Groups, wait); err != nil {
			if ctx.Err() == nil {
				e.o.Log.Warn("cannot remove destroyed keys from the disk", "err", err)
			}
			continue
		}
		last, erased = time.Now(), destroyed
		e.o.Log.Info("removed destroyed keys from the disk")
	}
}
