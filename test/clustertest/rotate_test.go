package clustertest

import (
	"io/fs"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/wire"
)

// dataKeys returns the keys that are in a node's ring file, or that the header of any of its files names.
func (c *cluster) dataKeys(t *testing.T, node string) map[atrest.KeyID]string {
	t.Helper()
	rings, err := broker.ReadRings(c.nodes[node])
	if err != nil {
		t.Fatal(err)
	}
	found := map[atrest.KeyID]string{}
	for _, ring := range rings.All() {
		for _, k := range ring.Keys() {
			found[k.ID] = "RINGS"
		}
	}
	files.WalkDir(c.nodes[node].DataDir, func(path string, _ fs.DirEntry, _ error) error {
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

func (c *cluster) keysAreGone(t *testing.T, node string, old map[atrest.KeyID]string) {
	t.Helper()
	for id, where := range c.dataKeys(t, node) {
		if old[id] != "" {
			t.Errorf("%s: the old data key %s is in %s", node, id, where)
		}
	}
}

// Rotations run under traffic, one on top of the other and through a crash. Bodies are in the journal and in bodies/.
func TestRotateDataKeys(t *testing.T) { simulate(t, testRotateDataKeys) }

func testRotateDataKeys(t *testing.T) {
	c := startCluster(t, 1, 1, withSmallJournal)
	b := newBoxes(t, c)
	b.fill(t, 80, 8)
	eventually(t, "relocated bodies", func() bool { return c.bodiesBytes(t, "n1") > 40_000 })
	b.fill(t, 20, 1)
	for _, m := range []wire.Message{&wire.KeyStatus{}, &wire.KeyRotate{}, &wire.KeyRotate{Root: true}} {
		refused(t, c.dial(t, "n1", "keeper").call(m), wire.CodePermissionDenied)
	}
	restart := func() *testConn {
		c.kill()
		if err := c.start("n1"); err != nil {
			t.Fatal(err)
		}
		return c.leader(t, "operator/admin", 0)
	}
	admin := c.leader(t, "operator/admin", 0)
	retry[*wire.KeyStatusReply](t, admin, &wire.KeyRotate{})
	b.fill(t, 8, 4)
	old := c.dataKeys(t, "n1")
	retry[*wire.KeyStatusReply](t, admin, &wire.KeyRotate{})
	admin = restart()
	eventually(t, "retired keys", func() bool {
		b.fill(t, 1, 1)
		time.Sleep(50 * time.Millisecond)
		return retry[*wire.KeyStatusReply](t, admin, &wire.KeyStatus{}).OldKeys == 0
	})
	c.keysAreGone(t, "n1", old)
	restart()
	b.take(t, len(b.left))
	c.logs.errors(t)
}
