package backup

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// The requests of a run must not depend on the number of backups. Names sort by number or by time, so a run lists only
// what is as new as the newest backup. It presumes that the older objects of that backup are still there, and looks for
// each of them once in checkEvery. This follows from the times of two backups, so any node can take the next run.

// checkEvery is how often scheduled runs look for a reused object, for the ledger, and for expired secrets.
const checkEvery = time.Hour

// isDue reports whether this run has to repeat a periodic check. Checks with different phases fall to different runs.
func (r *Run) isDue(phase uint32) bool {
	period := func(t time.Time) int64 { return (t.UnixMilli() + int64(phase)) / checkEvery.Milliseconds() }
	return period(r.o.Checked) != period(r.list.Time())
}

// The phases of the checks that concern no single run, in milliseconds.
const secretsPhase, ledgerPhase = 0, 30 * 60 * 1000

func phaseOf(run ID) uint32 { return binary.BigEndian.Uint32(run[12:]) }

// readNewest lists the end of the series, and returns its newest list that is not spoilt.
func (r *Run) readNewest(ctx context.Context) (*List, error) {
	s := r.series
	if err := s.look(ctx, s.listsFrom(r.o.After)); err != nil {
		return nil, err
	}
	lists := s.numbered(listDir)
	large := slices.ContainsFunc(lists, func(name string) bool { return s.files.size(name) > listSlack })
	if len(lists) > 0 && numberOf(listDir, lists[0]) == r.o.After && !large {
		since, err := s.listRecentRuns(ctx)
		if err != nil {
			return nil, err
		}
		if newest, err := s.newest(ctx); err != nil {
			return nil, err
		} else if newest.Number > 0 && len(r.o.Lost) == 0 {
			return newest, r.listReused(ctx, newest, since)
		}
	}
	// The destination is not as the cluster has left it, or the run needs older backups or the limit of a large list.
	if err := s.list(ctx); err != nil {
		return nil, err
	}
	return s.newest(ctx)
}

// listRecentRuns adds the files of the runs since that of the first list in the series, and sifts the lists. It returns
// the range of those files.
func (s *Series) listRecentRuns(ctx context.Context) (destination.Range, error) {
	since, lists := s.inDir(runDir), s.numbered(listDir)
	if len(lists) == 0 {
		return since, nil
	}
	since.After += runOfList(lists[0]).timePrefix()
	if err := s.listMore(ctx, since); err != nil {
		return since, err
	}
	reads := strayReads
	return since, s.sift(ctx, &reads)
}

// listReused adds the objects of the newest backup that lie before the range which was listed.
func (r *Run) listReused(ctx context.Context, newest *List, listed destination.Range) error {
	due := map[string]bool{}
	for i := range newest.Objects {
		switch o := &newest.Objects[i]; {
		case o.Kind == KindSecrets, r.series.prefix+o.name() > listed.After:
		case r.isDue(phaseOf(o.Run)):
			due[o.dir()] = true
		default:
			r.series.files.add(o.name(), o.Size)
		}
	}
	return r.series.listDirs(ctx, due)
}

// listWritten lists anew the objects of the run that no backup protects from a prune: its own, and those of unfinished
// runs. A run that checks everything lists all its objects.
func (r *Run) listWritten(ctx context.Context) error {
	dirs := map[string]bool{}
	for _, o := range r.objects {
		if !r.protected[o.Run] || r.o.Checked.IsZero() {
			dirs[o.dir()] = true
			r.series.files.remove(o.name())
		}
	}
	if err := r.series.listDirs(ctx, dirs); err != nil {
		return err
	}
	return r.series.checkMarker(ctx)
}

// listDirs adds the files of some directories to the series.
func (s *Series) listDirs(ctx context.Context, dirs map[string]bool) error {
	for some := range slices.Chunk(slices.Sorted(maps.Keys(dirs)), smallInFlight) {
		listings, errs := inParallel(some, func(dir string) ([]destination.Object, error) {
			return s.store.List(ctx, s.prefix+dir)
		})
		for i, objects := range listings {
			if errs[i] != nil {
				return errs[i]
			}
			s.note(objects...)
		}
	}
	return nil
}
