package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// Removed counts the files that were deleted (or would be, in a dry run) and the files that could not be deleted.
type Removed struct {
	Files int // including manifests
	Bytes int64

	Refused int // files that the destination did not delete
	Locked  int // refused files that are protected by an object lock
	Secrets int // refused files that contain expired secrets
	// Failure is the first reason, other than an object lock, why a file was not deleted or may not have been.
	Failure error
}

// Add adds the counts of another removal.
func (r *Removed) Add(other Removed) {
	r.Files, r.Bytes, r.Secrets = r.Files+other.Files, r.Bytes+other.Bytes, r.Secrets+other.Secrets
	r.Refused, r.Locked = r.Refused+other.Refused, r.Locked+other.Locked
	r.Failure = cmp.Or(r.Failure, other.Failure)
}

// removal deletes files of a series. A refusal is counted and does not end it, so that all goes that can.
type removal struct {
	Removed
	series        *Series
	dry           bool
	untilRefused  bool // for nodes, which often may delete nothing
	gone, refused fileSet
}

// list is [eachWithHidden] with names below the series' prefix. It notes it as a failure if hidden objects cannot be
// seen.
func (r *removal) list(ctx context.Context, dir string, within []destination.Range, fn func(destination.Object)) error {
	err := eachWithHidden(ctx, r.series.store, r.series.prefix+dir, within, func(o destination.Object) {
		o.Name = strings.TrimPrefix(o.Name, r.series.prefix)
		fn(o)
	})
	if errors.Is(err, destination.ErrVersionsUnknown) {
		r.Failure = cmp.Or(r.Failure, err)
	} else if err != nil {
		return &Fault{"the destination", ErrUnread, err}
	}
	return nil
}

// noteDeletion takes in how the deletion of a file has ended. The series forgets a deleted file, also in a dry run.
func (r *removal) noteDeletion(name string, err error) error {
	size := r.series.files.size(name)
	switch {
	case err == nil:
		r.Files, r.Bytes = r.Files+1, r.Bytes+size
		r.gone.add(name, size)
		if strings.HasPrefix(name, runDir) && !isRing(name) { // Nothing looks for these millions of files again.
			r.series.files.remove(name)
		} else {
			r.series.noteAbsent(name)
		}
		return nil
	case errors.Is(err, destination.ErrLocked):
		r.Locked++
	case errors.Is(err, destination.ErrRefused):
		r.Failure = cmp.Or(r.Failure, err)
	default:
		return err
	}
	r.Refused++
	r.refused.add(name, 0)
	return nil
}

// deleteBatch is for how many files the versions are listed together. They fit in one page of a listing.
const deleteBatch = 900

// removeAll deletes files that the series lists, in no particular order, and reports whether all are gone.
func (r *removal) removeAll(ctx context.Context, names []string) (all bool, err error) {
	left := only(names, func(name string) bool { return !r.isGone(name) && !r.refused.has(name) })
	slices.Sort(left)
	for len(left) > 0 && !r.hasGivenUp() {
		some := left[:min(len(left), deleteBatch)]
		if r.untilRefused && r.Files == 0 {
			some = some[:1]
		}
		left = left[len(some):]
		if err := r.removeBatch(ctx, some); err != nil {
			return false, err
		}
	}
	return len(only(names, r.isGone)) == len(names), nil
}

func (r *removal) hasGivenUp() bool { return r.untilRefused && r.Refused > r.Locked }

// removeBatch deletes files whose names are sorted.
func (r *removal) removeBatch(ctx context.Context, names []string) (err error) {
	s, remove := r.series, func(context.Context, string) error { return nil }
	if !r.dry {
		full := make([]string, len(names))
		for i, name := range names {
			full[i] = s.prefix + name
		}
		if remove, err = destination.PrepareDeletes(ctx, s.store, full); err != nil {
			return err
		}
	}
	for some := range slices.Chunk(names, smallInFlight) {
		_, errs := inParallel(some, func(name string) (struct{}, error) {
			return struct{}{}, remove(ctx, s.prefix+name)
		})
		for i, name := range some {
			err = cmp.Or(err, r.noteDeletion(name, errs[i]))
		}
		if err != nil || r.hasGivenUp() {
			break
		}
	}
	return err
}

// removeEach is removeAll for more names than should be in memory at a time.
func (r *removal) removeEach(ctx context.Context, names iter.Seq[string]) error {
	var some []string
	for name := range names {
		if some = append(some, name); len(some) >= listBatch {
			if _, err := r.removeAll(ctx, some); err != nil {
				return err
			}
			some = some[:0]
		}
	}
	_, err := r.removeAll(ctx, some)
	return err
}

func (r *removal) isGone(name string) bool { return r.gone.has(name) }

// deletedRanges returns ranges that have all deleted files. Those are the oldest of their directories.
func (r *removal) deletedRanges() (ranges []destination.Range) {
	last := map[string]string{}
	for name := range r.gone.names("") {
		dir, _, found := strings.Cut(name, "/")
		if !found {
			return nil
		}
		last[dir] = max(last[dir], name)
	}
	for _, dir := range slices.Sorted(maps.Keys(last)) {
		end := justAfter(r.series.prefix + last[dir])
		ranges = append(ranges, destination.Range{After: r.series.prefix + dir + "/", Before: end})
	}
	return ranges
}

// confirm looks whether what was deleted is gone. Some stores answer a delete with success, and only hide the object.
func (r *removal) confirm(ctx context.Context) error {
	if r.dry || r.gone.count == 0 {
		return nil
	}
	return r.list(ctx, "", r.deletedRanges(), func(o destination.Object) {
		if size, deleted := r.gone.get(o.Name); deleted {
			r.Files, r.Bytes, r.Refused = r.Files-1, r.Bytes-size, r.Refused+1
			if strings.HasPrefix(o.Name, secretsDir) {
				r.Secrets++
			}
			r.Failure = cmp.Or(r.Failure,
				fmt.Errorf("the destination accepted the deletion of %s, but the file still exists",
					r.series.prefix+o.Name))
		}
	})
}
