package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	series       *Series
	dry          bool
	untilRefused bool             // for nodes, which often may delete nothing
	gone         map[string]int64 // sizes by name
	refused      map[string]bool
}

// list is [withHidden] with names below the series' prefix. It notes it as a failure if hidden objects cannot be seen.
func (r *removal) list(ctx context.Context, dir string, within ...destination.Range) ([]destination.Object, error) {
	objects, err := withHidden(ctx, r.series.store, r.series.prefix+dir, within...)
	if errors.Is(err, destination.ErrVersionsUnknown) {
		r.Failure = cmp.Or(r.Failure, err)
	} else if err != nil {
		return nil, &Fault{"the destination", ErrUnread, err}
	}
	for i := range objects {
		objects[i].Name = strings.TrimPrefix(objects[i].Name, r.series.prefix)
	}
	return objects, nil
}

// noteDeletion takes in how the deletion of a file has ended. The series forgets a deleted file, also in a dry run.
func (r *removal) noteDeletion(name string, err error) error {
	size := r.series.sizes[name]
	switch {
	case err == nil:
		r.Files, r.Bytes, r.gone[name] = r.Files+1, r.Bytes+size, size
		r.series.noteAbsent(name)
		return nil
	case errors.Is(err, destination.ErrLocked):
		r.Locked++
	case errors.Is(err, destination.ErrRefused):
		r.Failure = cmp.Or(r.Failure, err)
	default:
		return err
	}
	r.Refused, r.refused[name] = r.Refused+1, true
	return nil
}

// removeAll deletes files that the series lists, in no particular order, and reports whether all are gone.
func (r *removal) removeAll(ctx context.Context, names []string) (all bool, err error) {
	if r.gone == nil {
		r.gone = map[string]int64{}
		r.refused = map[string]bool{}
	}
	left := only(names, func(name string) bool { return !r.isGone(name) && !r.refused[name] })
	for len(left) > 0 && !(r.untilRefused && r.Refused > r.Locked) {
		some := left[:min(len(left), smallInFlight)]
		if r.untilRefused && r.Files == 0 {
			some = some[:1]
		}
		left = left[len(some):]
		_, errs := inParallel(some, func(name string) (_ struct{}, err error) {
			if !r.dry {
				err = r.series.store.Delete(ctx, r.series.prefix+name)
			}
			return struct{}{}, err
		})
		for i, name := range some {
			err = cmp.Or(err, r.noteDeletion(name, errs[i]))
		}
		if err != nil {
			return false, err
		}
	}
	return len(only(names, r.isGone)) == len(names), nil
}

func (r *removal) isGone(name string) bool {
	_, gone := r.gone[name]
	return gone
}

// deletedRanges returns ranges that have all deleted files. Those are the oldest of their directories.
func (r *removal) deletedRanges() (ranges []destination.Range) {
	last := map[string]string{}
	for name := range r.gone {
		dir, _, found := strings.Cut(name, "/")
		if !found {
			return nil
		}
		last[dir] = max(last[dir], name)
	}
	for _, dir := range slices.Sorted(maps.Keys(last)) {
		end := r.series.prefix + last[dir] + " " // No name has a lower character.
		ranges = append(ranges, destination.Range{After: r.series.prefix + dir + "/", Before: end})
	}
	return ranges
}

// confirm looks whether what was deleted is gone. Some stores answer a delete with success, and only hide the object.
func (r *removal) confirm(ctx context.Context) error {
	if r.dry || len(r.gone) == 0 {
		return nil
	}
	objects, err := r.list(ctx, "", r.deletedRanges()...)
	for _, o := range objects {
		if size, deleted := r.gone[o.Name]; deleted {
			r.Files, r.Bytes, r.Refused = r.Files-1, r.Bytes-size, r.Refused+1
			if strings.HasPrefix(o.Name, secretsDir) {
				r.Secrets++
			}
			r.Failure = cmp.Or(r.Failure,
				fmt.Errorf("the destination accepted the deletion of %s, but the file still exists",
					r.series.prefix+o.Name))
		}
	}
	return err
}
