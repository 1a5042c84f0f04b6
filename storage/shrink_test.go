package storage

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestShrink: outdated rows must leave the disk, but only if there is room to compact.
func TestShrink(t *testing.T) {
	s := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, s)
	db := s.dbs[State]
	for range 6 {
		if err := errors.Join(db.Set([]byte{1}, make([]byte, 1<<20), pebble.NoSync), db.Flush()); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct{ roomBytes, wantMiB int64 }{{1 << 20, 6}, {1 << 30, 1}} {
		err := s.Shrink(t.Context(), tt.roomBytes)
		if size := db.Metrics().Total().TablesSize; err != nil || size>>20 != tt.wantMiB {
			t.Errorf("with room for %d bytes, %d are left: %v", tt.roomBytes, size, err)
		}
	}
}
