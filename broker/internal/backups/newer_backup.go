package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
)

// After "sealmq recover", a backup may have messages that only the lost nodes had. The recovered group then lacks that
// backup's point. The recovery marks a comparison as due in the backup row, and the leader records there what it finds,
// until an operator dismisses it or the backup is pruned. The command only previews the result, because it may be
// unable to read the destination.

const (
	// leaderPatience is how long a comparison waits for the groups to have leaders.
	leaderPatience = 10 * time.Second
	// newerRecheck is how often the leader looks whether a newer backup is still there.
	newerRecheck = time.Minute
)

// compareWithBackups makes a due comparison and watches its result, while this node leads the control group.
func (b *Service) compareWithBackups(ctx context.Context) {
	control := b.node.Control()
	var rechecked time.Time
	for background.NextBeat(ctx, b.pollInterval()) == nil {
		seen := control.Backups().Backups
		isDue := seen.Comparison.Due || len(seen.Newer) > 0 && time.Since(rechecked) >= newerRecheck
		if !isDue || control.MustLead() != nil {
			continue
		}
		at, stop := b.whileDestination(ctx, seen.Destination)
		limited, cancel := context.WithTimeoutCause(at, checkTimeout, errors.New("it takes too long"))
		if !seen.Comparison.Due {
			b.forgetPruned(limited, &seen)
		} else if newer, err := b.findNewerBackup(limited, &seen); at.Err() == nil {
			b.recordComparison(at, newer, err)
		}
		rechecked = time.Now()
		cancel()
		stop()
	}
}

// findNewerBackup returns the newest backup whose point some groups lack. With an error, other groups may lack it too.
func (b *Service) findNewerBackup(ctx context.Context, seen *storage.Backups) (storage.NewerBackup, error) {
	store, err := b.openDestination(seen.Destination)
	if err != nil {
		return storage.NewerBackup{}, err
	}
	defer store.Close()
	for l, err := range backup.Recent(ctx, store, b.o.Cluster, backup.SignerOf(seen.Secret), seen.Comparison.From) {
		var lacking storage.GroupSet
		if err == nil {
			lacking, err = b.findLackingGroups(ctx, l, seen.Comparison.From)
		}
		if lacking != 0 {
			return storage.NewerBackup{Number: l.Number, Run: l.Run, Groups: lacking}, err
		} else if err != nil {
			return storage.NewerBackup{}, err
		}
	}
	return storage.NewerBackup{}, nil
}

// findLackingGroups asks the leaders which groups lack the point of a backup. It returns an error too if some are
// silent. While a comparison is due, groups keep the points of the backups after the number from.
func (b *Service) findLackingGroups(ctx context.Context, l *backup.List, from uint64,
) (lacking storage.GroupSet, _ error) {
	isKept := l.Number > from && b.node.NowMillis()-l.Time().UnixMilli() < machine.PointMillis
	var silent storage.GroupSet
	for group := range uint16(b.o.Groups + 1) {
		if !l.IsOlder(group) {
			silent |= 1 << group
		}
	}
	for began := time.Now(); ; {
		for _, group := range silent.List() {
			call := &peerrpc.LacksPoint{Group: group, Point: l.Point, IsKept: isKept}
			if b.o.Peers.Call(ctx, b.node.Leader(group), call) != nil {
				continue
			}
			silent &^= 1 << group
			if call.Lacks {
				lacking |= 1 << group
			}
		}
		if silent == 0 {
			return lacking, nil
		} else if time.Since(began) >= leaderPatience || beat.Sleep(ctx, activePoll) != nil {
			return lacking, fmt.Errorf("group %v has no leader", silent)
		}
	}
}

// HandleLacksPoint says whether a group that this node leads has never come to a point.
func (b *Service) HandleLacksPoint(_ string, call *peerrpc.LacksPoint) (err error) {
	g, unpin := b.node.PinReplica(call.Group)
	defer unpin()
	if g == nil || g.MustLead() != nil {
		return peerrpc.ErrRefused
	}
	if !call.IsKept {
		call.Lacks, err = g.Rows().LacksPoint(call.Point)
		return err
	}
	has, err := g.Rows().HasPoint(call.Point)
	call.Lacks = !has
	return err
}

// recordComparison records how an attempt has ended. After a failure, it waits until the next one is due.
func (b *Service) recordComparison(ctx context.Context, newer storage.NewerBackup, failure error) {
	err := b.updateRow(ctx, func(row *storage.Backups) error {
		if !row.Comparison.Due {
			return errOvertaken
		}
		if newer.Number != 0 {
			row.Newer = addNewerBackup(row.Newer, newer)
		}
		if failure == nil {
			row.Comparison = storage.BackupComparison{}
		} else {
			row.Comparison.Failure = failure.Error()
		}
		return nil
	})
	switch {
	case err != nil: // The next poll tries again, on this node or on the next leader.
	case failure != nil:
		b.warnHourly(failure.Error(), "cannot compare the recovered cluster with its backups", "err", failure)
		beat.Sleep(ctx, ledgerRetry)
	case newer.Number != 0:
		b.o.Log.Warn("a backup is newer than the recovered groups; stop the prune job, and run: sealmq doctor",
			"backup", newer.Number, "groups", newer.Groups.String())
	}
}

// addNewerBackup returns a list that also has a backup. If it is full, the oldest gives way.
func addNewerBackup(all []storage.NewerBackup, newer storage.NewerBackup) []storage.NewerBackup {
	all = slices.Clone(all)
	if i := slices.IndexFunc(all, func(n storage.NewerBackup) bool { return n.Run == newer.Run }); i >= 0 {
		all[i].Groups |= newer.Groups
		return all
	}
	return append(all[max(len(all)+1-storage.NewerBackups, 0):], newer)
}

// forgetPruned removes the newer backups from the row that the destination no longer has.
func (b *Service) forgetPruned(ctx context.Context, seen *storage.Backups) {
	store, err := b.openDestination(seen.Destination)
	if err != nil { // The tests of the destination report such errors.
		return
	}
	defer store.Close()
	for _, newer := range seen.Newer {
		gone, _ := backup.IsGone(ctx, store, b.o.Cluster, backup.SignerOf(seen.Secret), newer.Number, newer.Run)
		if !gone {
			continue
		}
		b.updateRow(ctx, func(row *storage.Backups) error { // After an error, the next look records it.
			if row.Destination != seen.Destination {
				return errOvertaken
			}
			row.Newer = slices.DeleteFunc(slices.Clone(row.Newer),
				func(n storage.NewerBackup) bool { return n == newer })
			return nil
		})
	}
}

// abandonedNewerBackup returns a note if a change of the destination may leave a newer backup behind.
func abandonedNewerBackup(row *storage.Backups, address string) []string {
	if address == row.Destination || len(row.Newer) == 0 && !row.Comparison.Due {
		return nil
	}
	return []string{"The former destination may have a backup that is newer than the recovered cluster. Doctor stops " +
		"reporting it unless it is at this destination too."}
}
