package filelock

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

func waitForLock(f *os.File) error { return lock(f, 0) }

func tryLock(f *os.File) error {
	err := lock(f, windows.LOCKFILE_FAIL_IMMEDIATELY)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) || errors.Is(err, windows.ERROR_IO_PENDING) {
		return ErrLocked
	}
	return err
}

func lock(f *os.File, how uint32) error {
	return windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|how, 0, 1, 0,
		new(windows.Overlapped))
}

func release(f *os.File) error { return f.Close() }
