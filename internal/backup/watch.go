package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// A node reads at the destination every ReadCheck, and writes every WriteCheck, or at every check while that fails.
const (
	ReadCheck  = 15 * time.Second
	WriteCheck = 5 * time.Minute
)

// Watch repeatedly checks that a node can use a destination. Each check takes a few small requests.
type Watch struct {
	series *Series
	own    string // the name of the file that the node writes
	marker string // of a [Trial]; "" until one was found
	left   bool   // the node's file is still there
}

// NewWatch returns a Watch for the given node.
func NewWatch(store destination.Store, cluster [16]byte, signer Signer, node string) *Watch {
	return &Watch{series: newSeries(store, cluster, signer), own: initPrefix + "node" + nodeSuffix(node)}
}

// Read reads the newest marker written by a [Trial].
func (w *Watch) Read(ctx context.Context) error {
	s := w.series
	if w.marker != "" {
		if _, err := s.store.Get(ctx, s.prefix+w.marker, maxMarkerBytes); !errors.Is(err, destination.ErrNotFound) {
			if err != nil {
				w.marker = ""
			}
			return err
		}
	}
	w.marker = ""
	if err := s.look(ctx); err != nil {
		return err
	}
	w.left = s.files.has(w.own)
	for _, name := range slices.Backward(s.names(initPrefix)) {
		if fromHex(make([]byte, len(ID{})), name[len(initPrefix):]) && s.files.size(name) <= maxMarkerBytes {
			_, err := s.store.Get(ctx, s.prefix+name, maxMarkerBytes)
			if err == nil {
				w.marker = name
			}
			return err
		}
	}
	return errNoMarker
}

// Sees checks that the destination lists the given backup or a later one. This detects a node that uses a local
// directory which was once set up as the destination too.
func (w *Watch) Sees(ctx context.Context, number uint64) error {
	if number == 0 {
		return nil
	}
	s := w.series
	lists, err := s.store.List(ctx, s.prefix+listDir, s.listsFrom(number))
	if err == nil && !slices.ContainsFunc(lists, func(o destination.Object) bool {
		return numberOf(listDir, strings.TrimPrefix(o.Name, s.prefix)) >= number
	}) {
		err = fmt.Errorf("the node cannot see backup %d; either the backup was deleted, or the directory is not the "+
			"same network share on all hosts", number)
	}
	return err
}

// Write writes a file, reads it back and deletes it. Call it after Read has succeeded. In a versioned bucket, it writes
// nothing while the previous file cannot be deleted, unless insist is set.
func (w *Watch) Write(ctx context.Context, insist bool) error {
	store, name := w.series.store, w.series.prefix+w.own
	if w.left {
		if w.left = store.Delete(ctx, name) != nil; w.left && !insist {
			if _, err := store.ListVersions(ctx, name+"/"); !errors.Is(err, destination.ErrNoVersions) {
				return nil
			}
		}
	}
	id := NewID(time.Now())
	if err := store.Put(ctx, name, id[:], time.Now()); w.left && errors.Is(err, destination.ErrLocked) {
		return nil // the store does not let a file be replaced, which no backup needs
	} else if err != nil {
		return err
	}
	err := readBack(ctx, store, name, id[:])
	w.left = store.Delete(ctx, name) != nil
	return err
}
