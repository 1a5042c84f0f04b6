package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/filelock"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// takeLock locks the directory for as long as this process uses it.
func (d *Dir) takeLock(flags int) error {
	lock, err := files.OpenFile(filepath.Join(d.Path, lockName), os.O_RDWR|os.O_CREATE|flags, 0o600)
	if err != nil {
		return UnusableError(d.Path, err, false)
	}
	if err := filelock.TryLock(lock); err != nil {
		lock.Close()
		if errors.Is(err, filelock.ErrLocked) {
			return fmt.Errorf("%s: %w", d.Path, nodeerr.ErrInUse)
		}
		return UnusableError(d.Path, err, false)
	}
	d.lock = lock
	return nil
}

// MarkRunning locks the directory itself, which tells a running node from a command that only has LOCK. Not every
// system can do that, and nothing but [MarkedRunning] depends on it.
func (d *Dir) MarkRunning() {
	d.runningLock, _ = files.Open(d.Path)
	if d.runningLock != nil {
		filelock.TryLock(d.runningLock)
	}
}

// MarkedRunning reports whether a node has marked a data directory as in use. Nodes of version 0.2.0 do not set the
// mark.
func MarkedRunning(dataDir string) bool {
	dir, err := files.Open(dataDir)
	if err != nil {
		return false
	}
	defer filelock.Release(dir)
	return errors.Is(filelock.TryLock(dir), filelock.ErrLocked)
}

// Close releases the locks on the data directory.
func (d *Dir) Close() {
	if d.runningLock != nil {
		filelock.Release(d.runningLock)
	}
	if d.lock != nil {
		filelock.Release(d.lock)
	}
}

// InUse reports whether a process is using a data directory. It changes nothing. The result may be out of date
// immediately; only [Open] takes the lock.
func InUse(dataDir string) bool {
	lock, err := files.OpenFile(filepath.Join(dataDir, lockName), os.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer filelock.Release(lock)
	return errors.Is(filelock.TryLock(lock), filelock.ErrLocked)
}
