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

// Watch checks again and again that a node can use a destination, with a few small requests each time.
type Watch struct {
	series *Series
	own    string // the name of the file that the node writes
	marker string // of a [Trial]; "" until one was found
	left   bool   // the node's file is still there
}

// NewWatch returns the watch of a node.
func NewWatch(store destination.Store, cluster [16]byte, signer Signer, node string) *Watch {
	return &Watch{series: newSeries(store, cluster, signer), own: initPrefix + "node" + nodeSuffix(node)}
}

// Read reads the newest marker that a [Trial] has left. It lists the backups only to find that marker.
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
	defer func() { s.sizes, s.strays = map[string]int64{}, nil }()
	if err := s.look(ctx); err != nil {
		return err
	}
	_, w.left = s.sizes[w.own]
	for _, name := range slices.Backward(s.names(initPrefix)) {
		if fromHex(make([]byte, len(ID{})), name[len(initPrefix):]) && s.sizes[name] <= maxMarkerBytes {
			_, err := s.store.Get(ctx, s.prefix+name, maxMarkerBytes)
			if err == nil {
				w.marker = name
			}
			return err
		}
	}
	return errNoMarker
}

// Sees makes sure that the destination lists the backup with a number, or a later one. A node may be looking at a
// directory of its own that once was set up, too.
func (w *Watch) Sees(ctx context.Context, number uint64) error {
	if number == 0 {
		return nil
	}
	s := w.series
	lists, err := s.store.List(ctx, s.prefix+listDir)
	if err == nil && !slices.ContainsFunc(lists, func(o destination.Object) bool {
		return numberOf(listDir, strings.TrimPrefix(o.Name, s.prefix)) >= number
	}) {
		err = fmt.Errorf("it does not see backup %d there: that was deleted, or a directory is not the same share on "+
			"all hosts", number)
	}
	return err
}

// Write writes a file, reads it back and deletes it, after Read has succeeded. In a bucket that keeps versions, it
// writes nothing while the last file cannot be deleted, unless the caller has reason to insist.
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
