package journal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
)

// FS is the file system interface that the journal uses. Names are operating system paths. After a crash, the journal
// relies only on data for which SyncData has returned, and on names for which SyncDir has returned.
type FS interface {
	// Create creates a file for reading and writing, and preallocates sizeBytes for it. It fails if the file exists. If
	// the disk is full, the error wraps syscall.ENOSPC and no file is left behind.
	Create(name string, sizeBytes int64) (File, error)
	// Open opens a file for reading. OpenWrite opens it for reading and writing.
	Open(name string) (File, error)
	OpenWrite(name string) (File, error)
	// Rename renames a file atomically, replacing any file with the new name.
	Rename(from, to string) error
	Remove(name string) error
	// List returns the names in a directory, in any order.
	List(dir string) ([]string, error)
	MkdirAll(dir string) error
	// SyncDir makes file creations, renames and removals in a directory durable.
	SyncDir(dir string) error
}

// File is one open file.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// SyncData makes the written data durable, and also the file's size if it grew.
	SyncData() error
	Truncate(sizeBytes int64) error
	Size() (int64, error)
}

// writeFull writes all of b or fails, even if a short write comes without an error.
func writeFull(f File, b []byte, off int64) error {
	n, err := f.WriteAt(b, off)
	if err == nil && n < len(b) {
		err = io.ErrShortWrite
	}
	return err
}

func fileSize(o *Options, name string) (int64, error) {
	f, err := o.FS.Open(o.path(name))
	if err != nil {
		return 0, err
	}
	size, err := f.Size()
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	return size, err
}

// writeNewFile writes b to a new file and syncs it. If a crash has left a file with that name, writeNewFile removes it
// first.
func writeNewFile(o *Options, name string, b []byte) error {
	if err := o.FS.Remove(o.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("removing a leftover file: %w", err)
	}
	f, err := o.FS.Create(o.path(name), int64(len(b)))
	if err != nil {
		return fmt.Errorf("creating %s: %w", name, err)
	}
	err = writeFull(f, b, 0)
	if err == nil {
		err = f.SyncData()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return fmt.Errorf("writing %s: %w", name, err)
	}
	return nil
}

// renameDurably renames a file in the journal's directory and syncs the directory.
func renameDurably(o *Options, temp, name string) error {
	if err := o.FS.Rename(o.path(temp), o.path(name)); err != nil {
		return fmt.Errorf("renaming %s: %w", temp, err)
	}
	if err := o.FS.SyncDir(o.Dir); err != nil {
		return fmt.Errorf("syncing %s: %w", o.Dir, err)
	}
	return nil
}

func (o *Options) path(name string) string { return filepath.Join(o.Dir, name) }
