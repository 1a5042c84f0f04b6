package backups

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
)

// After "sealmq recover", the control group may lack erasures and losses of access that the lost nodes had written to
// the destination. The recovery marks a replay as due in the backup row, and the leader applies those entries. The
// command cannot do that itself, because only the running node has the credentials for the destination.

// replayHold limits the first attempt, for which clients have to wait.
const replayHold = 10 * time.Second

// replayLedger tries until a due replay has succeeded, while this node leads the control group.
func (b *Service) replayLedger(ctx context.Context) {
	control := b.node.Control()
	for background.NextBeat(ctx, b.pollInterval()) == nil {
		seen := control.Backups().Backups
		if !seen.Replay.Due || control.MustLead() != nil {
			continue
		}
		at, stop := b.whileDestination(ctx, seen.Destination)
		if err := b.attemptReplay(at, &seen); at.Err() == nil {
			b.recordReplay(at, err)
		}
		stop()
	}
}

// attemptReplay reads the ledger entries that only the destination has, and applies them to the cluster, within a time
// limit.
func (b *Service) attemptReplay(ctx context.Context, seen *storage.Backups) error {
	limit := checkTimeout
	if seen.Replay.HoldsClients() {
		limit = replayHold
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errors.New("it takes too long"))
	defer cancel()
	entries, unread := ReadMissedEntries(ctx, b.openDestination, b.o.Cluster, b.node.Control().Rows())
	if len(entries) == 0 {
		return unread
	}
	return cmp.Or(b.node.RepeatEntries(ctx, entries), unread)
}

// ReadMissedEntries is [backup.MissedEntries] for the rows of a control group that has a destination.
func ReadMissedEntries(ctx context.Context, open func(string) (destination.Store, error), cluster [16]byte,
	control storage.Reader) ([][]byte, error) {
	row, err := control.Backups()
	if err != nil {
		return nil, err
	}
	ledger, err := readLedger(control, row.LedgerShipped)
	if err != nil {
		return nil, err
	}
	store, err := open(row.Destination)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	return backup.MissedEntries(ctx, store, cluster, row.Secret, ledger)
}

// recordReplay records how an attempt has ended. After a failure, it waits until the next one is due.
func (b *Service) recordReplay(ctx context.Context, failure error) {
	var result storage.LedgerReplay
	if failure != nil {
		result = storage.LedgerReplay{Due: true, Failure: failure.Error()}
	}
	err := b.updateRow(ctx, func(row *storage.Backups) error {
		if !row.Replay.Due {
			return errOvertaken
		}
		row.Replay = result
		return nil
	})
	switch {
	case err != nil: // The next poll tries again, on this node or on the next leader.
	case failure == nil:
		b.o.Log.Info("the recovered cluster has all entries of the ledger at the backup destination")
	default:
		b.o.Log.Warn("cannot apply the ledger at the backup destination; the recovery may have undone erasures and "+
			"blocks", "err", failure)
		beat.Sleep(ctx, ledgerRetry)
	}
}

// abandonedReplay returns a note if a change of the destination leaves a ledger behind that was not applied.
func abandonedReplay(row *storage.Backups) []string {
	if !row.Replay.Due {
		return nil
	}
	return []string{"The ledger was not applied after the recovery, and is now read from this destination. If that " +
		"is another one, repeat the erasures, blocks and removals from just before the loss."}
}
