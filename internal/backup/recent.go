package backup

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// This file has what it takes to compare a recovered cluster with its backups, at a cost that does not depend on their
// number.

// Recent yields the intact manifests that have the number from or a higher one, the newest first. If the last of them
// is partial, it goes on to the first that is not. It ends with the first error.
func Recent(ctx context.Context, store destination.Store, cluster [16]byte, signer Signer, from uint64,
) iter.Seq2[*List, error] {
	return func(yield func(*List, error) bool) {
		s, isPartial := newSeries(store, cluster, signer), false
		newer := s.listsFrom(from)
		older := destination.Range{After: s.inDir(listDir).After, Before: newer.After}
		for i, r := range []destination.Range{newer, older} {
			if i > 0 && !isPartial {
				return
			}
			for l, err := range s.manifestsIn(ctx, r) {
				if spoilt(err) {
					continue
				} else if !yield(l, err) || err != nil {
					return
				}
				if isPartial = len(l.OlderGroups()) > 0; i > 0 && !isPartial {
					return
				}
			}
		}
	}
}

// manifestsIn is [Series.manifests] for a range, which it lists anew.
func (s *Series) manifestsIn(ctx context.Context, r destination.Range) iter.Seq2[*List, error] {
	var lists []destination.Object
	err := s.look(ctx)
	if err == nil {
		lists, err = listToEnd(ctx, s.store, s.prefix, r)
	}
	if err != nil {
		return func(yield func(*List, error) bool) { yield(nil, err) }
	}
	s.note(lists...)
	s.listed = indexFiles
	return s.Before(ctx, time.Time{})
}

// IsGone reports whether a destination that is set up for a signer no longer has the manifest of a backup.
func IsGone(ctx context.Context, store destination.Store, cluster [16]byte, signer Signer, number uint64, run ID,
) (bool, error) {
	s := newSeries(store, cluster, signer)
	if err := s.look(ctx); err != nil {
		return false, err
	}
	_, err := store.Get(ctx, s.prefix+numberedName(listDir, number, run), 0)
	if errors.Is(err, destination.ErrNotFound) {
		return true, nil
	} else if errors.Is(err, destination.ErrTooLarge) {
		return false, nil
	}
	return false, err
}
