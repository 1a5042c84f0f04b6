package rebuild

import (
	"testing"

	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/test/testkit"
)

// A restore that is resumed keeps the tree once the first node's data has begun.
func TestRestoredTreeSurvivesAPowerCut(t *testing.T) {
	dir, disk := simdisk.TempDir(t)
	o := RestoreOptions{Options: local.Options{Dir: dir, Nodes: 3, Port: 7420}}
	if err := o.ApplyDefaults(); err != nil {
		t.Fatal(err)
	}
	if err := o.makeFiles(o.BuildCluster([16]byte{1})); err != nil {
		t.Fatal(err)
	}
	testkit.WantDurableTree(t, disk, dir)
}
