package clustertest

import (
	"io/fs"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// dataKeys returns the keys that are in a node's ring file, or that the header of any of its files names.
func dataKeys(c *Cluster, t *testing.T, node string) map[atrest.KeyID]string {
	t.Helper()
	rings, err := broker.ReadRings(c.Nodes[node])
	if err != nil {
		t.Fatal(err)
	}
	found := map[atrest.KeyID]string{}
	for _, ring := range rings.All() {
		for _, k := range ring.Keys() {
			found[k.ID] = "RINGS"
		}
	}
	files.WalkDir(c.Nodes[node].DataDir, func(path string, _ fs.DirEntry, _ error) error {
		if f, err := files.Open(path); err == nil {
			defer f.Close()
			front := make([]byte, atrest.HeaderSize)
			f.Read(front)
			if h, err := atrest.ParseHeader(front); err == nil {
				found[h.Key] = path
			}
		}
		return nil
	})
	return found
}

func keysAreGone(c *Cluster, t *testing.T, node string, old map[atrest.KeyID]string) {
	t.Helper()
	for id, where := range dataKeys(c, t, node) {
		if old[id] != "" {
			t.Errorf("%s: the old data key %s is in %s", node, id, where)
		}
	}
}

// Rotations run under traffic, one on top of the other and through a crash. Bodies are in the journal and in bodies/.
func TestRotateDataKeys(t *testing.T) { Simulate(t, testRotateDataKeys) }

func testRotateDataKeys(t *testing.T) {
	c := StartCluster(t, 1, 1, WithSmallJournal)
	b := NewBoxes(t, c)
	b.Fill(t, 80, 8)
	Eventually(t, "relocated bodies", func() bool { return c.BodiesBytes(t, "n1") > 40_000 })
	b.Fill(t, 20, 1)
	for _, m := range []wire.Message{&wire.KeyStatus{}, &wire.KeyRotate{}, &wire.KeyRotate{Root: true}} {
		Refused(t, c.Dial(t, "n1", "keeper").Call(m), wire.CodePermissionDenied)
	}
	restart := func() *Conn {
		c.Kill()
		if err := c.Start("n1"); err != nil {
			t.Fatal(err)
		}
		return c.Leader(t, "operator/admin", 0)
	}
	admin := c.Leader(t, "operator/admin", 0)
	Retry[*wire.KeyStatusReply](t, admin, &wire.KeyRotate{})
	b.Fill(t, 8, 4)
	old := dataKeys(c, t, "n1")
	Retry[*wire.KeyStatusReply](t, admin, &wire.KeyRotate{})
	admin = restart()
	Eventually(t, "retired keys", func() bool {
		b.Fill(t, 1, 1)
		time.Sleep(50 * time.Millisecond)
		return Retry[*wire.KeyStatusReply](t, admin, &wire.KeyStatus{}).OldKeys == 0
	})
	keysAreGone(c, t, "n1", old)
	restart()
	b.Take(t, len(b.Left))
	c.Logs.Errors(t)
}
