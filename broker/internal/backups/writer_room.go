package backups

import (
	"context"
	"errors"
	"fmt"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
)

// makeRoom takes the error that a run has ended with. If the destination is full, it deletes what failed runs have left
// there, so that the ledger and a smaller backup fit again, and adds the way out to the error.
func (w *writer) makeRoom(ctx context.Context, failure error) error {
	if !errors.Is(failure, destination.ErrFull) {
		return failure
	}
	store, err := w.openDestination(w.row.Destination)
	var left backup.Leftovers
	if err == nil {
		defer store.Close()
		newest := w.row.Newest.Number
		if w.row.Newest.TimeMillis == 0 { // it is at a former destination
			newest = 0
		}
		o := backup.Options{Cluster: w.o.Cluster, Secret: w.row.Secret, Point: w.row.Run.Point}
		left, err = backup.MakeRoom(ctx, store, o, newest)
	}
	err = errors.Join(err, left.Failure)
	if err != nil || left.Refused > 0 || left.Spared > 0 {
		w.hourly.Info("files from failed backups remain at the backup destination", "files", left.Refused, "err", err)
		return fmt.Errorf("%w; to delete the files of failed backups, run sealmq backup prune", failure)
	}
	return fmt.Errorf("%w; add space to the destination, or delete older backups with sealmq backup prune --keep TIME",
		failure)
}
