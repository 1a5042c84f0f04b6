package testkit

import (
	"math/rand/v2"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// StoreFS is a [CrashFS] as Pebble sees it.
type StoreFS struct {
	vfs.FS
	files *CrashFS
}

// NewStoreFS returns an empty file system.
func NewStoreFS() *StoreFS { return NewCrashFS().VFS() }

// PowerCut is [CrashFS.PowerCut].
func (s *StoreFS) PowerCut(rng *rand.Rand, unsyncedPercent int) *StoreFS {
	return s.files.PowerCut(rng, unsyncedPercent).VFS()
}
