package diskfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// On returns a file system that makes the same calls on a simulated disk as [vfs.Default] makes on the real one.
func On(disk files.Disk) vfs.FS { return simulated{disk} }

type simulated struct{ files.Disk }

func (s simulated) open(name string, flag int) (vfs.File, error) {
	f, err := s.OpenFile(name, flag, 0o666)
	if err != nil {
		return nil, err
	}
	return file{f}, nil
}

// Create replaces an existing file instead of truncating it, because the file may have other links.
func (s simulated) Create(name string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	for {
		f, err := s.open(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
		if !errors.Is(err, fs.ErrExist) {
			return f, err
		}
		if err := s.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
}

func (s simulated) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	return s.open(name, os.O_RDONLY)
}

func (s simulated) OpenDir(name string) (vfs.File, error) { return s.open(name, os.O_RDONLY) }

func (s simulated) OpenReadWrite(name string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	return s.open(name, os.O_RDWR|os.O_CREATE)
}

func (s simulated) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := s.Rename(from, to); err != nil {
		return nil, err
	}
	return s.OpenReadWrite(to, category)
}

func (s simulated) Lock(name string) (io.Closer, error) {
	f, err := s.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o666)
	if err != nil {
		return nil, err
	}
	if err := f.Lock(false); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func (s simulated) List(dir string) ([]string, error) {
	entries, err := s.ReadDir(dir)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

func (s simulated) Stat(name string) (vfs.FileInfo, error) { return withDevice(s.Disk.Stat(name)) }

func (s simulated) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	if _, err := s.Stat(path); err != nil {
		return vfs.DiskUsage{}, err
	}
	total, free := s.Space()
	return vfs.DiskUsage{TotalBytes: uint64(total), AvailBytes: uint64(free), UsedBytes: uint64(total - free)}, nil
}

func (simulated) PathBase(path string) string    { return filepath.Base(path) }
func (simulated) PathJoin(elem ...string) string { return filepath.Join(elem...) }
func (simulated) PathDir(path string) string     { return filepath.Dir(path) }
func (simulated) Unwrap() vfs.FS                 { return nil }

// file ignores Pebble's hints, none of which changes what a file contains or makes it durable.
type file struct{ files.File }

func (f file) Stat() (vfs.FileInfo, error) { return withDevice(f.File.Stat()) }
func (f file) SyncData() error             { return f.Sync() }
func (file) SyncTo(int64) (bool, error)    { return false, nil }
func (file) Preallocate(_, _ int64) error  { return nil }
func (file) Prefetch(_, _ int64) error     { return nil }
func (file) Fd() uintptr                   { return vfs.InvalidFd }

type fileInfo struct{ fs.FileInfo }

func (fileInfo) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }

// withDevice adapts the result of a Stat call to Pebble's FileInfo, with a zero device ID.
func withDevice(info fs.FileInfo, err error) (vfs.FileInfo, error) {
	if err != nil {
		return nil, err
	}
	return fileInfo{info}, nil
}
