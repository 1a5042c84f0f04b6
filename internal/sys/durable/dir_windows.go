package durable

import (
	"errors"
	"time"

	"golang.org/x/sys/windows"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// SyncDir does nothing: Windows has no call for it, and NTFS journals its directories.
func SyncDir(string) error { return nil }

// rename tries for longer than it takes to read a small file: Windows refuses while a process has the old file open.
func rename(from, to string) (err error) {
	const tries, pause = 100, 10 * time.Millisecond
	for range tries {
		err = files.Rename(from, to)
		if !errors.Is(err, windows.ERROR_ACCESS_DENIED) && !errors.Is(err, windows.ERROR_SHARING_VIOLATION) {
			return err
		}
		time.Sleep(pause)
	}
	return err
}
