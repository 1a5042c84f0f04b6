// Package diskfs gives Pebble the disks of package files: the real one, or a simulated one that a test has mounted.
package diskfs

import (
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// Default passes each call to [vfs.Default] and returns its files unwrapped, unless the path is on a simulated disk.
var Default vfs.FS = routed{vfs.Default}

// routed overrides all methods of the embedded file system except those that only compute paths.
type routed struct{ vfs.FS }

// fsFor returns the file system of the simulated disk that has a path, or the real one if there is none.
func (r routed) fsFor(path string) vfs.FS {
	if d := files.DiskOf(path); d != nil {
		return On(d)
	}
	return r.FS
}

func (r routed) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return r.fsFor(name).Create(name, category)
}

func (r routed) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return r.fsFor(name).Open(name, opts...)
}

func (r routed) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return r.fsFor(name).OpenReadWrite(name, category, opts...)
}

func (r routed) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return r.fsFor(from).ReuseForWrite(from, to, category)
}

func (r routed) OpenDir(name string) (vfs.File, error)       { return r.fsFor(name).OpenDir(name) }
func (r routed) Link(from, to string) error                  { return r.fsFor(from).Link(from, to) }
func (r routed) Rename(from, to string) error                { return r.fsFor(from).Rename(from, to) }
func (r routed) Remove(name string) error                    { return r.fsFor(name).Remove(name) }
func (r routed) RemoveAll(name string) error                 { return r.fsFor(name).RemoveAll(name) }
func (r routed) MkdirAll(dir string, perm os.FileMode) error { return r.fsFor(dir).MkdirAll(dir, perm) }
func (r routed) Lock(name string) (io.Closer, error)         { return r.fsFor(name).Lock(name) }
func (r routed) List(dir string) ([]string, error)           { return r.fsFor(dir).List(dir) }
func (r routed) Stat(name string) (vfs.FileInfo, error)      { return r.fsFor(name).Stat(name) }
func (r routed) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	return r.fsFor(path).GetDiskUsage(path)
}
func (r routed) Unwrap() vfs.FS { return r.FS }
