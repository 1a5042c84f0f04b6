// Package sealedfs is Pebble's file system with every file sealed: a [vfs.FS] on top of another one, in the formats of
// package atrest.
//
// It knows how Pebble names, writes, moves and reads its files. It must not know what they hold, where keys come from
// or what a store is for.
//
// Laws:
//
//   - Nothing that Pebble writes to a file reaches the inner file system in clear. Names of files and directories do.
//     Sizes, offsets and contents that Pebble sees are those of the plaintext.
//   - A file opens only under the name, in the store and with the ring that it was sealed for. Reading a file that was
//     changed, cut, swapped or renamed returns a [*CorruptionError], which Pebble treats as corruption. It never
//     returns other data, nor an end of file that no crash could have caused.
//   - Reading changes nothing, even with the wrong ring.
//   - Once a write or a sync of a handle has failed, all later ones fail. The handle never claims that what it wrote is
//     durable.
//
// Layouts, by base name:
//
//	*.sst *.blob              chunks: written once, read at random
//	MANIFEST-*                frames; a crash may cut off the end, but not everything
//	*.log                     frames; a crash may cut off the end. Without its final frame it reads as a torn log
//	marker.*                  an empty sealed record: Pebble keeps the value in the name
//	LOCK                      empty, and refused if it is not
//	temporary.N.dbtmp         frames, sealed under the name OPTIONS-N that Pebble will give it
//	OPTIONS-* and others      frames, refused without their final frame
//
// This package cannot notice that a file or a whole directory was replaced by an older copy of itself, nor that a file
// is gone if Pebble does not miss it (OPTIONS, the newest log). The owner of the store must know how far the store had
// got.
package sealedfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/atrest"
)

const (
	// defaultChunkLog2 sets the chunk size of tables: larger chunks make random reads slower, smaller ones make writes
	// slower.
	defaultChunkLog2 = 14
	// frameLog2 bounds the plaintext of one frame.
	frameLog2 = 16
)

// Options are the settings of a sealed file system. The zero value is ready to use.
type Options struct {
	// ChunkLog2 is the logarithm of the chunk size of new tables, 9 to 22; 0 means 14. Old tables keep theirs.
	ChunkLog2 uint8
	// TornTail, if set, is called when a file is opened that lost its end in a crash. bytes is the size of the
	// incomplete rest, which readers do not get.
	TornTail func(path string, bytes int64)
}

// FS is a sealed file system.
type FS struct {
	inner vfs.FS
	ring  *atrest.Ring
	store atrest.StoreID
	opts  Options

	// What follows is for reseal.go. names is shared by all who create, open or remove a file.
	names    sync.RWMutex
	handles  handles
	unsynced error // of the first sync of a directory that failed
}

var _ vfs.FS = (*FS)(nil)

// New returns a file system that keeps the files of one store sealed in inner.
func New(inner vfs.FS, ring *atrest.Ring, store atrest.StoreID, opts Options) vfs.FS {
	if opts.ChunkLog2 == 0 {
		opts.ChunkLog2 = defaultChunkLog2
	}
	return &FS{inner: inner, ring: ring, store: store, opts: opts}
}

// Create implements [vfs.FS]. The file returned can only be written.
func (fs *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.names.RLock()
	defer fs.names.RUnlock()
	base := fs.inner.PathBase(name)
	switch kind := kindOf(base); kind {
	case kindMarker:
		return fs.createMarker(name, base, category)
	case kindLock:
		f, err := fs.inner.Create(name, category)
		if err != nil {
			return nil, err
		}
		return &emptyFile{readOnly{File: f, path: name}}, nil
	case kindTable:
		return fs.createChunks(name, base, category)
	case kindLog:
		return fs.createLog(name, base, category)
	default:
		f, err := fs.createFrames(name, base, category)
		if err != nil {
			return nil, err
		}
		f.forget = fs.handles.add(name, f)
		return f, nil
	}
}

// Open implements [vfs.FS].
func (fs *FS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	fs.names.RLock()
	defer fs.names.RUnlock()
	f, err := fs.inner.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	opened, err := fs.open(name, f)
	if err != nil {
		f.Close()
		return nil, err
	}
	return opened, nil
}

func (fs *FS) open(name string, f vfs.File) (vfs.File, error) {
	info, err := f.Stat()
	if err != nil || info.IsDir() {
		return f, err
	}
	base := fs.inner.PathBase(name)
	switch kind := kindOf(base); kind {
	case kindMarker:
		return &emptyFile{readOnly{File: f, path: name}}, fs.checkMarker(name, f, info.Size())
	case kindLock:
		return &emptyFile{readOnly{File: f, path: name}}, checkLock(name, info.Size())
	case kindTable:
		return fs.openChunks(name, f, info.Size())
	default:
		return fs.openFrames(name, kind, f)
	}
}

// OpenReadWrite implements [vfs.FS] by refusing: a sealed file is never changed in place. Pebble only uses it for a
// cache of remote objects.
func (fs *FS) OpenReadWrite(name string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	return nil, fmt.Errorf("sealedfs: opening %s for reading and writing: %w", name, vfs.ErrUnsupported)
}

// OpenDir implements [vfs.FS].
func (fs *FS) OpenDir(name string) (vfs.File, error) { return fs.inner.OpenDir(name) }

// List implements [vfs.FS]. Pebble trusts the names of markers, so each one listed has been verified.
func (fs *FS) List(dir string) ([]string, error) {
	names, err := fs.inner.List(dir)
	if err != nil {
		return nil, err
	}
	kept := names[:0]
	for _, name := range names {
		if kindOf(name) == kindMarker {
			err := fs.verifyMarker(fs.inner.PathJoin(dir, name))
			if errors.Is(err, os.ErrNotExist) {
				continue // removed since the directory was listed
			}
			if err != nil {
				return nil, err
			}
		}
		kept = append(kept, name)
	}
	return kept, nil
}

// Stat implements [vfs.FS]. The size is the plaintext's.
func (fs *FS) Stat(name string) (vfs.FileInfo, error) {
	info, err := fs.inner.Stat(name)
	if err != nil || info.IsDir() {
		return info, err
	}
	if kindOf(fs.inner.PathBase(name)) == kindTable {
		size, err := fs.statChunks(name, info.Size())
		return sizedInfo{info, size}, err
	}
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Stat()
}

// Remove implements [vfs.FS].
func (fs *FS) Remove(name string) error {
	fs.names.RLock()
	defer fs.names.RUnlock()
	return fs.inner.Remove(name)
}

// RemoveAll implements [vfs.FS].
func (fs *FS) RemoveAll(name string) error { return fs.inner.RemoveAll(name) }

// MkdirAll implements [vfs.FS].
func (fs *FS) MkdirAll(dir string, perm os.FileMode) error { return fs.inner.MkdirAll(dir, perm) }

// Lock implements [vfs.FS].
func (fs *FS) Lock(name string) (io.Closer, error) { return fs.inner.Lock(name) }

// PathBase implements [vfs.FS].
func (fs *FS) PathBase(path string) string { return fs.inner.PathBase(path) }

// PathJoin implements [vfs.FS].
func (fs *FS) PathJoin(elem ...string) string { return fs.inner.PathJoin(elem...) }

// PathDir implements [vfs.FS].
func (fs *FS) PathDir(path string) string { return fs.inner.PathDir(path) }

// GetDiskUsage implements [vfs.FS].
func (fs *FS) GetDiskUsage(path string) (vfs.DiskUsage, error) { return fs.inner.GetDiskUsage(path) }

// Unwrap implements [vfs.FS].
func (fs *FS) Unwrap() vfs.FS { return fs.inner }
