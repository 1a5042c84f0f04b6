// Package files provides the file functions of package os and path/filepath that production code needs. Each function
// calls its namesake, unless a test has mounted a simulated disk above the path.
//
// Only package simdisk mounts disks. No option, file or environment variable can mount one. While nothing is mounted, a
// call costs one additional atomic load, and every [File] is an [*os.File].
package files

import (
	"io"
	"io/fs"
	"os"
	"syscall"
)

// File is an open file or directory. It is an [*os.File] on the real disk, and a [SimulatedFile] on a simulated one.
type File interface {
	io.ReadWriteCloser
	io.ReaderAt
	io.WriterAt
	io.Seeker
	Name() string
	Stat() (fs.FileInfo, error)
	Sync() error
	Truncate(size int64) error
	Chmod(mode fs.FileMode) error
	Chown(user, group int) error
}

// asFile converts the results of a function of package os, so that a failure returns a nil interface.
func asFile(f *os.File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return f, nil
}

// OpenFile is [os.OpenFile].
func OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if d := DiskOf(name); d != nil {
		return d.OpenFile(name, flag, perm)
	}
	return asFile(os.OpenFile(name, flag, perm))
}

// Open is [os.Open].
func Open(name string) (File, error) { return OpenFile(name, os.O_RDONLY, 0) }

// Create is [os.Create].
func Create(name string) (File, error) {
	return OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o666)
}

// ReadFile is [os.ReadFile].
func ReadFile(name string) ([]byte, error) {
	if d := DiskOf(name); d != nil {
		return d.ReadFile(name)
	}
	return os.ReadFile(name)
}

// WriteFile is [os.WriteFile].
func WriteFile(name string, data []byte, perm fs.FileMode) error {
	if d := DiskOf(name); d != nil {
		return d.WriteFile(name, data, perm)
	}
	return os.WriteFile(name, data, perm)
}

// ReadDir is [os.ReadDir].
func ReadDir(name string) ([]fs.DirEntry, error) {
	if d := DiskOf(name); d != nil {
		return d.ReadDir(name)
	}
	return os.ReadDir(name)
}

// Stat is [os.Stat].
func Stat(name string) (fs.FileInfo, error) {
	if d := DiskOf(name); d != nil {
		return d.Stat(name)
	}
	return os.Stat(name)
}

// Lstat is [os.Lstat].
func Lstat(name string) (fs.FileInfo, error) {
	if d := DiskOf(name); d != nil {
		return d.Stat(name)
	}
	return os.Lstat(name)
}

// SameFile is [os.SameFile].
func SameFile(a, b fs.FileInfo) bool {
	if a != nil && b != nil {
		if inode, simulated := a.Sys().(Inode); simulated {
			return inode == b.Sys()
		}
	}
	return os.SameFile(a, b)
}

// Mkdir is [os.Mkdir].
func Mkdir(name string, perm fs.FileMode) error {
	if d := DiskOf(name); d != nil {
		return d.Mkdir(name, perm)
	}
	return os.Mkdir(name, perm)
}

// MkdirAll is [os.MkdirAll].
func MkdirAll(name string, perm fs.FileMode) error {
	if d := DiskOf(name); d != nil {
		return d.MkdirAll(name, perm)
	}
	return os.MkdirAll(name, perm)
}

// Remove is [os.Remove].
func Remove(name string) error {
	if d := DiskOf(name); d != nil {
		return d.Remove(name)
	}
	return os.Remove(name)
}

// RemoveAll is [os.RemoveAll]. It does not enter simulated disks that are mounted below name.
func RemoveAll(name string) error {
	if d := DiskOf(name); d != nil {
		return d.RemoveAll(name)
	}
	return os.RemoveAll(name)
}

// Chmod is [os.Chmod].
func Chmod(name string, mode fs.FileMode) error {
	if d := DiskOf(name); d != nil {
		return d.Chmod(name, mode)
	}
	return os.Chmod(name, mode)
}

// Rename is [os.Rename].
func Rename(from, to string) error {
	switch d := DiskOf(from); {
	case d != DiskOf(to):
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: syscall.EXDEV}
	case d != nil:
		return d.Rename(from, to)
	}
	return os.Rename(from, to)
}

// Link is [os.Link].
func Link(from, to string) error {
	switch d := DiskOf(from); {
	case d != DiskOf(to):
		return &os.LinkError{Op: "link", Old: from, New: to, Err: syscall.EXDEV}
	case d != nil:
		return d.Link(from, to)
	}
	return os.Link(from, to)
}
