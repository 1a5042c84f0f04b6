package backup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// runSilence is for how long a run must have written nothing to count as failed, if its cluster cannot be asked.
const runSilence = time.Hour

// Leftovers reports what happened to the files of unfinished runs.
type Leftovers struct {
	Removed
	Spared int64 // bytes that were kept because a run may be in progress
}

// RemoveLeftovers deletes the files of failed runs that no backup needs. It deletes nothing if a run may be in
// progress, because that run may reuse the files. Set idle if, after [Series.ListAll], the cluster reported no
// running backup and no backup newer than those in the series. Without idle, no run may have written for an hour.
func (s *Series) RemoveLeftovers(ctx context.Context, idle bool, now time.Time, dry bool) (Leftovers, error) {
	if s.listed != allFiles {
		return Leftovers{}, errNotListed
	}
	r, dates, newest := &removal{series: s, dry: dry}, s.dates(), s.info().Time
	spared, err := r.leftovers(ctx, func(run ID, o destination.Object) bool {
		// A run writes its summary last. So it may have finished, and somebody may yet bring its list back.
		_, finished := dates[run]
		lacksList := !finished && run.Time().After(newest) && strings.Contains(o.Name, "/summary-")
		return idle || now.Sub(o.Written) > runSilence && !lacksList
	})
	if err == nil {
		err = r.confirm(ctx)
	}
	return Leftovers{r.Removed, spared}, err
}

// MakeRoom deletes the files left by the failed run of o and by earlier failed runs. It does nothing if a later run has
// started. newest is the number of the newest backup that the destination is known to have contained.
func MakeRoom(ctx context.Context, store destination.Store, o Options, newest uint64) (Leftovers, error) {
	r := &removal{series: newSeries(store, o.Cluster, SignerOf(o.Secret))}
	if err := r.series.checkMarker(ctx); err != nil {
		return Leftovers{}, err
	}
	if err := r.series.list(ctx); err != nil {
		return Leftovers{}, err
	}
	if r.series.info().Newest < newest { // the objects of backups whose lists are lost would pass for leftovers
		return Leftovers{}, ErrOlder
	}
	dates := r.series.dates()
	spared, err := r.leftovers(ctx, func(run ID, _ destination.Object) bool {
		_, finished := dates[run]
		return finished || !run.Time().After(o.Point.Time())
	})
	return Leftovers{r.Removed, spared}, err
}

// leftovers deletes the files of unfinished runs that no list names, if over holds for every file of every run.
// Otherwise it returns their size.
func (r *removal) leftovers(ctx context.Context, over func(ID, destination.Object) bool) (spared int64, err error) {
	s := r.series
	names, err := s.unneeded(ctx)
	if err != nil || len(names) == 0 {
		return 0, err
	}
	unfinished := map[ID]bool{}
	for _, name := range names {
		run, _ := runOf(name)
		unfinished[run], spared = true, spared+s.files.size(name)
	}
	atWork := func(o destination.Object) bool {
		name := strings.TrimPrefix(o.Name, s.prefix)
		if run, ok := runOf(name); ok {
			// In a dry run, the series forgets files that are there.
			return !s.files.has(name) && !r.dry || !over(run, o)
		}
		return numberOf(listDir, name) > 0 && unfinished[runOfList(name)]
	}
	// A run finds leftovers by their parts, so none that begins after those are gone builds on any. One that began
	// before shows in the second listing, or misses the rings before it writes its list.
	for _, step := range [][]string{only(names, isPart), only(names, isRing)} {
		for objects, err := range listInBatches(ctx, s.store, s.prefix, destination.Range{}) {
			if err != nil {
				return 0, &Fault{"the destination", ErrUnread, err}
			} else if slices.ContainsFunc(objects, atWork) {
				return spared - r.Bytes, nil
			}
		}
		if all, err := r.removeAll(ctx, step); !all {
			return 0, err
		}
	}
	_, err = r.removeAll(ctx, names)
	return 0, err
}

func only(names []string, wanted func(string) bool) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !wanted(name) })
}

// unneeded returns the files that no list names of those unfinished runs that [Series.Prune] spares.
func (s *Series) unneeded(ctx context.Context) ([]string, error) {
	if err := s.checkStrays(ctx); err != nil {
		return nil, err
	}
	lists, dates := s.numbered(listDir), s.dates()
	var recent ID
	if len(lists) > 1 {
		recent = slices.MinFunc([]ID{runOfList(lists[len(lists)-2]), runOfList(lists[len(lists)-1])}, ID.compare)
	}
	names := slices.Collect(s.files.unmarked(func(run ID) bool {
		_, finished := dates[run]
		return !finished && run.compare(recent) >= 0
	}))
	needed := map[string]bool{}
	for _, name := range lists {
		if len(names) == 0 || runOfList(name).Time().Before(recent.Time()) {
			continue // a run builds on no later one
		}
		l, err := s.readList(ctx, name)
		if errors.Is(err, ErrMissing) {
			continue // pruned just now
		} else if err != nil {
			return nil, err
		}
		for i := range l.Objects {
			needed[l.Objects[i].name()] = true
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return needed[name] }), nil
}
