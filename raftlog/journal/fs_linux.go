package journal

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// preallocate allocates the space without writing to it, or writes zeros if the file system cannot do that.
func preallocate(f *os.File, sizeBytes int64) error {
	for {
		err := syscall.Fallocate(int(f.Fd()), 0, 0, sizeBytes)
		switch {
		case errors.Is(err, syscall.EINTR):
			continue
		case errors.Is(err, syscall.EOPNOTSUPP):
			return writeZeros(f, sizeBytes)
		}
		return err
	}
}

// syncData is fdatasync. A write into space that was written before changes no metadata, so there is nothing else to
// wait for.
func syncData(f *os.File) error {
	for {
		err := syscall.Fdatasync(int(f.Fd()))
		if err != syscall.EINTR {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}

// uncache drops the first bytes of the file from the page cache.
func (f *osFile) uncache(bytes int64) { unix.Fadvise(int(f.Fd()), 0, bytes, unix.FADV_DONTNEED) }

// isFileBusy returns false: a file can be renamed and removed while it is read.
func isFileBusy(error) bool { return false }

// openDirect opens a file for writes that bypass the page cache, or returns nil if the file system refuses that.
func openDirect(name string) directFile {
	f, err := os.OpenFile(name, os.O_WRONLY|syscall.O_DIRECT, 0)
	if err != nil {
		return nil
	}
	return f
}
