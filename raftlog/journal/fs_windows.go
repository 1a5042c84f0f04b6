package journal

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

const (
	errorSharingViolation = syscall.Errno(32)
	errorHandleDiskFull   = syscall.Errno(39)
	errorDiskFull         = syscall.Errno(112)
)

func preallocate(f *os.File, sizeBytes int64) error {
	err := writeZeros(f, sizeBytes)
	if errors.Is(err, errorDiskFull) || errors.Is(err, errorHandleDiskFull) {
		return fmt.Errorf("%w: %w", syscall.ENOSPC, err)
	}
	return err
}

func syncData(f *os.File) error { return f.Sync() }

// isFileBusy reports whether a file could not be renamed or removed because something reads it.
func isFileBusy(err error) bool {
	return errors.Is(err, errorSharingViolation) || errors.Is(err, os.ErrPermission)
}

func openDirect(string) directFile { return nil }
