package store

import (
	"context"
	"crypto/sha256"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/sys/durable"
)

// dirValueBytes limits the files that a Dir reads.
const dirValueBytes = 64 << 20

// Dir is a [Storage] with one file for each name. Several processes can share it.
type Dir struct {
	path string
	lock Lock
}

// OpenDir returns the storage in a directory, which it creates if necessary.
func OpenDir(path string) (*Dir, error) {
	if path == "" {
		return nil, errors.New("the name of the directory is empty")
	}
	return &Dir{path: path}, durable.MakeDir(path)
}

// Load returns the content of a file. Its version is the hash of the content.
func (d *Dir) Load(_ context.Context, name string) (value []byte, version string, err error) {
	value, _, err = Read(filepath.Join(d.path, name), dirValueBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, "", nil
	}
	return value, versionOf(value), err
}

// Save replaces a file if it still has the given version. An empty value removes the file.
func (d *Dir) Save(ctx context.Context, name string, value []byte, version string) (newVersion string, err error) {
	swap := func() error {
		switch _, current, err := d.Load(ctx, name); {
		case err != nil:
			return err
		case current != version:
			return ErrConflict
		case len(value) == 0:
			return durable.RemoveAlone(filepath.Join(d.path, name))
		}
		return durable.ReplaceAlone(filepath.Join(d.path, name), value)
	}
	return versionOf(value), RetryLocked(ctx, func() error { return d.lock.With(filepath.Join(d.path, "LOCK"), swap) })
}

func versionOf(value []byte) string {
	if len(value) == 0 {
		return ""
	}
	sum := sha256.Sum256(value)
	return string(sum[:])
}
