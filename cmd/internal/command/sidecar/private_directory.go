package sidecar

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/filelock"
	"github.com/sealmq/sealmq/manage/fail"
)

// A privateDirectory has the socket of a private sidecar, and the pins that it has learned. It outlasts a sidecar that
// dies, so that the next one has the same pins. It holds no secret.
type privateDirectory struct {
	path string
	lock *os.File
}

var errServed = errors.New("another sidecar serves the directory")

// claimDirectory locks a directory, and removes the socket of a sidecar that has died. If another sidecar has the lock,
// it waits until that one listens, and returns errServed.
func claimDirectory(path string, within time.Duration) (*privateDirectory, error) {
	d := &privateDirectory{path: path}
	info, err := os.Stat(path)
	if err == nil && info.Mode().Perm()&0o077 != 0 {
		return nil, fail.Usage("other users can access %s: --private needs a directory with the mode 700", path)
	}
	if err == nil {
		d.lock, err = os.OpenFile(d.lockPath(), os.O_RDWR|os.O_CREATE, 0o600)
	}
	if err != nil {
		return nil, fail.Usage("--private %s: %s", path, fail.FileReason(err))
	}
	if err := d.awaitLock(within); err != nil {
		d.lock.Close()
		return d, err
	}
	if info, err := os.Lstat(d.socketPath()); err == nil && info.Mode().Type() == fs.ModeSocket {
		return d, os.Remove(d.socketPath())
	}
	return d, nil
}

// reclaim creates the directory and its lock again if they were deleted. It returns errServed if another sidecar has
// taken the directory meanwhile.
func (d *privateDirectory) reclaim() error {
	if d.hasLock() {
		return nil
	}
	if err := os.MkdirAll(d.path, 0o700); err != nil {
		return err
	}
	// Another user can create a directory with the free name, and would then get the clients' plaintext.
	if info, err := os.Lstat(d.path); err != nil || !durable.IsPrivateDirectory(info) {
		return fmt.Errorf("%s is no longer a private directory of this user", d.path)
	}
	lock, err := os.OpenFile(d.lockPath(), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if err := filelock.TryLock(lock); err != nil {
		lock.Close()
		if errors.Is(err, filelock.ErrLocked) {
			return errServed
		}
		return err
	}
	d.unlock()
	d.lock = lock
	return nil
}

func (d *privateDirectory) hasLock() bool {
	held, _ := d.lock.Stat()
	found, _ := os.Lstat(d.lockPath())
	return os.SameFile(held, found)
}

func (d *privateDirectory) awaitLock(within time.Duration) error {
	for deadline := time.Now().Add(within); ; time.Sleep(5 * time.Millisecond) {
		err := filelock.TryLock(d.lock)
		if !errors.Is(err, filelock.ErrLocked) || time.Now().After(deadline) {
			return err
		}
		conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: d.socketPath(), Net: "unix"})
		if err == nil {
			conn.Close()
			return errServed
		}
	}
}

func (d *privateDirectory) socketPath() string { return filepath.Join(d.path, "api.sock") }
func (d *privateDirectory) lockPath() string   { return filepath.Join(d.path, "lock") }
func (d *privateDirectory) pinsPath() string   { return filepath.Join(d.path, "learned.toml") }

func (d *privateDirectory) unlock() { _ = filelock.Release(d.lock) }

// remove deletes the sidecar's files, and the directory if it has no others.
func (d *privateDirectory) remove() error {
	if d.reclaim() != nil { // The directory is another's.
		return nil
	}
	entries, err := os.ReadDir(d.path)
	for _, entry := range entries {
		if name := strings.TrimPrefix(entry.Name(), "."); strings.HasPrefix(name, "learned.") {
			err = errors.Join(err, os.RemoveAll(filepath.Join(d.path, entry.Name())))
		}
	}
	err = errors.Join(err, os.Remove(d.lockPath()))
	_ = os.Remove(d.path)
	return err
}
