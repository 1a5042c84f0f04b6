package testkit

import (
	"io/fs"
	"maps"
	"testing"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// WantDurableTree checks that a power cut loses nothing of a tree, apart from the insides of its data directories,
// which have tests of their own.
func WantDurableTree(t *testing.T, disk *simdisk.Disk, dir string) {
	t.Helper()
	contents := func() map[string]string {
		all := map[string]string{}
		files.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			b, _ := files.ReadFile(path)
			if all[path] = string(b); e.Name() == "data" {
				return fs.SkipDir
			}
			return nil
		})
		return all
	}
	before := contents()
	disk.Load(disk.PowerCut(nil, 0))
	if after := contents(); len(before) < 20 || !maps.Equal(before, after) {
		t.Errorf("a power cut changed the tree; of %d files and directories, %d are left", len(before), len(after))
	}
}
