package backups

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
)

// erasureDelay is how long a backup may keep erased mailboxes and destroyed keys on a node's disk.
const erasureDelay = 5 * time.Minute

// pointRows are the rows of a group at a point.
type pointRows struct {
	*storage.Hold
	point      backup.ID
	of         Machine // distinguishes the replica from an earlier one of the same group
	since      time.Time
	taken      bool        // a reader has the rows; the runner's lock guards this field
	superseded atomic.Bool // the replica has come to a later point
}

// KeepPoint takes over the rows of a group at a point, in place of those at an earlier point, and closes done when no
// run needs them. The node calls it while the group's state machine applies the point.
func (b *Service) KeepPoint(group uint16, of Machine, point [16]byte, rows storage.Reader, done io.Closer) {
	hold, err := storage.NewHold(rows, done)
	r := b.runner
	r.mu.Lock()
	defer r.mu.Unlock()
	if before := r.points[group]; before != nil {
		before.superseded.Store(true)
		before.Release()
	}
	if err == nil { // Otherwise a run that needs the rows fails.
		r.points[group] = &pointRows{Hold: hold, point: point, of: of, since: time.Now()}
	}
}

// HeldPoint returns the rows of a replica whose live bodies a backup may still read, or nil.
func (b *Service) HeldPoint(group uint16, of Machine) *storage.Hold {
	b.runner.mu.Lock()
	defer b.runner.mu.Unlock()
	if at := b.runner.points[group]; at != nil && at.of == of && !at.Released() {
		return at.Hold
	}
	return nil
}

// YieldToErasure takes the rows away from a backup that has delayed a scrub of the stores for erasureDelay. The node
// calls it whenever a scrub has to wait.
func (b *Service) YieldToErasure(scrubBegan time.Time) {
	for _, s := range b.runner.listReaders() {
		if min(time.Since(scrubBegan), time.Since(s.at.since)) >= b.o.ErasureDelay {
			s.yieldRows(exactness.Erasure, errErasureHeld)
		}
	}
}

// releasePoints releases the rows that are not needed.
func (r *runner) releasePoints(needed func(*pointRows) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for group, at := range r.points {
		if !needed(at) {
			at.Release()
			delete(r.points, group)
		}
	}
}

// awaitPoint waits for the rows of a group at a point, which the caller has to release.
func (r *runner) awaitPoint(ctx context.Context, g Replica, point backup.ID) (*pointRows, error) {
	var passed uint64 // an entry after which the group had the point
	for {
		late := passed > 0 && g.Machine().Applied().Index >= passed
		if at := r.takePoint(g, point); at != nil {
			return at, nil
		}
		switch has, err := g.Rows().HasPoint(point); {
		case err != nil:
			return nil, err
		case late:
			return nil, errors.New("the node was restarted, or got the group, during the backup")
		case has && passed == 0:
			applied, _, _ := g.Rows().Applied() // after an error, the next poll tries again
			passed = applied.Index
		}
		if err := beat.Sleep(ctx, fastPoll); err != nil {
			return nil, err
		}
	}
}

// takePoint claims the kept rows of a replica at a point. It returns nil if there are none, or if a reader already has
// them.
func (r *runner) takePoint(g Replica, point backup.ID) *pointRows {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := r.points[g.ID()]
	if at == nil || at.taken || at.point != point || at.of != g.Machine() {
		return nil
	}
	at.taken = true
	return at
}
