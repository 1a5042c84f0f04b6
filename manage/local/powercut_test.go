package local

import (
	"io/fs"
	"maps"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// wantDurable checks that a power cut loses nothing of a tree, apart from the insides of its data directories, which
// have tests of their own.
func wantDurable(t *testing.T, disk *simdisk.Disk, dir string) {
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

func TestProvisionedTreeSurvivesAPowerCut(t *testing.T) {
	for _, below := range []string{".", "new", "new/parents/too"} {
		t.Run(below, func(t *testing.T) {
			dir, disk := simdisk.TempDir(t)
			wantDurable(t, disk, provision(t, Options{Dir: filepath.Join(dir, below), Nodes: 3, Port: 7420}).Dir)
		})
	}
}

// A restore that is resumed keeps the tree once the first node's data has begun.
func TestRestoredTreeSurvivesAPowerCut(t *testing.T) {
	dir, disk := simdisk.TempDir(t)
	o := RestoreOptions{Options: Options{Dir: dir, Nodes: 3, Port: 7420}}
	if err := o.applyDefaults(); err != nil {
		t.Fatal(err)
	}
	if err := o.makeFiles(o.buildCluster([16]byte{1})); err != nil {
		t.Fatal(err)
	}
	wantDurable(t, disk, dir)
}

func TestShelvesSurviveAPowerCut(t *testing.T) {
	dir, disk := simdisk.TempDir(t)
	node := provision(t, Options{Dir: dir, Nodes: 1, Port: 7420}).Nodes[0]
	c, err := ca.ReadCertificate(node.Options.Peer.TLS.Cert)
	if err != nil {
		t.Fatal(err)
	}
	for _, blocked := range []bool{true, false} {
		if err := c.SetBlocked(tree.CADir(dir), blocked); err != nil {
			t.Fatal(err)
		}
		wantDurable(t, disk, dir)
	}
}
