package clustertest

import (
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// A node whose disk has no room for a seed says so, and goes on by itself when there is some. What an earlier attempt
// has left is no reason to wait.
func TestSeedOntoAFullDisk(t *testing.T) { Simulate(t, testSeedOntoAFullDisk) }

func testSeedOntoAFullDisk(t *testing.T) {
	var full atomic.Bool
	leftover := func(dir string) string { return filepath.Join(dir, "seed", "state", "leftover") }
	c, _ := Seeded(t, func(o *broker.Options) {
		node := o.Node
		o.Testing.DiskBytes = func(dir string) (total, free int64, err error) {
			if _, err := files.Stat(leftover(dir)); err == nil || node == "n3" && full.Load() {
				return 64 << 30, 0, nil
			}
			return 64 << 30, 32 << 30, nil
		}
	})
	b := NewBoxes(t, c)
	b.Fill(t, 16, 8)
	Check(t, c.Stop("n3"))
	Try(broker.Reseed(c.Nodes["n3"])).In(t)
	left := leftover(c.Nodes["n3"].DataDir)
	Check(t, files.MkdirAll(left, 0o700))
	full.Store(true)
	started := make(chan error, 1)
	go func() { started <- c.Start("n3") }()
	Eventually(t, "n3 to lack room", func() bool { return strings.Contains(c.Logs.String(), "but only 0 are free") })
	if files.Remove(left) == nil {
		t.Error("it waits for room that its own earlier attempt takes")
	}
	if !strings.Contains(c.Logs.String(), "free some space") {
		t.Error("the log does not say what to do")
	}
	full.Store(false)
	Check(t, <-started)
	Eventually(t, "no missing body", func() bool { return c.Node("n3").Missing() == 0 })
	Check(t, c.Node("n3").ReadBodies())
}

// A node takes a seed, hangs up to put it in place, connects again and starts its groups. At no step do the others
// count on it, or call it down.
func TestSeedingLastsUntilTheGroupsStart(t *testing.T) {
	Simulate(t, testSeedingLastsUntilTheGroupsStart)
}

func testSeedingLastsUntilTheGroupsStart(t *testing.T) {
	c, _ := Seeded(t)
	Check(t, c.Stop("n3"))
	Try(broker.Reseed(c.Nodes["n3"])).In(t)
	next := make(chan struct{})
	defer close(next)
	taking, planting := sync.OnceFunc(func() { <-next }), sync.OnceFunc(func() { <-next })
	o := c.Nodes["n3"]
	o.Testing.LosesPage = func([]byte) bool { taking(); return false }
	o.Testing.DiskBytes = func(dir string) (total, free int64, err error) {
		if _, err := files.Stat(filepath.Join(dir, "seed", "whole")); err == nil {
			planting()
		}
		return 64 << 30, 32 << 30, nil
	}
	o.Testing.Joining = func() { <-next }
	c.Nodes["n3"] = o
	started := make(chan error, 1)
	go func() { started <- c.Start("n3") }()

	looker := c.Dial(t, "n1", "operator/looker")
	status := func() *wire.ClusterStatusReply {
		return Retry[*wire.ClusterStatusReply](t, looker, &wire.ClusterStatus{})
	}
	peer := func() wire.PeerInfo { return Retry[*wire.NodeInfo](t, looker, &wire.NodeShow{}).Peers[1] }
	seeding := func(when string) {
		s := status()
		// Without a level, the last report is too old to count: this test was held up.
		if n3 := s.Nodes[2]; n3.Level() > 0 && (n3.State != wire.NodeSeeding || s.CanLose > 0) {
			t.Errorf("%s, n3 is %v, and %d nodes can be lost", when, n3.State, s.CanLose)
		}
	}
	Eventually(t, "n3 to ask for a seed", func() bool { return status().Nodes[2].State == wire.NodeSeeding })
	next <- struct{}{}
	Eventually(t, "n3 to hang up", func() bool { return !peer().Connected })
	seeding("while it puts the seed in place")
	before := status().TimeMillis
	next <- struct{}{}
	Eventually(t, "a new report", func() bool { p := peer(); return p.Connected && p.HeardMillis > before })
	seeding("before its groups start")
	next <- struct{}{}
	Check(t, <-started)
	Eventually(t, "n3 at work", func() bool { return status().Nodes[2].State == wire.NodeOK })
}
