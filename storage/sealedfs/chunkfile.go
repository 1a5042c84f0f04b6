package sealedfs

import (
	"io"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/atrest"
)

// chunkWriteFile is a new table. Chunks are written a few at a time when they are full. The last one is written when
// Pebble syncs or closes the file, and again if more data follows a sync. Writing it again is harmless: nobody reads a
// table that was not closed, and each time the nonce is a new one.
type chunkWriteFile struct {
	writeOnly
	w          *atrest.ChunkWriter
	err        error // of the first write or sync that failed
	unregister func()
}

// createChunks creates a table file at the path name that is encrypted in chunks and bound to the name base.
func (fs *FS) createChunks(name, base string, category vfs.DiskWriteCategory) (vfs.File, error) {
	sealed, header, err := fs.ring.NewFile(atrest.ModeChunk, fs.store, fs.opts.ChunkLog2, boundName(base))
	if err != nil {
		return nil, err
	}
	f, err := fs.inner.Create(name, category)
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteAt(header, 0); err != nil {
		f.Close()
		return nil, err
	}
	table := &chunkWriteFile{writeOnly: writeOnly{File: f, path: name}, w: atrest.NewChunkWriter(sealed, f)}
	table.unregister = fs.handles.add(name, table)
	return table, nil
}

func (f *chunkWriteFile) Write(p []byte) (int, error) {
	if f.err != nil {
		return 0, f.err
	}
	n, err := f.w.Write(p)
	f.err = err
	return n, err
}

func (f *chunkWriteFile) Sync() error { return f.syncWith(f.File.Sync) }

func (f *chunkWriteFile) SyncData() error { return f.syncWith(f.File.SyncData) }

// syncWith writes the buffered chunks and then calls sync. After any failure, it always returns that error.
func (f *chunkWriteFile) syncWith(sync func() error) error {
	if f.err == nil {
		f.err = f.w.Flush()
	}
	if f.err == nil {
		f.err = sync()
	}
	return f.err
}

// SyncTo starts writing back the chunks that no later write changes. It never claims a full sync, because the last
// chunk is not in the file yet.
func (f *chunkWriteFile) SyncTo(int64) (bool, error) {
	if f.err != nil {
		return false, f.err
	}
	_, f.err = f.File.SyncTo(f.w.WholeChunks())
	return false, f.err
}

func (f *chunkWriteFile) Stat() (vfs.FileInfo, error) { return statSized(f.File, f.w.Size()) }

func (f *chunkWriteFile) Close() error {
	defer f.unregister()
	if f.err == nil {
		f.err = f.w.Flush()
	}
	err := f.File.Close()
	if f.err != nil {
		return f.err
	}
	return err
}

// chunkReadFile is a table opened for reading.
type chunkReadFile struct {
	mu sync.RWMutex // Reseal replaces the file
	readOnly
	r          *atrest.ChunkReader
	pos        int64
	closed     bool
	unregister func()
}

// openChunks verifies the header of an open table file, and returns a handle that decrypts it.
func (fs *FS) openChunks(name string, f vfs.File, fileSize int64) (vfs.File, error) {
	header, err := readHeader(f)
	if err != nil {
		return nil, annotateError(name, err)
	}
	sealed, err := fs.ring.OpenFile(atrest.ModeChunk, fs.store, header, boundName(fs.inner.PathBase(name)))
	if err != nil {
		return nil, annotateError(name, err)
	}
	r, err := atrest.NewChunkReader(sealed, f, fileSize)
	if err != nil {
		return nil, annotateError(name, err)
	}
	table := &chunkReadFile{readOnly: readOnly{File: f, path: name}, r: r}
	table.unregister = fs.handles.add(name, table)
	return table, nil
}

// statChunks returns the size of a table's plaintext, which follows from the table's header and its size on the disk.
// It opens no chunk, because Pebble asks for the size of every table when it opens a store, to compare it with its
// manifest.
func (fs *FS) statChunks(name string, fileSize int64) (int64, error) {
	f, err := fs.inner.Open(name)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	b, err := readHeader(f)
	if err != nil {
		return 0, annotateError(name, err)
	}
	h, err := atrest.ParseHeader(b)
	if err != nil {
		return 0, annotateError(name, err)
	}
	size, err := h.Chunks().PlainSize(fileSize)
	return size, annotateError(name, err)
}

// readHeader reads a file's header, or as much of it as the file has.
func readHeader(f vfs.File) ([]byte, error) {
	b := make([]byte, atrest.HeaderSize)
	n, err := f.ReadAt(b, 0)
	if err != nil && err != io.EOF {
		return nil, err
	}
	return b[:n], nil
}

func (f *chunkReadFile) Read(p []byte) (int, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	n, err := f.r.ReadAt(p, f.pos)
	f.pos += int64(n)
	if err == io.EOF && n > 0 {
		err = nil
	}
	return n, annotateError(f.path, err)
}

func (f *chunkReadFile) ReadAt(p []byte, offset int64) (int, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	n, err := f.r.ReadAt(p, offset)
	return n, annotateError(f.path, err)
}

func (f *chunkReadFile) Stat() (vfs.FileInfo, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return statSized(f.File, f.r.Size())
}

func (f *chunkReadFile) Prefetch(offset, length int64) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	start, n := f.r.FileRange(offset, length)
	if n == 0 {
		return nil
	}
	return f.File.Prefetch(start, n)
}

func (f *chunkReadFile) Close() error {
	defer f.unregister()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	return f.File.Close()
}

// swapFile exchanges the underlying file with that of other, which has the same plaintext and no other user. It does
// nothing if f is closed.
func (f *chunkReadFile) swapFile(other *chunkReadFile) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.closed {
		f.File, other.File, f.r, other.r = other.File, f.File, other.r, f.r
	}
}
