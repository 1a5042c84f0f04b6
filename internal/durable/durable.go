// Package durable writes files so that they are still there, and whole, after a power cut. Syncing a file is not enough
// for that: its name is part of the directory, which has to be synced as well.
//
// Files that root writes belong to whom the file before belonged, or else the directory. So one command that an
// administrator runs as root leaves nothing that the service itself could not use any more.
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
)

// Create makes a file that holds b, and fails if path exists. When it returns an error, it has left nothing behind.
func Create(path string, b []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	if err = write(f, bytes.NewReader(b), filepath.Dir(path)); err == nil {
		err = SyncDir(filepath.Dir(path))
	}
	if err != nil {
		os.Remove(path)
	}
	return err
}

// Replace puts a file that holds b at path, readable by its owner only. Readers see either the old contents or the new
// ones, never a part of them, even after a crash. A crash may leave the unfinished file, .NAME.*, in the same
// directory.
func Replace(path string, b []byte) error { return ReplaceFrom(path, bytes.NewReader(b)) }

// ReplaceFrom is Replace with all that r has. If r fails, nothing changes.
func ReplaceFrom(path string, r io.Reader) error { return replace(path, r, 0o600) }

// Renew is Replace for a file that exists. Whoever could read the old one can read the new one. If path is a symbolic
// link, the file that it leads to is replaced.
func Renew(path string, b []byte) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	return replace(path, bytes.NewReader(b), info.Mode().Perm())
}

func replace(path string, r io.Reader, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*") // mode 0600
	if err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	if err = write(f, r, path); err == nil && mode != 0o600 {
		err = os.Chmod(f.Name(), mode)
	}
	if err == nil {
		err = Rename(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}

// Rename gives a file or directory another name in the same directory, and replaces a file that has that name.
func Rename(from, to string) error {
	if err := rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}

// ReplaceAlone is like Replace, for a caller that lets nobody else write path at the same time. The unfinished file has
// a fixed name, .NAME.new. So the next call finds and removes a file that a dead process has left, and need not search
// a directory that may have a hundred thousand files.
func ReplaceAlone(path string, b []byte) error {
	if err := remove(unfinished(path)); err != nil {
		return err
	}
	f, err := os.OpenFile(unfinished(path), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = write(f, bytes.NewReader(b), path); err == nil {
		err = Rename(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
	}
	return err
}

// RemoveAlone removes a file that ReplaceAlone wrote, finished or not, and makes that durable.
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
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// HowToProtect says what to do about a path that is [Exposed]. mode is the one that it should have.
func HowToProtect(path string, mode fs.FileMode) string {
	if mountedReadOnly(path) {
		return "mount it so that only its owner and its group can read it (in Kubernetes: defaultMode: 0440)"
	}
	return fmt.Sprintf("run: chmod %o %s", mode, path)
}

// IsLostAndFound reports whether an entry is the directory that ext4 and other file systems keep at the top of a
// volume. It belongs to the file system: it is never read or deleted, and does not count as content.
func IsLostAndFound(e fs.DirEntry) bool { return e != nil && e.IsDir() && e.Name() == "lost+found" }

// ReadDir is [os.ReadDir] without lost+found, so that a new volume is empty.
func ReadDir(dir string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	return slices.DeleteFunc(entries, IsLostAndFound), err
}

// MakeDir makes a directory that only its owner may enter, with the missing ones above it.
func MakeDir(dir string) error {
	var missing []string // the innermost first
	for d := dir; ; d = filepath.Dir(d) {
		if _, err := os.Stat(d); !errors.Is(err, fs.ErrNotExist) || filepath.Dir(d) == d {
			break
		}
		missing = append(missing, d)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, made := range slices.Backward(missing) {
		parent := filepath.Dir(made)
		if err := giveTo(parent, func(user, group int) error { return os.Lchown(made, user, group) }); err != nil {
			return err
		}
		if err := SyncDir(parent); err != nil && !errors.Is(err, fs.ErrPermission) { // it may be entered, not read
			return err
		}
	}
	return nil
}

// Adopt gives a file that is open the owner of its directory, if this process is root. It is for files that are not
// written with this package, such as locks.
func Adopt(f *os.File) error { return giveTo(filepath.Dir(f.Name()), f.Chown) }

// giveTo calls chown with the owner of what is at path, or else of its directory, if this process is root and the owner
// is not.
func giveTo(path string, chown func(user, group int) error) error {
	if !isRoot() {
		return nil
	}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		info, err = os.Stat(filepath.Dir(path))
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
func write(f *os.File, r io.Reader, like string) error {
	err := giveTo(like, f.Chown)
	if err == nil {
		_, err = io.Copy(f, r)
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
