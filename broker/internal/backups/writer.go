package backups

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
)

// writer carries out one run on this node.
type writer struct {
	*env
	runner   *runner
	row      storage.Backups
	setup    destinationSetup
	began    time.Time
	cancel   context.CancelCauseFunc
	progress backup.Progress
	retries  destination.Retries
	end      atomic.Pointer[peerrpc.BackupReport]

	run       *backup.Run
	summary   backup.Summary
	sources   []source    // by group; a lost group has no reader
	stretches [][]stretch // by group
	messages  int64
	exactness exactness.Code
	paced     time.Time // when the limit allows the next object
}

// writeBackup writes the backup to the destination, and then deletes expired secrets there.
func (w *writer) writeBackup(ctx context.Context) (end peerrpc.BackupReport, err error) {
	ctx = w.retries.Watch(ctx)
	store, err := w.runner.destination.take(w.row.Destination, w.openDestination)
	if err != nil {
		return end, err
	}
	defer func() {
		if err == nil {
			w.runner.destination.keep(store, w.row.Destination)
		} else { // The next attempt reads the store's CA certificates again.
			store.Close()
		}
	}()
	defer w.closeSources()
	if err := w.openAtCut(ctx); err != nil {
		return end, err
	}
	if err := w.beginBackup(ctx, store); err != nil {
		return end, err
	}
	defer w.run.Close()
	for _, step := range []func(context.Context) error{
		w.writeRows, w.findWitnesses, w.askSetups, w.writeListeners, w.writeContents, w.stateExactness,
	} {
		if err := step(ctx); err != nil {
			return end, err
		}
	}
	w.closeSources()
	list, err := w.run.Finish(ctx, &w.summary)
	if err != nil {
		return end, err
	}
	end.Backup = storage.Backup{
		Number: list.Number, TimeMillis: list.Time().UnixMilli(), Messages: w.messages, Lost: list.Lost(),
		Exactness: list.Exactness(),
	}
	end.Backup.Bytes, end.Backup.ShippedBytes = list.Bytes()
	oldest, err := w.run.EndSecrets(ctx, time.UnixMilli(w.node.Control().Clock().Confirmed(w.node.NowMillis())))
	if err != nil {
		w.hourly.Info("old mailbox secrets remain at the backup destination; to delete them, run: sealmq backup prune",
			"err", err)
	}
	end.OldestSecretsMillis = oldest.UnixMilli()
	w.runner.checkedSetup.Store(w.setup)
	return end, nil
}

// beginBackup starts the run and its summary.
func (w *writer) beginBackup(ctx context.Context, store destination.Store) error {
	control := w.sources[controlGroup].groupReader.(*replicaReader).rows
	w.summary = backup.Summary{
		Format: storage.Format, Level: w.node.Control().Level(), Incarnation: w.o.Incarnation, Node: w.o.Self,
		Setup: w.beginSetup(),
	}
	ledger, err := readLedger(control, w.row.LedgerShipped)
	// The rows about this node's store say nothing about rows from another one.
	if err == nil && !slices.ContainsFunc(w.sources, func(s source) bool { return s.node != w.o.Self }) {
		w.summary.StoreRows, err = control.StoreRows()
	}
	if err != nil {
		return err
	}
	w.run, err = backup.Begin(ctx, store, backup.Options{
		Cluster: w.o.Cluster, Groups: w.o.Groups + 1, Secret: w.row.Secret, Recipients: w.row.Recipients,
		Point: w.row.Run.Point, After: w.row.Newest.Number, Fresh: time.UnixMilli(w.row.FreshMillis), Ledger: ledger,
		Pace: w.limitRate, Damaged: w.row.Damage.Names, Lost: w.row.Run.Lost.List(),
		Checked: w.lastChecked(), OldestSecrets: time.UnixMilli(w.row.OldestSecretsMillis),
	})
	return err
}

// lastChecked returns the time since which checks of the destination may have become due, or the zero time if the run
// must check everything. A backup that somebody has asked for checks everything. So does a node's first one after
// "backup init", because the destination may be an incomplete copy of the former one.
func (w *writer) lastChecked() time.Time {
	newest := w.row.Newest.TimeMillis
	if w.row.AskedMillis > newest || newest == 0 || w.runner.checkedSetup.Load() != w.setup {
		return time.Time{}
	}
	return time.UnixMilli(newest)
}

// limitRate keeps the run to its rate limit, which an operator may change meanwhile.
func (w *writer) limitRate(ctx context.Context, bytes int) error {
	for left := float64(bytes); left > 0; {
		rate := float64(cmp.Or(w.row.Run.RateBytes, w.node.Control().Backups().RateBytes))
		if rate == 0 {
			break
		}
		if earliest := time.Now().Add(-activePoll); w.paced.Before(earliest) {
			w.paced = earliest
		}
		some := min(left, rate)
		left = left - some
		w.paced = w.paced.Add(time.Duration(some / rate * float64(time.Second)))
		if err := beat.Sleep(ctx, time.Until(w.paced)); err != nil {
			return err
		}
	}
	w.progress.Done.Add(int64(bytes))
	return nil
}

// writeRows writes the rows of all groups, and finds out which bodies have to follow.
func (w *writer) writeRows(context.Context) error {
	toWrite := int64(0)
	w.summary.Digests = make([][32]byte, len(w.sources))
	w.stretches = make([][]stretch, len(w.sources))
	for group, from := range w.sources {
		if from.groupReader == nil {
			continue
		}
		digest, err := w.run.WriteRows(uint16(group), from.eachRow)
		if err != nil {
			return err
		}
		stretches, err := w.planBodies(uint16(group), from)
		if err != nil {
			return err
		}
		if err := from.releaseRows(); err != nil {
			return err
		}
		w.summary.Digests[group] = digest
		w.stretches[group] = stretches
		for _, s := range stretches {
			if s.kept == nil {
				toWrite += s.liveBytes
			}
		}
	}
	w.progress.Total.Store(w.progress.Done.Load() + toWrite)
	return nil
}

// writeContents writes the bodies and then the secrets. The secrets come last, so that the backup has none of a mailbox
// that was erased while it was made.
func (w *writer) writeContents(context.Context) error {
	for group, from := range w.sources {
		for _, s := range w.stretches[group] {
			if s.kept != nil {
				w.run.Keep(*s.kept)
				continue
			}
			err := w.run.WriteBodies(uint16(group), func(add func(backup.Body) error) error {
				return from.eachBody(s.from, s.to, add)
			})
			if err != nil {
				return err
			}
		}
	}
	return w.run.WriteSecrets(func(add func(backup.Secret) error) error {
		for _, from := range w.sources[controlGroup+1:] {
			if from.groupReader == nil {
				continue
			}
			if err := from.eachSecret(w.node.Control().Backups().Ledger.Entries, add); err != nil {
				return err
			}
		}
		return nil
	})
}

// stateExactness makes the manifest call the backup exact if the points are a cut and every source has kept to its own.
func (w *writer) stateExactness(context.Context) (err error) {
	for _, from := range w.sources[controlGroup+1:] {
		if from.groupReader == nil || w.exactness != exactness.Exact {
			continue
		}
		w.exactness, err = from.reportExactness()
		if err != nil {
			return err
		}
	}
	w.run.SetExactness(w.exactness)
	return nil
}
