package sim

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/test/sim/world"
)

// slowDisk delays the fsyncs of some nodes by up to several Raft timeouts.
func slowDisk(in *injection) {
	for _, n := range in.some() {
		by := in.between(20*time.Millisecond, 8*time.Second)
		in.world.Logf("each fsync of %s takes %v", n, by)
		defer n.SlowDisk(by)()
	}
	in.pause(2*time.Second, 2*in.longestDowntime)
}

// nearlyFullDisk leaves a node so little space that the cluster refuses sends.
func nearlyFullDisk(in *injection) {
	n := in.anyNode()
	in.world.Logf("the disk of %s is nearly full", n)
	n.FillDisk(4 << 20)
	defer n.FreeDisk()
	in.pause(3*time.Second, 15*time.Second)
}

// fullDisk takes all space of some nodes during heavy traffic, and keeps taking what they set free.
func fullDisk(in *injection) {
	nodes := in.some()
	in.world.Logf("the disks of %v are full", nodes)
	defer each(nodes, (*world.Node).FreeDisk)
	defer in.background(func(ctx context.Context) {
		world.Sleep(ctx, 1500*time.Millisecond) // Otherwise a node exits before it has released its reserve.
		in.probe.churn(ctx, world.JournalBytes)
	})()
	for range 8 + in.rng.IntN(40) {
		each(nodes, func(n *world.Node) { n.FillDisk(in.rng.Int64N(3) * 4096) })
		in.pause(100*time.Millisecond, time.Second)
	}
}

// failingWrite makes one call to a node's disk fail with an I/O error.
func failingWrite(in *injection) {
	defer in.anyNode().FailDisk(1 + in.rng.IntN(30))()
	_, stop := in.probe.burst()
	defer stop()
	in.pause(time.Second, 5*time.Second)
}
