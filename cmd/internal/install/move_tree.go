package install

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/fail"
)

// A move of a cluster's directory may cross file systems. So it copies the directory, puts a link to the copy in its
// place, and deletes the original last. The old path leads to a whole directory at every moment.
const (
	copyingSuffix = ".copying" // beside the target, until the copy is whole
	movedSuffix   = ".moved"   // beside the source: first the link, and then the original
)

// IsRenewTree reports whether a path leads to the directory of the renewal job.
func IsRenewTree(dir string) bool { return isSameFile(dir, RenewTree) }

// FindMovedTree returns the original that an interrupted move has left, given the former path of its context. It
// returns "" if there is none.
func FindMovedTree(context string) string { return findMoved(filepath.Dir(context), RenewTree) }

// MoveTree moves a cluster's directory to [RenewTree] unless it is there, and leaves a link in its place. original is
// the result of [FindMovedTree].
func MoveTree(dir, original string) error { return moveTree(dir, original, RenewTree) }

func isSameFile(a, b string) bool {
	one, _ := os.Stat(a)
	other, _ := os.Stat(b)
	return os.SameFile(one, other)
}

// findMoved returns the original of a directory that is a link to the target by now, or "".
func findMoved(dir, to string) string {
	if link, _ := os.Readlink(dir); link == to && exists(dir+movedSuffix) {
		return dir + movedSuffix
	}
	return ""
}

func moveTree(from, original, to string) (err error) {
	if isSameFile(from, to) {
		return os.RemoveAll(original) // This does nothing for "".
	}
	if from, err = filepath.Abs(from); err != nil {
		return err
	}
	if from, err = filepath.EvalSymlinks(from); err != nil {
		return err
	}
	moved := from + movedSuffix
	if link, _ := os.Readlink(moved); link != to && exists(moved) {
		return fail.Exists(moved+" is in the way", "give it another name")
	}
	if !exists(to) {
		if err := copyTree(from, to); err != nil {
			return err
		}
	}
	if !isCopyOf(to, from) {
		return fail.Exists(to+" exists, and differs from "+from, "move the first directory aside")
	}
	if !exists(moved) {
		if err := os.Symlink(to, moved); err != nil {
			return err
		}
	}
	if err := exchangePaths(from, moved); err != nil {
		return fail.WithHint(fmt.Errorf("cannot replace %s with a link: %w", from, err),
			"%s is a whole copy. Delete the original and %s, and continue with the context in the copy", to, moved)
	}
	if err := durable.SyncDir(filepath.Dir(from)); err != nil {
		return err
	}
	return os.RemoveAll(moved)
}

// copyTree creates a durable copy of a directory, which appears only when it is whole.
func copyTree(from, to string) error {
	partial := to + copyingSuffix
	if err := os.RemoveAll(partial); err != nil {
		return err
	}
	var dirs []string
	err := fs.WalkDir(os.DirFS(from), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			dirs = append(dirs, filepath.Join(partial, name))
		}
		return copyEntry(filepath.Join(from, name), filepath.Join(partial, name))
	})
	for _, dir := range dirs {
		err = cmp.Or(err, durable.SyncDir(dir))
	}
	if err != nil {
		return err
	}
	return durable.Rename(partial, to)
}

// copyEntry copies a link, a file with its mode and time, or a directory without its contents.
func copyEntry(from, to string) error {
	info, err := os.Lstat(from)
	switch {
	case err != nil:
		return err
	case info.IsDir():
		return cmp.Or(os.Mkdir(to, 0o700), os.Chmod(to, info.Mode().Perm()))
	case !info.Mode().IsRegular():
		target, err := os.Readlink(from)
		if err != nil {
			return err
		}
		return os.Symlink(target, to)
	}
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return cmp.Or(err, target.Chmod(info.Mode().Perm()), os.Chtimes(to, time.Time{}, info.ModTime()), target.Sync(),
		target.Close())
}

// isCopyOf reports whether two directories have the same files with the same contents.
func isCopyOf(copied, original string) bool {
	one, err := hashFiles(copied)
	other, unread := hashFiles(original)
	return err == nil && unread == nil && maps.Equal(one, other)
}

// hashFiles returns the hash of each regular file in a directory by its path.
func hashFiles(dir string) (map[string]string, error) {
	sums, root := map[string]string{}, os.DirFS(dir)
	return sums, fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		f, err := root.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		sum := sha256.New()
		_, err = io.Copy(sum, f)
		sums[name] = string(sum.Sum(nil))
		return err
	})
}
