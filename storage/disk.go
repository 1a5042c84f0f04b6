package storage

import (
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/storage/diskfs"
	"github.com/sealmq/sealmq/storage/sealedfs"
)

// DiskBytes returns the size of the disk that holds a directory, and how much of it this process may still use.
func DiskBytes(dir string) (total, free int64, err error) {
	usage, err := diskfs.Default.GetDiskUsage(dir)
	return int64(usage.TotalBytes), int64(usage.AvailBytes), err
}

// OnDisk returns an [Options.FS] function for encrypted stores on the local disk. key returns the ring that encrypts a
// store, and the ID that the store's files are bound to.
func OnDisk(key func(Kind) (*atrest.Ring, atrest.StoreID)) func(Kind) vfs.FS {
	return func(k Kind) vfs.FS {
		ring, store := key(k)
		disk := diskfs.Default
		if k == Bodies {
			disk = bodyDisk{disk}
		}
		return sealedfs.New(disk, ring, store, sealedfs.Options{})
	}
}

// bodyDisk tells the system how bodies/ is used: it is written in bulk, and read much later, mostly in order.
type bodyDisk struct{ vfs.FS }

// Open ignores Pebble's random-read hint, which would disable the operating system's readahead.
func (d bodyDisk) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) { return d.FS.Open(name) }

func (d bodyDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return bodyFile{f}, nil
}

// bodyFile leaves the system's cache once it is written, so that a backlog does not push out what is in use.
type bodyFile struct{ vfs.File }

func (f bodyFile) Close() error {
	uncache(f.Fd())
	return f.File.Close()
}

// storeDisk is where an open store has its files, and how its tables are read.
type storeDisk struct {
	vfs.FS
	dir    string
	tables sstable.ReaderOptions
}

// newStoreDisk returns the file system, the directory and the reader options with which a store's tables can be read
// directly.
func newStoreDisk(dir string, p *pebble.Options) storeDisk {
	p = p.Clone()
	p.EnsureDefaults()
	return storeDisk{p.FS, dir, p.MakeReaderOptions()}
}
