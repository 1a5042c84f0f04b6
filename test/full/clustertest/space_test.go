package clustertest

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/wire"
)

// nodeState returns the state of a node as the first node sees it.
func nodeState(c *Cluster, t *testing.T, node string) wire.NodeState {
	t.Helper()
	conn := c.Dial(t, c.Names[0], "operator/looker")
	defer conn.Close()
	for _, n := range Expect[*wire.ClusterStatusReply](t, conn.Call(&wire.ClusterStatus{})).Nodes {
		if n.Node == node {
			return n.State
		}
	}
	return 0
}

// The disk of one follower becomes full. Sends are refused for certain. Receiving and acknowledging go on and make
// room, after which sends go on too. No node ends or restarts.
func TestFullDisk(t *testing.T) { Simulate(t, testFullDisk) }

func testFullDisk(t *testing.T) {
	small, disk := simdisk.TempDir(t)
	disk.SetCapacity(1 << 30)
	c := StartCluster(t, 3, 1, func(o *broker.Options) {
		if o.Node == "n3" {
			o.DataDir = filepath.Join(small, "data")
		}
		o.JournalBytes = 4 << 20
	})
	b := NewBoxes(t, c)
	conn := c.Leading(t, "keeper", "keeper.idle")
	s := NewSender(b.Idle)
	for range 80 {
		m := s.Batch(Sealed(500_000))
		b.Left[Results(t, conn.Call(m), wire.CodeOK)[0].Seq] = m.Items[0].Sealed
	}
	time.Sleep(5 * time.Second)     // The node relocates the backlog.
	disk.SetFree(1<<30/10 - 10<<20) // Other programs leave less than a tenth, even with the reserve.
	Eventually(t, "a node that is full", func() bool { return nodeState(c, t, "n3") == wire.NodeFull })
	time.Sleep(3 * time.Second) // The leader gets the node's report.
	Refused(t, conn.Call(s.Batch(Sealed(500_000))), wire.CodeFull)
	Expect[*wire.Done](t, b.Call(t, &wire.MailboxDelete{Name: "keeper.busy", ID: b.Busy.ID}))
	b.Take(t, len(b.Left))
	roomAgain := func() {
		t.Helper()
		Eventually(t, "room for sends", func() bool {
			m := s.Batch(Sealed(500_000))
			reply := conn.Call(m)
			if f, failed := reply.(*wire.Failure); failed && f.Code == wire.CodeFull {
				return false
			}
			b.Left[Results(t, reply, wire.CodeOK)[0].Seq] = m.Items[0].Sealed
			return true
		})
		Eventually(t, "a node that is ok", func() bool { return nodeState(c, t, "n3") == wire.NodeOK })
	}
	roomAgain()

	// Other programs take all the space that is left. The node then uses its reserve for everything that goes on.
	reserve := filepath.Join(small, "data", "reserve")
	there := func() bool { _, err := files.Stat(reserve); return err == nil }
	Eventually(t, "a reserve", there)
	_, before := disk.Space()
	Eventually(t, "the reserve to be set free", func() bool {
		if there() { // Other programs also take what the node has freed meanwhile.
			disk.SetFree(64 << 10)
		}
		return !there()
	})
	b.Take(t, len(b.Left))
	disk.SetFree(before + 8<<20) // The reserve had 8 MiB.
	roomAgain()
	Eventually(t, "a reserve", there)
	b.Take(t, len(b.Left))
	c.Logs.Errors(t)
}
