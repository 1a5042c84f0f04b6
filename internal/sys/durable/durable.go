// Package durable writes files so that they survive a power cut intact. Syncing a file is not enough, because its name
// is stored in the directory, which must be synced too.
//
// When the process runs as root, a new file gets the owner of the file that it replaces, or else of its directory. An
// administrator's command therefore leaves no files that the service cannot use.
package durable

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/shell"
)

// Create creates a file that contains b, and fails if path exists. On error, it leaves no file behind.
func Create(path string, b []byte, mode fs.FileMode) error {
	f, err := files.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	if err = write(f, bytes.NewReader(b), filepath.Dir(path)); err == nil {
		err = SyncDir(filepath.Dir(path))
	}
	if err != nil {
		files.Remove(path)
	}
	return err
}

// Replace atomically writes b to path, readable by its owner only. Readers see either the old or the new contents, even
// after a crash. A crash may leave a temporary file, .NAME.*, in the same directory.
func Replace(path string, b []byte) error { return ReplaceFrom(path, bytes.NewReader(b)) }

// ReplaceFrom is like Replace, but reads the contents from r. If reading fails, nothing changes.
func ReplaceFrom(path string, r io.Reader) error { return replace(path, r, 0o600) }

// Renew is like Replace for an existing file, and preserves its permissions. If path is a symbolic link, Renew replaces
// the link's target.
func Renew(path string, b []byte) error {
	path, err := files.EvalSymlinks(path)
	if err != nil {
		return err
	}
	info, err := files.Stat(path)
	if err != nil {
		return err
	}
	return replace(path, bytes.NewReader(b), info.Mode().Perm())
}

func replace(path string, r io.Reader, mode fs.FileMode) error {
	f, err := files.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*") // mode 0600
	if err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	if err = write(f, r, path); err == nil && mode != 0o600 {
		err = files.Chmod(f.Name(), mode)
	}
	if err == nil {
		err = Rename(f.Name(), path)
	}
	if err != nil {
		files.Remove(f.Name())
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}

// Rename durably renames a file or directory within its directory, replacing any file with the new name.
func Rename(from, to string) error {
	if err := rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}

// ReplaceAlone is like Replace, but the caller must be the only writer of path. The temporary file has the fixed name
// .NAME.new, so the next call can remove the leftover of a crashed process without searching a large directory.
func ReplaceAlone(path string, b []byte) error {
	if err := remove(unfinished(path)); err != nil {
		return err
	}
	f, err := files.OpenFile(unfinished(path), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = write(f, bytes.NewReader(b), path); err == nil {
		err = Rename(f.Name(), path)
	}
	if err != nil {
		files.Remove(f.Name())
	}
	return err
}

// RemoveAlone durably removes a file that ReplaceAlone wrote, and its temporary file.
func RemoveAlone(path string) error {
	for _, name := range []string{unfinished(path), path} {
		if err := remove(name); err != nil {
			return err
		}
	}
	return SyncDir(filepath.Dir(path))
}

func unfinished(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".new")
}

func remove(path string) error {
	if err := files.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// HowToProtect returns advice for a path that is [Exposed]. mode is the mode that the path should have.
func HowToProtect(path string, mode fs.FileMode) string {
	if mountedReadOnly(path) {
		return "mount it so that only its owner and its group can read it (in Kubernetes: defaultMode: 0440; " +
			"with Docker or Compose: chmod o-rwx on the host)"
	}
	return fmt.Sprintf("run: chmod %o %s", mode, shell.Quote(path))
}

// IsLostAndFound reports whether an entry is the lost+found directory that ext4 and other file systems keep at the top
// of a volume. SealMQ never reads or deletes it, and does not count it as content.
func IsLostAndFound(e fs.DirEntry) bool { return e != nil && e.IsDir() && e.Name() == "lost+found" }

// ReadDir is [os.ReadDir] without lost+found, so that a new volume is empty.
func ReadDir(dir string) ([]fs.DirEntry, error) {
	entries, err := files.ReadDir(dir)
	return slices.DeleteFunc(entries, IsLostAndFound), err
}

// MakeDir creates a directory and any missing parents, accessible by the owner only.
func MakeDir(dir string) error {
	return makeDirs(dir, 0o700, func(made string) error {
		return giveTo(filepath.Dir(made), func(user, group int) error { return os.Lchown(made, user, group) })
	})
}

// MkdirAll is like [os.MkdirAll], but durable. Unlike [MakeDir], it changes no owners.
func MkdirAll(dir string, mode fs.FileMode) error {
	return makeDirs(dir, mode, func(string) error { return nil })
}

// makeDirs creates a directory and its missing parents. It calls prepare on each new one, and then syncs its name.
func makeDirs(dir string, mode fs.FileMode, prepare func(made string) error) error {
	var missing []string // the innermost first
	for d := dir; ; d = filepath.Dir(d) {
		if _, err := files.Stat(d); !errors.Is(err, fs.ErrNotExist) || filepath.Dir(d) == d {
			break
		}
		missing = append(missing, d)
	}
	if err := files.MkdirAll(dir, mode); err != nil {
		return err
	}
	for _, made := range slices.Backward(missing) {
		if err := prepare(made); err != nil {
			return err
		}
		if err := SyncName(made); err != nil {
			return err
		}
	}
	return nil
}

// SyncName makes the name of a new file or directory durable, unless this process may not read the parent directory.
func SyncName(path string) error {
	if err := SyncDir(filepath.Dir(filepath.Clean(path))); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil
}

// Adopt changes the owner of an open file to the owner of its directory, if this process is root. Use it for files that
// are not written with this package, such as lock files.
func Adopt(f files.File) error { return giveTo(filepath.Dir(f.Name()), f.Chown) }

// giveTo calls chown with the owner of what is at path, or else of its directory, if this process is root and the owner
// is not.
func giveTo(path string, chown func(user, group int) error) error {
	if !isRoot() {
		return nil
	}
	info, err := files.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		info, err = files.Stat(filepath.Dir(path))
	}
	if err != nil {
		return err
	}
	if user, group, ok := owner(info); ok && user != 0 {
		return chown(user, group)
	}
	return nil
}

// write copies r to a new file, syncs it and closes it. The file belongs to the owner of what is at like.
func write(f files.File, r io.Reader, like string) error {
	err := giveTo(like, f.Chown)
	if err == nil {
		_, err = io.Copy(f, r)
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
