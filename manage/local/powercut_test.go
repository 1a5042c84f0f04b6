package local

import (
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/test/testkit"
)

func TestProvisionedTreeSurvivesAPowerCut(t *testing.T) {
	for _, below := range []string{".", "new", "new/parents/too"} {
		t.Run(below, func(t *testing.T) {
			dir, disk := simdisk.TempDir(t)
			c := provision(t, Options{Dir: filepath.Join(dir, below), Nodes: 3, Port: 7420})
			testkit.WantDurableTree(t, disk, c.Dir)
		})
	}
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
		testkit.WantDurableTree(t, disk, dir)
	}
}
