package storage

import (
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/storage/sealedfs"
)

// DiskBytes returns the size of the disk that holds a directory, and how much of it this process may still use.
func DiskBytes(dir string) (total, free int64, err error) {
	usage, err := vfs.Default.GetDiskUsage(dir)
	return int64(usage.TotalBytes), int64(usage.AvailBytes), err
}

// OnDisk returns the file systems of stores that lie sealed on this machine's disk. key returns the ring that seals a
// store, and the id that the store's files are bound to.
func OnDisk(key func(Kind) (*atrest.Ring, atrest.StoreID)) func(Kind) vfs.FS {
	return func(k Kind) vfs.FS {
		ring, store := key(k)
		return sealedfs.New(vfs.Default, ring, store, sealedfs.Options{})
	}
}

// storeDisk is where an open store has its files, and how its tables are read.
type storeDisk struct {
	vfs.FS
	dir    string
	tables sstable.ReaderOptions
}

func diskOf(dir string, p *pebble.Options) storeDisk {
	p = p.Clone()
	p.EnsureDefaults()
	return storeDisk{p.FS, dir, p.MakeReaderOptions()}
}
