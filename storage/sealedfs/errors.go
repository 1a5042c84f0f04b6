package sealedfs

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/atrest"
)

// CorruptionError means that an encrypted file is corrupt. Pebble treats it as corruption ([pebble.IsCorruptionError]),
// and it wraps [atrest.ErrDamaged].
type CorruptionError struct {
	Path string
	Err  error
}

func (e *CorruptionError) Error() string { return fmt.Sprintf("encrypted file %s: %v", e.Path, e.Err) }

func (e *CorruptionError) Unwrap() error { return e.Err }

// Is reports whether target is [pebble.ErrCorruption].
func (e *CorruptionError) Is(target error) bool { return target == pebble.ErrCorruption }

// annotateError adds the file's path to an error of package atrest, and turns damage into a [CorruptionError]. It
// returns every other error, including io.EOF, unchanged.
func annotateError(path string, err error) error {
	switch {
	case errors.Is(err, atrest.ErrDamaged):
		return &CorruptionError{Path: path, Err: err}
	case errors.Is(err, atrest.ErrVersion):
		return fmt.Errorf("encrypted file %s: %w", path, err)
	}
	return err
}

func newCorruptionError(path, reason string) error {
	return &CorruptionError{Path: path, Err: fmt.Errorf("%w: %s", atrest.ErrDamaged, reason)}
}

// writeOnly is what all handles of new files share.
type writeOnly struct {
	vfs.File
	path string
}

func (f *writeOnly) Read([]byte) (int, error) { return 0, f.unsupportedError("reading") }

func (f *writeOnly) ReadAt([]byte, int64) (int, error) { return 0, f.unsupportedError("reading") }

func (f *writeOnly) WriteAt([]byte, int64) (int, error) {
	return 0, f.unsupportedError("writing at an offset")
}

// Preallocate does nothing, because a file's size is authenticated.
func (f *writeOnly) Preallocate(int64, int64) error { return nil }

// Prefetch does nothing.
func (f *writeOnly) Prefetch(int64, int64) error { return nil }

func (f *writeOnly) unsupportedError(what string) error {
	return fmt.Errorf("sealedfs: %s a file opened for writing: %s: %w", what, f.path, vfs.ErrUnsupported)
}

// readOnly is what all handles of existing files share. Sync and SyncTo do no harm, and go to the inner file.
type readOnly struct {
	vfs.File
	path string
}

func (f *readOnly) Write([]byte) (int, error) { return 0, f.unsupportedError() }

func (f *readOnly) WriteAt([]byte, int64) (int, error) { return 0, f.unsupportedError() }

func (f *readOnly) Preallocate(int64, int64) error { return f.unsupportedError() }

func (f *readOnly) unsupportedError() error {
	return fmt.Errorf("sealedfs: writing a file opened for reading: %s: %w", f.path, vfs.ErrUnsupported)
}

// sizedInfo is a file's information with the size of its plaintext.
type sizedInfo struct {
	vfs.FileInfo
	size int64
}

func (i sizedInfo) Size() int64 { return i.size }

// statSized returns the information of a file, with that size for its plaintext.
func statSized(f vfs.File, size int64) (vfs.FileInfo, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return sizedInfo{info, size}, nil
}
