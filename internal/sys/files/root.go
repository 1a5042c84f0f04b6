package files

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// Root is the part of [os.Root] that production code needs. On a simulated disk, which has no symbolic links, it only
// prefixes names with its directory.
type Root interface {
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	Stat(name string) (fs.FileInfo, error)
	Lstat(name string) (fs.FileInfo, error)
	Mkdir(name string, perm fs.FileMode) error
	Remove(name string) error
	Rename(from, to string) error
	// StatEntries describes the wanted entries of a directory, sorted by name. It does not examine the others.
	StatEntries(dir string, wanted func(name string) bool) ([]fs.FileInfo, error)
	FS() fs.FS
	Close() error
}

// OpenRoot is [os.OpenRoot].
func OpenRoot(dir string) (Root, error) {
	if Simulated(dir) {
		if _, err := Stat(dir); err != nil {
			return nil, err
		}
		return simulatedRoot{dirFS(dir)}, nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	return realRoot{root}, nil
}

type realRoot struct{ *os.Root }

func (r realRoot) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	return asFile(r.Root.OpenFile(name, flag, perm))
}

func (r realRoot) StatEntries(dir string, wanted func(string) bool) ([]fs.FileInfo, error) {
	inside, err := r.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer inside.Close()
	f, err := inside.Open(".")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	names, err := f.Readdirnames(0)
	if err != nil {
		return nil, err
	}
	return statWanted(names, wanted, inside.Lstat)
}

func statWanted(names []string, wanted func(string) bool, stat func(string) (fs.FileInfo, error)) (
	found []fs.FileInfo, err error) {
	for _, name := range names {
		if !wanted(name) {
			continue
		}
		if info, err := stat(name); err == nil {
			found = append(found, info)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	slices.SortFunc(found, func(a, b fs.FileInfo) int { return strings.Compare(a.Name(), b.Name()) })
	return found, nil
}

type simulatedRoot struct{ dirFS }

func (r simulatedRoot) StatEntries(dir string, wanted func(string) bool) ([]fs.FileInfo, error) {
	entries, err := fs.ReadDir(r.dirFS, dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return statWanted(names, wanted, func(name string) (fs.FileInfo, error) { return r.Lstat(dir + "/" + name) })
}

func (r simulatedRoot) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	return OpenFile(r.path(name), flag, perm)
}

func (r simulatedRoot) Lstat(name string) (fs.FileInfo, error)    { return Lstat(r.path(name)) }
func (r simulatedRoot) Mkdir(name string, perm fs.FileMode) error { return Mkdir(r.path(name), perm) }
func (r simulatedRoot) Remove(name string) error                  { return Remove(r.path(name)) }
func (r simulatedRoot) Rename(from, to string) error              { return Rename(r.path(from), r.path(to)) }
func (r simulatedRoot) FS() fs.FS                                 { return r.dirFS }
func (r simulatedRoot) Close() error                              { return nil }
