// Package store gives access to the two places where a client keeps state: protected local files, and a Storage that
// the program provides.
package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// IsReadOnly reports whether an error means that this process may not write there, as where secrets are mounted.
func IsReadOnly(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)
}

// ReadSecret is like Read, and refuses a file that other users may read.
func ReadSecret(path string, limit int64) ([]byte, os.FileInfo, error) {
	b, info, err := Read(path, limit)
	if err == nil && durable.Exposed(path, info) {
		clear(b)
		return nil, nil, fmt.Errorf("%s is readable by other users; %s", path, durable.HowToProtect(path, 0o600))
	}
	return b, info, err
}

// ReadText returns the text of a regular file of up to [textfile.MaxBytes].
func ReadText(path string) ([]byte, os.FileInfo, error) {
	b, info, err := Read(path, textfile.MaxBytes)
	if err == nil {
		b, err = textfile.Decode(path, b)
	}
	return b, info, err
}

// Read reads a regular file of up to limit bytes.
func Read(path string, limit int64) ([]byte, os.FileInfo, error) {
	// Opening a pipe would wait for its writer.
	if info, err := files.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, nil, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := files.Open(path)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, nil, err
	}
	if info.Size() > limit {
		return nil, nil, fmt.Errorf("%s is larger than %d bytes", path, limit)
	}
	b := make([]byte, info.Size())
	if _, err := io.ReadFull(f, b); err != nil {
		return nil, nil, fmt.Errorf("reading %s: %w", path, err)
	}
	return b, info, nil
}

// Same reports whether two looks at a path found the same, unchanged file. A file that was renamed over another one
// is a different file, even if both have the same times.
func Same(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return files.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

// Stat is like os.Stat, but returns nil and no error for a file that does not exist.
func Stat(path string) (os.FileInfo, error) {
	info, err := files.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return info, err
}
