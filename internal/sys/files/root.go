package files

import (
	"errors"
	"io/fs"
	"iter"
	"os"
	"slices"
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
	// StatEntries describes the wanted entries of a directory, sorted by name. It asks about each entry when its turn
	// has come, and does not examine the others. An error ends the sequence.
	StatEntries(dir string, wanted func(name string) bool) iter.Seq2[fs.FileInfo, error]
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

func (r realRoot) StatEntries(dir string, wanted func(string) bool) iter.Seq2[fs.FileInfo, error] {
	return func(yield func(fs.FileInfo, error) bool) {
		inside, err := r.OpenRoot(dir)
		if err != nil {
			yield(nil, err)
			return
		}
		defer inside.Close()
		names, err := readNames(inside)
		if err != nil {
			yield(nil, err)
			return
		}
		statWanted(names, wanted, inside.Lstat)(yield)
	}
}

func readNames(dir *os.Root) ([]string, error) {
	f, err := dir.Open(".")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(0)
}

func statWanted(names []string, wanted func(string) bool, stat func(string) (fs.FileInfo, error),
) iter.Seq2[fs.FileInfo, error] {
	return func(yield func(fs.FileInfo, error) bool) {
		slices.Sort(names)
		for _, name := range names {
			if !wanted(name) {
				continue
			}
			if info, err := stat(name); !errors.Is(err, fs.ErrNotExist) && (!yield(info, err) || err != nil) {
				return
			}
		}
	}
}

type simulatedRoot struct{ dirFS }

func (r simulatedRoot) StatEntries(dir string, wanted func(string) bool) iter.Seq2[fs.FileInfo, error] {
	entries, err := fs.ReadDir(r.dirFS, dir)
	if err != nil {
		return func(yield func(fs.FileInfo, error) bool) { yield(nil, err) }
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
