package node

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// eraseEvery is how long a key may still lie on the disk after it was destroyed.
	eraseEvery = 24 * time.Hour
	erasePoll  = time.Minute
)

// purgeDestroyedKeys compacts destroyed keys out of the stores' files, at most once a day, until ctx ends. That
// includes keys that were destroyed before this process started.
func (n *Node) purgeDestroyedKeys(ctx context.Context) {
	last, erased := time.Time{}, uint64(0)
	for beat.Sleep(ctx, erasePoll) == nil {
		destroyed := n.membership.Placer.Changes() // a dropped group takes its secrets and its count along
		for g := range n.heldReplicas() {
			destroyed += g.machine.KeysDestroyed()
		}
		if time.Since(last) < eraseEvery || destroyed == erased && !last.IsZero() {
			continue
		}
		began := time.Now()
		wait := func() error {
			n.backups.YieldToErasure(began)
			return beat.Sleep(ctx, erasePoll)
		}
		if err := n.stores.Erase(ctx, n.o.Groups, wait); err != nil {
			if ctx.Err() == nil {
				n.log.Warn("cannot remove destroyed keys from the disk", "err", err)
			}
			continue
		}
		last, erased = time.Now(), destroyed
		n.log.Info("removed destroyed keys from the disk")
	}
}
