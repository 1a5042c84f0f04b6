package journal

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"unsafe"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// OSFS returns the operating system's file system, including the simulated disks that a test has mounted.
func OSFS() FS { return osFS{} }

type osFS struct{}

var _ FS = osFS{}

func (osFS) Create(name string, sizeBytes int64) (File, error) {
	f, err := files.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if simulated, ok := f.(files.SimulatedFile); ok {
		err = simulated.Allocate(sizeBytes)
	} else {
		err = preallocate(f.(*os.File), sizeBytes)
	}
	if err != nil {
		f.Close()
		files.Remove(name)
		return nil, fmt.Errorf("reserving %d bytes: %w", sizeBytes, err)
	}
	return wrapFile(f), nil
}

func (osFS) Open(name string) (File, error) {
	f, err := files.Open(name)
	if err != nil {
		return nil, err
	}
	return wrapFile(f), nil
}

func (osFS) OpenWrite(name string) (File, error) {
	f, err := files.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	if real, ok := f.(*os.File); ok {
		return &osFile{File: real, direct: openDirect(name)}, nil
	}
	return simulatedFile{f}, nil
}

// wrapFile adapts an open file on a real or a simulated disk to the journal's [File] interface.
func wrapFile(f files.File) File {
	if real, ok := f.(*os.File); ok {
		return &osFile{File: real}
	}
	return simulatedFile{f}
}

func (osFS) Rename(from, to string) error { return files.Rename(from, to) }
func (osFS) Remove(name string) error     { return files.Remove(name) }
func (osFS) MkdirAll(dir string) error    { return files.MkdirAll(dir, 0o700) }
func (osFS) SyncDir(dir string) error     { return durable.SyncDir(dir) }

func (osFS) List(dir string) ([]string, error) {
	entries, err := files.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

// osFile is a file whose SyncData is the best sync that the system has. Where the system can, writes from aligned
// memory to aligned places bypass the page cache: a segment is only appended to and hardly ever read again, and copying
// it into fresh pages costs more than sealing it. The price is that a restart, and a follower that is far behind, read
// from the disk. SyncData is still needed: the device has a cache of its own, and the file system may have metadata to
// write.
type osFile struct {
	*os.File
	direct directFile // the same file for writes that bypass the page cache; nil if the system cannot do that
}

type directFile interface {
	io.WriterAt
	io.Closer
}

// directAlignBytes is the alignment of memory for direct writes: no device asks for more than a page. Places and
// lengths are multiples of unitBytes, and a device that wants more answers EINVAL.
const directAlignBytes = 4096

// WriteAt is not safe for concurrent use.
func (f *osFile) WriteAt(b []byte, off int64) (int, error) {
	if f.direct != nil && off%unitBytes == 0 && len(b)%unitBytes == 0 && misalignment(b) == 0 {
		n, err := f.direct.WriteAt(b, off)
		if !errors.Is(err, syscall.EINVAL) {
			return n, err
		}
		f.direct.Close()
		f.direct = nil
	}
	return f.File.WriteAt(b, off)
}

func (f *osFile) SyncData() error { return syncData(f.File) }

func (f *osFile) Close() error {
	if f.direct != nil {
		f.direct.Close()
	}
	return f.File.Close()
}

// misalignment returns how many bytes b begins above an address that is aligned for direct writes.
func misalignment(b []byte) int {
	return int(uintptr(unsafe.Pointer(unsafe.SliceData(b))) % directAlignBytes)
}

// growAligned returns an empty slice with room for n bytes that is aligned for direct writes. It reuses b if possible.
func growAligned(b []byte, n int) []byte {
	if cap(b) >= n && cap(b) > 0 && misalignment(b) == 0 {
		return b[:0]
	}
	raw := make([]byte, n+directAlignBytes)
	start := (directAlignBytes - misalignment(raw)) % directAlignBytes
	return raw[start:start]
}

func (f *osFile) Size() (int64, error) { return sizeOf(f.File) }

func sizeOf(f files.File) (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// writeZeros fills the first sizeBytes of a file with zeros. It reserves space on systems that cannot preallocate.
func writeZeros(f *os.File, sizeBytes int64) error {
	zeros := make([]byte, min(sizeBytes, 1<<20))
	for off := int64(0); off < sizeBytes; off += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), sizeBytes-off)], off); err != nil {
			return err
		}
	}
	return nil
}
