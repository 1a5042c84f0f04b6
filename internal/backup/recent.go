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

// Recent yields the intact manifests that have the number from or a higher one, the newest first. It ends with the
// first error.
func Recent(ctx context.Context, store destination.Store, cluster [16]byte, signer Signer, from uint64,
) iter.Seq2[*List, error] {
	return func(yield func(*List, error) bool) {
		s := newSeries(store, cluster, signer)
		err := s.look(ctx)
		var lists []destination.Object
		if err == nil {
			lists, err = listToEnd(ctx, store, s.prefix, s.listsFrom(from))
		}
		if err != nil {
			yield(nil, err)
			return
		}
		s.note(lists...)
		s.listed = indexFiles
		for l, err := range s.Before(ctx, time.Time{}) {
			if !spoilt(err) && (!yield(l, err) || err != nil) {
				return
			}
		}
	}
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
