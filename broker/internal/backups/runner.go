package backups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/storage"
)

// pointTimeout is how long a node may take to come to the point of a run in its groups. One that is further behind
// leaves the run to another.
const pointTimeout = time.Minute

// runner follows the backup row on every node: it proposes points, and makes the backups assigned to this node.
type runner struct {
	*env
	checker *checker
	pauser  *pauser

	checkedSetup atomic.Value // the destinationSetup of the last backup that this node has made
	destination  keptStore

	mu      sync.Mutex
	points  map[uint16]*pointRows       // the latest of each group, until it is clear that this node does not need them
	writer  *writer                     // the latest run of this node
	readers map[*replicaReader]struct{} // for this node's run, and for loans
}

// run polls the backup row until ctx ends. It starts and cancels this node's writer, proposes the points that no cut
// has provided, and releases the rows that no run needs.
func (r *runner) run(ctx context.Context) {
	defer r.destination.keep(nil, "")
	writers := background.NewGroup(ctx)
	defer writers.Stop()
	var w *writer
	var point [16]byte // of the latest run
	var pointSeen time.Time
	for background.NextBeat(ctx, r.pollInterval()) == nil {
		row := r.node.Control().Backups().Backups
		mine := row.Run.Node == r.o.Self
		wanted := mine || r.node.Layout().Version > 0 // the writing node may ask for a loan
		r.releasePoints(func(at *pointRows) bool {
			ahead := at.point.Time().UnixMilli() > row.StartedMillis // The control group lags on this node.
			return at.taken || (wanted && at.point == row.Run.Point || ahead) && time.Since(at.since) < pointTimeout
		})
		if w != nil && w.row.Run.Point != row.Run.Point {
			if err := w.retries.Err(); err != nil && w.row.Destination == row.Destination {
				r.checker.recordResult(row.Destination, r.checker.resultOf(err)) // Its own test may hang for minutes.
			}
			w.cancel(errOvertaken)
			w = nil
		}
		r.watchDisk()
		if w == nil && mine && r.node.Control().Fresh() { // otherwise the row may be an old one that is being replayed
			w = r.startWriter(ctx, writers, row)
		}
		if point != row.Run.Point {
			point = row.Run.Point
			pointSeen = time.Now()
		}
		if row.Run.Node != "" && r.node.Control().Fresh() && time.Since(pointSeen) >= r.cutTimeout() {
			r.proposePoints(ctx, row.Run.Point)
		}
	}
}

// listReaders returns the open readers of this node's replicas.
func (r *runner) listReaders() []*replicaReader {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.readers))
}

// watchDisk takes the rows away from the readers whose snapshots are filling the disk.
func (r *runner) watchDisk() {
	stateBytes := sync.OnceValue(r.node.StateBytes)
	for _, s := range r.listReaders() {
		s.watchDisk(stateBytes)
	}
}

// proposePoints proposes a point in the groups that this node leads and that have not got it from a cut.
func (r *runner) proposePoints(ctx context.Context, point [16]byte) {
	for group := range uint16(r.o.Groups + 1) {
		g, unpin := r.node.PinReplica(group)
		if g == nil {
			continue
		}
		if has, err := g.Rows().HasPoint(point); err == nil && !has && g.MustLead() == nil {
			g.CommitPoint(ctx, point) // After an error, the next poll tries again.
		}
		unpin()
	}
}

// startWriter starts the run that a row has assigned to this node.
func (r *runner) startWriter(ctx context.Context, writers *background.Group, row storage.Backups) *writer {
	w := &writer{env: r.env, runner: r, row: row, setup: r.checker.setupOf(row.Destination), began: time.Now()}
	ctx, w.cancel = context.WithCancelCause(ctx)
	r.mu.Lock()
	r.writer = w
	r.mu.Unlock()
	writers.Go(func(context.Context) { w.end.Store(r.runWriter(ctx, w)) })
	return w
}

// runWriter writes a backup, and logs and returns the result.
func (r *runner) runWriter(ctx context.Context, w *writer) *peerrpc.BackupReport {
	end, err := w.writeBackup(ctx)
	if err == nil {
		r.o.Log.Info("backup completed", "number", end.Backup.Number, "messages", end.Backup.Messages,
			"shipped_bytes", end.Backup.ShippedBytes, "took", time.Since(w.began).Round(time.Millisecond))
		if code := end.Backup.Exactness; code != exactness.Exact {
			r.warnHourly(code.Reason(), "backup is inexact", "number", end.Backup.Number, "reason", code.Reason())
		}
		return &end
	}
	err = w.makeRoom(ctx, err)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	end.Failure = err.Error()
	if !errors.Is(err, errOvertaken) && !r.node.Stopping() {
		r.warnHourly(end.Failure, "backup attempt failed on this node", "err", err)
		r.checker.requestCheck(err)
	}
	return &end
}

// retryingRunes limits the error in a report of progress.
const retryingRunes = 1000

// HandleProgress reports how far this node's run is.
func (b *Service) HandleProgress(_ string, call *peerrpc.BackupProgress) error {
	b.runner.mu.Lock()
	w := b.runner.writer
	b.runner.mu.Unlock()
	if w == nil || w.row.Run.Point != call.Point {
		return peerrpc.ErrRefused
	}
	if end := w.end.Load(); end != nil {
		call.Reply = *end
	}
	if err := w.retries.Err(); err != nil {
		call.Reply.Retrying = fmt.Sprintf("%.*s", retryingRunes, err)
	}
	call.Reply.DoneBytes = w.progress.Done.Load()
	call.Reply.TotalBytes = w.progress.Total.Load()
	return nil
}
