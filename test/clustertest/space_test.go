package clustertest

import (
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// nodeState returns the state of a node as the first node sees it.
func (c *cluster) nodeState(t *testing.T, node string) wire.NodeState {
	t.Helper()
	conn := c.dial(t, c.names[0], "operator/looker")
	defer conn.close()
	for _, n := range expect[*wire.ClusterStatusReply](t, conn.call(&wire.ClusterStatus{})).Nodes {
		if n.Node == node {
			return n.State
		}
	}
	return 0
}

// The disk of one follower becomes full. Sends are refused for certain. Receiving and acknowledging go on and make
// room, after which sends go on too. No node ends or restarts.
func TestFullDisk(t *testing.T) { simulate(t, testFullDisk) }

func testFullDisk(t *testing.T) {
	testkit.NotUnderRace(t)
	small, disk := simdisk.TempDir(t)
	disk.SetCapacity(1 << 30)
	disk.SetFree(1<<30/10 + 20<<20) // Other programs leave 20 MiB until less than a tenth is free.
	c := startCluster(t, 3, 1, func(o *broker.Options) {
		if o.Node == "n3" {
			o.DataDir = filepath.Join(small, "data")
		}
		o.JournalBytes = 4 << 20
	})
	b := newBoxes(t, c)
	conn := c.leading(t, "keeper", "keeper.idle")
	s := newSender(b.idle)
	full := false
	for range 400 {
		m := s.batch(sealed(500_000))
		reply := conn.call(m)
		if f, failed := reply.(*wire.Failure); failed && f.Code == wire.CodeFull {
			full = true
			break
		}
		b.left[results(t, reply, wire.CodeOK)[0].Seq] = m.Items[0].Sealed
		time.Sleep(10 * time.Millisecond) // gives the nodes time: they look at disks every second
	}
	if !full {
		t.Fatalf("%d messages of half a megabyte were taken in", len(b.left))
	}
	eventually(t, "a node that is full", func() bool { return c.nodeState(t, "n3") == wire.NodeFull })
	expect[*wire.Done](t, b.call(t, &wire.MailboxDelete{Name: "keeper.busy", ID: b.busy.ID}))
	b.take(t, len(b.left))
	roomAgain := func() {
		t.Helper()
		eventually(t, "room for sends", func() bool {
			m := s.batch(sealed(500_000))
			reply := conn.call(m)
			if f, failed := reply.(*wire.Failure); failed && f.Code == wire.CodeFull {
				return false
			}
			b.left[results(t, reply, wire.CodeOK)[0].Seq] = m.Items[0].Sealed
			return true
		})
		eventually(t, "a node that is ok", func() bool { return c.nodeState(t, "n3") == wire.NodeOK })
	}
	roomAgain()

	// Other programs take all the space that is left. The node then uses its reserve for everything that goes on.
	reserve := filepath.Join(small, "data", "reserve")
	there := func() bool { _, err := files.Stat(reserve); return err == nil }
	eventually(t, "a reserve", there)
	_, before := disk.Space()
	eventually(t, "the reserve to be set free", func() bool {
		if there() { // Other programs also take what the node has freed meanwhile.
			disk.SetFree(64 << 10)
		}
		return !there()
	})
	b.take(t, len(b.left))
	disk.SetFree(before + 8<<20) // The reserve had 8 MiB.
	roomAgain()
	eventually(t, "a reserve", there)
	b.take(t, len(b.left))
	c.logs.errors(t)
}

// A node whose disk is so full that it had to set its reserve free gives its leaderships to other nodes.
func TestLeaderWithoutReserve(t *testing.T) { simulate(t, testLeaderWithoutReserve) }

func testLeaderWithoutReserve(t *testing.T) {
	var full atomic.Value // name of the node with a full disk
	c := startCluster(t, 3, 1, func(o *broker.Options) {
		node := o.Node
		o.Testing.DiskBytes = func(string) (total, free int64, err error) {
			if full.Load() == node {
				return 64 << 30, 0, nil
			}
			return 64 << 30, 32 << 30, nil
		}
	})
	leader := c.leaderOf(t, 1)
	full.Store(leader)
	eventually(t, "another leader", func() bool { return c.leaderOf(t, 1) != leader })
}
