package files

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Disk is a simulated disk. Its methods take full paths and behave like their namesakes in package os. It has no
// symbolic links and no owners.
type Disk interface {
	OpenFile(name string, flag int, perm fs.FileMode) (SimulatedFile, error)
	ReadFile(name string) ([]byte, error)
	WriteFile(name string, data []byte, perm fs.FileMode) error
	ReadDir(name string) ([]fs.DirEntry, error)
	Stat(name string) (fs.FileInfo, error)
	Mkdir(name string, perm fs.FileMode) error
	MkdirAll(name string, perm fs.FileMode) error
	Remove(name string) error
	RemoveAll(name string) error
	Chmod(name string, mode fs.FileMode) error
	Rename(from, to string) error
	Link(from, to string) error
	// Space returns the size of the disk and its free space, in bytes.
	Space() (total, free int64)
}

// SimulatedFile is an open file of a [Disk]. Its additional methods replace system calls that need a file descriptor.
type SimulatedFile interface {
	File
	// Allocate extends the file with zeros to at least size bytes, like fallocate.
	Allocate(size int64) error
	// Lock takes an exclusive lock that lasts until the file is closed, like flock. If another open file holds the lock
	// and wait is not set, the error is [syscall.EWOULDBLOCK].
	Lock(wait bool) error
}

// Inode identifies a file of a [Disk]. The Sys method of the file's [fs.FileInfo] returns it.
type Inode uint64

type mount struct {
	dir  string
	disk Disk
}

var (
	mounts   atomic.Pointer[[]*mount] // in the order of mounting; replaced as a whole
	mounting sync.Mutex
)

// Mount routes an absolute directory and all paths below it to a disk, until unmount is called. Where mounts nest, the
// innermost one wins, and of several on one directory, the latest.
func Mount(dir string, disk Disk) (unmount func()) {
	if !filepath.IsAbs(dir) {
		panic("files: the mount point " + dir + " is not an absolute path")
	}
	m := &mount{filepath.Clean(dir), disk}
	changeMounts(func(all []*mount) []*mount { return append(all, m) })
	return func() {
		changeMounts(func(all []*mount) []*mount {
			return slices.DeleteFunc(all, func(other *mount) bool { return other == m })
		})
	}
}

func changeMounts(change func([]*mount) []*mount) {
	mounting.Lock()
	defer mounting.Unlock()
	var all []*mount
	if old := mounts.Load(); old != nil {
		all = slices.Clone(*old)
	}
	all = change(all)
	mounts.Store(&all)
}

// DiskOf returns the simulated disk that holds a path, or nil for the real disk. Relative paths are on the real disk.
func DiskOf(path string) Disk {
	all := mounts.Load()
	if all == nil {
		return nil
	}
	path = filepath.Clean(path)
	var innermost mount
	for _, m := range *all {
		rest, below := strings.CutPrefix(path, m.dir)
		if below && (rest == "" || os.IsPathSeparator(rest[0])) && len(m.dir) >= len(innermost.dir) {
			innermost = *m
		}
	}
	return innermost.disk
}

// Simulated reports whether a path is on a simulated disk.
func Simulated(path string) bool { return DiskOf(path) != nil }
