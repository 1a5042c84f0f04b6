package files

import (
	"io/fs"
	"os"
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
	// ReadNames returns the names in a directory, in any order, without examining its entries.
	ReadNames(dir string) ([]string, error)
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

func (r realRoot) ReadNames(dir string) ([]string, error) {
	f, err := r.Open(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(0)
}

type simulatedRoot struct{ dirFS }

func (r simulatedRoot) ReadNames(dir string) (names []string, err error) {
	entries, err := fs.ReadDir(r.dirFS, dir)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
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
