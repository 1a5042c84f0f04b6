//go:build unix

package filelock

import (
	"errors"
	"os"
	"syscall"
)

func waitForLock(f *os.File) error { return lock(f, syscall.LOCK_EX) }

func tryLock(f *os.File) error {
	err := lock(f, syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

func lock(f *os.File, how int) error {
	for {
		err := syscall.Flock(int(f.Fd()), how)
		if err != syscall.EINTR {
			return err
		}
	}
}

// release unlocks and closes a file. Closing alone is not enough while this process is starting a child, because the
// child shares all open files and their locks until it calls exec.
func release(f *os.File) error { return errors.Join(lock(f, syscall.LOCK_UN), f.Close()) }
