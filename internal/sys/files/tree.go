package files

import (
	"io/fs"
	"os"
	"path/filepath"
)

// DirFS is [os.DirFS].
func DirFS(dir string) fs.FS {
	if Simulated(dir) {
		return dirFS(dir)
	}
	return os.DirFS(dir)
}

// dirFS is a directory of a simulated disk, including the disks that are mounted below it.
type dirFS string

func (d dirFS) path(name string) string                    { return filepath.Join(string(d), name) }
func (d dirFS) Open(name string) (fs.File, error)          { return Open(d.path(name)) }
func (d dirFS) Stat(name string) (fs.FileInfo, error)      { return Stat(d.path(name)) }
func (d dirFS) ReadDir(name string) ([]fs.DirEntry, error) { return ReadDir(d.path(name)) }

// WalkDir is [filepath.WalkDir].
func WalkDir(root string, visit fs.WalkDirFunc) error {
	if !Simulated(root) {
		return filepath.WalkDir(root, visit)
	}
	return fs.WalkDir(dirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		return visit(filepath.Join(root, name), entry, err)
	})
}

// Glob returns the paths below dir that match a pattern of [fs.Glob]. Unlike [filepath.Glob], it takes dir literally,
// because a user may have chosen a name such as "prod[eu]".
func Glob(dir, pattern string) ([]string, error) {
	names, err := fs.Glob(DirFS(filepath.Clean(dir)), pattern)
	for i, name := range names {
		names[i] = filepath.Join(dir, name)
	}
	return names, err
}

// EvalSymlinks is [filepath.EvalSymlinks].
func EvalSymlinks(path string) (string, error) {
	if !Simulated(path) {
		return filepath.EvalSymlinks(path)
	}
	if _, err := Stat(path); err != nil {
		return "", err
	}
	return filepath.Clean(path), nil
}
