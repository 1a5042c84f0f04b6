package crashfs

import (
	"math/rand/v2"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// StoreFS is an [FS] as Pebble sees it.
type StoreFS struct {
	vfs.FS
	files *FS
}

// NewStoreFS returns an empty file system.
func NewStoreFS() *StoreFS { return New().VFS() }

// PowerCut is [FS.PowerCut].
func (s *StoreFS) PowerCut(rng *rand.Rand, unsyncedPercent int) *StoreFS {
	return s.files.PowerCut(rng, unsyncedPercent).VFS()
}
