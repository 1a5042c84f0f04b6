// Package sealedfs encrypts all files of a Pebble store. It implements a [vfs.FS] on top of another one, using the
// formats of package atrest.
//
// The package depends on how Pebble names, writes, moves and reads its files. It must not depend on their contents, on
// the source of the keys or on the purpose of a store.
//
// # Invariants
//
//   - File contents never reach the inner file system unencrypted. File and directory names are not encrypted. Pebble
//     sees the sizes, offsets and contents of the plaintext.
//   - A file can be opened only with the name, store and ring that it was encrypted for. Reading a modified, truncated,
//     swapped or renamed file returns a [*CorruptionError], which Pebble treats as corruption. A read never returns
//     wrong data, and reports an early end of file only where a crash could have caused it.
//   - Reading never modifies a file, even with the wrong ring.
//   - After a write or sync on a handle fails, all later writes and syncs on it fail. The handle then never reports its
//     data as durable.
//
// # Layouts
//
// A file's base name determines its layout:
//
//	*.sst *.blob              chunks; written once, read at any offset
//	MANIFEST-*                frames; a crash may truncate the file, but cannot leave it empty
//	*.log                     frames; a crash may truncate the file, which then reads as a torn log
//	marker.*                  an empty encrypted record; Pebble stores the value in the name
//	LOCK                      empty; rejected otherwise
//	temporary.N.dbtmp         frames, encrypted for the name OPTIONS-N that Pebble will rename it to
//	OPTIONS-* and others      frames; rejected without a final frame
//
// The package cannot detect that a file or directory was replaced by an older copy. Nor can it detect the loss of a
// file that Pebble does not require (OPTIONS, the newest log). The store's owner must track the store's progress to
// detect these cases.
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

// Options configures an encrypted file system. The zero value is ready to use.
type Options struct {
	// ChunkLog2 is the base-2 logarithm of the chunk size of new tables, from 9 to 22. The default is 14. Existing
	// tables keep their chunk size.
	ChunkLog2 uint8
	// TornTail, if set, is called on opening a file whose last write was torn by a crash. bytes is the size of the
	// incomplete tail, which readers do not see.
	TornTail func(path string, bytes int64)
}

// FS is an encrypted file system.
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

// New returns a file system that encrypts the files of one store and keeps them in inner.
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
		f.unregister = fs.handles.add(name, f)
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
	opened, err := fs.wrapForReading(name, f)
	if err != nil {
		f.Close()
		return nil, err
	}
	return opened, nil
}

// wrapForReading returns a handle that verifies and decrypts an open file in the layout that its name implies. It
// returns a directory unchanged.
func (fs *FS) wrapForReading(name string, f vfs.File) (vfs.File, error) {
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

// OpenReadWrite implements [vfs.FS]. It always fails, because encrypted files are never modified in place. Pebble uses
// it only for a cache of remote objects.
func (fs *FS) OpenReadWrite(name string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	return nil, fmt.Errorf("sealedfs: opening %s for reading and writing: %w", name, vfs.ErrUnsupported)
}

// OpenDir implements [vfs.FS].
func (fs *FS) OpenDir(name string) (vfs.File, error) { return fs.inner.OpenDir(name) }

// List implements [vfs.FS]. It verifies every marker that it lists, because Pebble trusts the names of markers.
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

// Stat implements [vfs.FS]. It reports the size of the plaintext.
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
