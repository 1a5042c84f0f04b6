// Package filelock provides exclusive locks between processes. A lock covers a whole open file. It is released when the
// file is closed or the process exits for any reason.
package filelock

import (
	"errors"
	"os"
	"syscall"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// ErrLocked means that another process holds the lock.
var ErrLocked = errors.New("another process holds the lock")

// Lock waits for the lock on a file, and takes it.
func Lock(f files.File) error {
	if simulated, ok := f.(files.SimulatedFile); ok {
		return simulated.Lock(true)
	}
	return waitForLock(f.(*os.File))
}

// TryLock takes the lock on a file, or returns [ErrLocked] at once.
func TryLock(f files.File) error {
	simulated, ok := f.(files.SimulatedFile)
	if !ok {
		return tryLock(f.(*os.File))
	}
	err := simulated.Lock(false)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

// Release unlocks and closes a file.
func Release(f files.File) error {
	if real, ok := f.(*os.File); ok {
		return release(real)
	}
	return f.Close()
}
