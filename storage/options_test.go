package storage

import (
	"errors"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestHowStoresAreKept: the journal must be the only log. Deleting a range of addresses must free whole files of
// bodies/, on every level and without a long delay.
func TestHowStoresAreKept(t *testing.T) {
	s := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, s)
	for _, k := range Kinds() {
		if o := optionsOn(t, vfs.NewMem()).pebbleOptions(k, s.shared); !o.DisableWAL || o.FlushDelayDeleteRange == 0 {
			t.Errorf("store %v has a log of its own, or deletions wait until a memtable is full", k)
		}
	}
	for level, size := range optionsOn(t, vfs.NewMem()).pebbleOptions(Bodies, s.shared).TargetFileSizes {
		if size != 16<<20 {
			t.Errorf("files of level %d have %d bytes", level, size)
		}
	}
}

// Pebble formats the error that ends it into text. The node needs the system's error to name the cause.
func TestFatalKeepsTheSystemsError(t *testing.T) {
	got := make(chan error, 1)
	l := newLogger(Options{Fatal: func(err error) { got <- err }})
	go l.Fatalf("MANIFEST: %v", &fs.PathError{Op: "open", Path: "x", Err: syscall.EMFILE})
	if err := <-got; !errors.Is(err, syscall.EMFILE) || !strings.HasPrefix(err.Error(), "MANIFEST: open x") {
		t.Errorf("the failure is %v", err)
	}
}
