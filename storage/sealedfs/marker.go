package sealedfs

import (
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/atrest"
)

// createMarker creates a marker that gets its name only when its record is durable, because Pebble closes a marker
// without a sync and then trusts its name. createMarker also syncs the directory first: Pebble 2.1.7 does not make sure
// that the name of the manifest is durable before a marker points to it (cockroachdb/pebble#5915).
func (fs *FS) createMarker(name, base string, category vfs.DiskWriteCategory) (vfs.File, error) {
	birth := fs.inner.PathJoin(fs.inner.PathDir(name), temporaryName(base))
	err := fs.writeMarker(birth, base, category)
	if err == nil {
		err = fs.syncDir(fs.inner.PathDir(name))
	}
	if err == nil {
		err = fs.inner.Rename(birth, name)
	}
	if err != nil {
		return nil, err
	}
	f, err := fs.inner.Open(name)
	if err != nil {
		return nil, err
	}
	return &emptyFile{readOnly{File: f, path: name}}, nil
}

// writeMarker writes the record of the marker named base to path, and syncs it.
func (fs *FS) writeMarker(path, base string, category vfs.DiskWriteCategory) error {
	record, err := fs.ring.SealRecord(fs.store, base, nil)
	if err != nil {
		return err
	}
	f, err := fs.inner.Create(path, category)
	if err != nil {
		return err
	}
	if _, err = f.Write(record); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func (fs *FS) syncDir(path string) error {
	dir, err := fs.inner.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// verifyMarker fails unless the marker was made by this store under exactly this name.
func (fs *FS) verifyMarker(name string) error {
	f, err := fs.inner.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return fs.checkMarker(name, f, info.Size())
}

// checkMarker returns an error unless an open marker file has the right size, and was encrypted for this store under
// this name.
func (fs *FS) checkMarker(name string, f vfs.File, fileSize int64) error {
	if fileSize != atrest.HeaderSize+atrest.Overhead {
		return newCorruptionError(name, "the marker file has the wrong size")
	}
	record := make([]byte, fileSize)
	if n, err := f.ReadAt(record, 0); n < len(record) && err != io.EOF {
		return err
	}
	_, err := fs.ring.OpenRecord(fs.store, fs.inner.PathBase(name), record)
	return annotateError(name, err)
}

// emptyFile is a marker or a lock file. To Pebble it is empty, and Pebble may write nothing to it.
type emptyFile struct{ readOnly }

// checkLock returns a [CorruptionError] unless a lock file is empty.
func checkLock(name string, fileSize int64) error {
	if fileSize != 0 {
		return newCorruptionError(name, "a lock file must be empty")
	}
	return nil
}

func (f *emptyFile) Read(p []byte) (int, error) { return f.ReadAt(p, 0) }

func (f *emptyFile) ReadAt(p []byte, _ int64) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	return 0, io.EOF
}

func (f *emptyFile) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	return f.readOnly.Write(p)
}

func (f *emptyFile) Stat() (vfs.FileInfo, error) { return statSized(f.File, 0) }
