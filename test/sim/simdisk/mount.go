package simdisk

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// Mount creates a directory on the disk and makes package files route it, and all paths below it, to the disk until
// unmount is called. The directory must be absolute and need not exist on the real disk. Mounts may nest. A listing of
// the outer disk shows a mount point only if the outer disk has that directory too.
func (d *Disk) Mount(dir string) (unmount func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.makeDurableDir(dir)
	d.mounted = append(d.mounted, dir)
	remove := files.Mount(dir, d)
	return func() {
		remove()
		d.mu.Lock()
		defer d.mu.Unlock()
		d.mounted = slices.DeleteFunc(d.mounted, func(other string) bool { return other == dir })
	}
}

var tempDirs atomic.Uint64

// TempDir returns an empty directory on a new disk, which stays mounted until the test ends. The path cannot exist on
// the real disk, so a call that bypasses package files fails.
//
// As with [testing.T.TempDir], all directories of a test go in the cleanup that its first call registers. So a cluster
// that was started in the first directory can stop a node that it has added in a later one.
func TempDir(t testing.TB) (dir string, d *Disk) {
	t.Helper()
	top, err := filepath.Abs(fmt.Sprintf("/dev/null/disk%d", tempDirs.Add(1)))
	if err != nil {
		t.Fatal(err)
	}
	dir, d = filepath.Join(top, "tmp"), New()
	unmountAtEnd(t, d.Mount(top)) // A caller may sync the parent of its directory.
	unmountAtEnd(t, d.Mount(dir))
	return dir, d
}

var (
	unmountsMu sync.Mutex
	unmounts   = map[testing.TB][]func(){} // what each running test has to unmount
)

// unmountAtEnd adds unmount to the one cleanup that unmounts all disks of a test.
func unmountAtEnd(t testing.TB, unmount func()) {
	unmountsMu.Lock()
	defer unmountsMu.Unlock()
	if unmounts[t] == nil {
		t.Cleanup(func() { unmountAll(t) })
	}
	unmounts[t] = append(unmounts[t], unmount)
}

// unmountAll unmounts the disks that TempDir has given to a test.
func unmountAll(t testing.TB) {
	unmountsMu.Lock()
	all := unmounts[t]
	delete(unmounts, t)
	unmountsMu.Unlock()
	for _, unmount := range all {
		unmount()
	}
}

// Import copies the tree at dir, from the disk on which package files finds it now, to the same path on d. The copy is
// durable. Import ignores the hook and the capacity of d.
func (d *Disk) Import(dir string) error {
	return files.WalkDir(dir, func(path string, source fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := source.Info()
		if err != nil {
			return err
		}
		if source.IsDir() {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.makeDurableDir(path).chmod(info.Mode())
			return nil
		}
		data, err := files.ReadFile(path)
		if err != nil {
			return err
		}
		return d.Put(path, data, info.Mode())
	})
}

// Put durably creates or replaces a file in an existing directory. It ignores the hook and the capacity.
func (d *Disk) Put(path string, data []byte, mode fs.FileMode) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	e, old, err := d.find(path)
	if old != nil && old.isDir() {
		err = syscall.EISDIR
	}
	if err != nil {
		return pathError(OpCreate, path, err)
	}
	n := d.create(e, 0)
	n.chmod(mode)
	n.write(data, 0)
	n.syncData()
	d.used += wholePages(n.data.size)
	d.syncDir(e.dir)
	return nil
}

// makeDurableDir returns the directory at a path. It creates and syncs the directories that are missing.
func (d *Disk) makeDurableDir(path string) *inode {
	dir := d.root
	for _, name := range split(path) {
		e := entry{dir, name}
		if dir = e.inode(); dir == nil || !dir.isDir() {
			dir = d.create(e, dirMode)
			d.syncDir(e.dir)
		}
	}
	return dir
}
