package backup

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// A destination can have millions of files, and some stores end a listing early without saying so. A reader therefore
// lists only the index: the manifests, the ledger and the markers. It reads the files that these name, and a file is
// missing only if reading it says so. Nothing names a manifest or an entry of the ledger, so their listing counts as
// complete only when the store has nothing after its last name.

// scope says which files of a series were listed.
type scope uint8

const (
	someFiles scope = iota // the ranges that a run needs
	indexFiles
	allFiles
)

// indexRange leaves out the objects of the backups.
var indexRange = destination.Range{Without: []string{runDir, secretsDir}}

var errNotListed = errors.New("only the index of the destination was listed")

// listBatch is about how many entries of a listing are in memory at a time. Tests lower it.
var listBatch = 50_000

// listInBatches is [destination.Store.List] for a listing that must not end early, and may be too long to hold. It asks
// for more until none comes. No batch is empty, except with an error, which ends the listing.
func listInBatches(ctx context.Context, store destination.Store, prefix string, r destination.Range,
) iter.Seq2[[]destination.Object, error] {
	return func(yield func([]destination.Object, error) bool) {
		for r.Enough = listBatch; ; {
			some, err := store.List(ctx, prefix, r)
			if err != nil {
				yield(nil, err)
				return
			} else if len(some) == 0 {
				return
			}
			if r.After = some[len(some)-1].Name; !yield(some, nil) {
				return
			}
		}
	}
}

// listToEnd returns all batches of [listInBatches].
func listToEnd(ctx context.Context, store destination.Store, prefix string, r destination.Range) (
	all []destination.Object, err error) {
	for some, err := range listInBatches(ctx, store, prefix, r) {
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// ListAll lists all files of the series, unless it has done so. That costs time and memory for each older backup.
func (s *Series) ListAll(ctx context.Context) error {
	if s.listed == allFiles {
		return nil
	}
	if err := s.list(ctx); err != nil {
		return &Fault{"the destination", ErrUnread, err}
	}
	return nil
}

// list lists all files of the series anew.
func (s *Series) list(ctx context.Context) error {
	var files fileSet
	for some, err := range listInBatches(ctx, s.store, s.prefix, destination.Range{}) {
		if err != nil {
			return err
		}
		for _, o := range some {
			files.add(strings.TrimPrefix(o.Name, s.prefix), o.Size)
		}
	}
	s.forgetFiles()
	s.files = files
	s.listed = allFiles
	reads := strayReads
	return s.sift(ctx, &reads)
}

// listAgain repeats the listing of a reader, after the destination may have changed.
func (s *Series) listAgain(ctx context.Context) error {
	if s.listed != indexFiles {
		return s.list(ctx)
	}
	objects, err := listToEnd(ctx, s.store, s.prefix, indexRange)
	if err == nil {
		s.forgetFiles()
		s.note(objects...)
	}
	return err
}

// listWholeDir adds the manifests or the entries of the ledger to the series.
func (s *Series) listWholeDir(ctx context.Context, dir string) error {
	objects, err := listToEnd(ctx, s.store, s.prefix, s.inDir(dir))
	s.note(objects...)
	return err
}

func (s *Series) forgetFiles() {
	s.files, s.absent, s.indexed = fileSet{}, fileSet{}, nil
}

// lookFor tries to read those of some objects that the series does not know yet, so that [Series.present] is certain
// of them all. It returns the ones that it has found, and downloads none.
func (s *Series) lookFor(ctx context.Context, objects []Object) (found []destination.Object, err error) {
	unknown := map[string]int64{}
	for i := range objects {
		if o := &objects[i]; !s.files.hasObject(o) && !s.absent.hasObject(o) {
			unknown[o.name()] = o.Size
		}
	}
	for names := range slices.Chunk(slices.Sorted(maps.Keys(unknown)), smallInFlight) {
		_, errs := inParallel(names, func(name string) ([]byte, error) { return s.store.Get(ctx, s.prefix+name, 0) })
		for i, name := range names {
			switch err := errs[i]; {
			case ctx.Err() != nil:
				return nil, context.Cause(ctx)
			case errors.Is(err, destination.ErrNotFound):
				s.absent.add(name, 0)
			case errors.Is(err, destination.ErrTooLarge):
				s.files.add(name, unknown[name])
				found = append(found, destination.Object{Name: name, Size: unknown[name]})
			case err == nil:
				s.files.add(name, 0)
			default:
				return nil, &Fault{s.prefix + name, ErrUnread, err}
			}
		}
	}
	return found, nil
}

// lookForAll is lookFor with the objects of several lists, of which some may be nil.
func (s *Series) lookForAll(ctx context.Context, lists []*List) ([]destination.Object, error) {
	var unlisted []Object
	for _, l := range lists {
		for i := 0; l != nil && i < len(l.Objects); i++ {
			if !s.files.hasObject(&l.Objects[i]) {
				unlisted = append(unlisted, l.Objects[i])
			}
		}
	}
	return s.lookFor(ctx, unlisted)
}

// checkPresent returns a fault unless all objects exist.
func (s *Series) checkPresent(ctx context.Context, objects []Object) error {
	_, err := s.lookFor(ctx, objects)
	for i := 0; i < len(objects) && err == nil; i++ {
		err = s.present(&objects[i])
	}
	return err
}
