package diskfs_test

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/storage/diskfs"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

func TestSameOnBothKindsOfDisk(t *testing.T) {
	simulated, _ := simdisk.TempDir(t)
	for _, top := range []string{t.TempDir(), simulated} {
		disk, dir := diskfs.Default, filepath.Join(top, "store")
		path := func(name string) string { return disk.PathJoin(dir, name) }
		check := func(errs ...error) {
			t.Helper()
			if err := errors.Join(errs...); err != nil {
				t.Fatal(err)
			}
		}
		write := func(f vfs.File, err error) func(string) error {
			t.Helper()
			check(err)
			if hasFd := f.Fd() != vfs.InvalidFd; hasFd == files.Simulated(top) {
				t.Errorf("a file in %s has the descriptor %d", top, f.Fd())
			}
			return func(text string) error {
				_, err := f.Write([]byte(text))
				return errors.Join(err, f.Close())
			}
		}
		check(disk.MkdirAll(dir, 0o700))
		check(write(disk.Create(path("a"), ""))("first"), disk.Link(path("a"), path("link")))
		check(write(disk.Create(path("a"), ""))("second"), disk.Rename(path("a"), path("b")))
		check(write(disk.ReuseForWrite(path("b"), path("c"), ""))("S"))
		for name, want := range map[string]string{"link": "first", "c": "Second"} {
			if got, err := files.ReadFile(path(name)); string(got) != want {
				t.Errorf("%s contains %q, %v", path(name), got, err)
			}
		}
		lock, err := disk.Lock(path("LOCK"))
		check(err)
		if _, err := disk.Lock(path("LOCK")); err == nil {
			t.Errorf("%s was locked twice", dir)
		}
		check(lock.Close(), disk.Remove(path("link")))
		names, err := disk.List(dir)
		if slices.Sort(names); !slices.Equal(names, []string{"LOCK", "c"}) {
			t.Errorf("%s contains %q, %v", dir, names, err)
		}
		if usage, err := disk.GetDiskUsage(dir); usage.AvailBytes == 0 || usage.AvailBytes >= usage.TotalBytes {
			t.Errorf("the disk of %s has %+v, %v", dir, usage, err)
		}
		check(disk.RemoveAll(dir))
		if _, err := disk.GetDiskUsage(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the usage of a missing directory: %v", err)
		}
	}
}
