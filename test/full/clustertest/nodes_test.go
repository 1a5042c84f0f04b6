package clustertest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/testkit"
)

func TestFromOneToFiveNodesAndBack(t *testing.T) { Simulate(t, testFromOneToFiveNodesAndBack) }

func testFromOneToFiveNodesAndBack(t *testing.T) {
	f, ctx := newFleet(t, 1), t.Context()
	f.add("n2")
	f.reaches("n1 (n2)") // with two voters, either would stop the cluster
	f.add("n3")
	f.reaches("n1 n2 n3")
	f.refuses(f.ops.SetCopies(ctx, 5), "5 copies need 5 nodes, but the cluster has 3")
	f.add("n4", "n5")
	f.reaches("n1 n2 n3 n4 n5")
	if s := f.Finds(OnlyNoKit); s.CanLose != 1 || len(s.Nodes) != 5 {
		t.Errorf("with three copies on five nodes, the status is %+v", s)
	}
	Check(t, f.ops.SetCopies(ctx, 5))
	f.reaches("n1 n2 n3 n4 n5")
	if s := f.Finds(OnlyNoKit); s.CanLose != 2 {
		t.Errorf("%d of five voters may fail", s.CanLose)
	}
	f.refuses(f.ops.RemoveNode(ctx, "n1"), "only 4 nodes would remain without n1")
	Check(t, f.ops.SetCopies(ctx, 3))
	f.remove("n1")
	f.remove("n2")
	f.reaches("n3 n4 n5")
	f.Finds(OnlyNoKit)
	f.finish()

	// The contexts have only n1, which is gone.
	again := Try(client.Connect(ctx, client.FromContext(filepath.Join(f.IDs, "admin.toml")))).In(t)
	defer again.Close()
	var kinds []string
	for _, e := range Try(admin.New(again).AuditLog(ctx, 0, time.Time{})).In(t).Events {
		setUp := strings.HasPrefix(e.Act, "grant") || strings.HasPrefix(e.Act, "backup") || e.Act == "statement_put"
		if e.By == "operator/admin" && !setUp {
			kinds = append(kinds, e.Act)
		}
	}
	want := strings.Repeat("node_add ", 4) + "cluster_set cluster_set node_remove node_remove"
	if got := strings.Join(kinds, " "); got != want {
		t.Errorf("the audit log has %s", got)
	}
}

// The configuration of the first node lists no other node. An older copy of its directory would be the wrong cure.
func TestDamagedFirstNodeIsReseeded(t *testing.T) { Simulate(t, testDamagedFirstNodeIsReseeded) }

func testDamagedFirstNodeIsReseeded(t *testing.T) {
	f := newFleet(t, 1)
	f.add("n2", "n3")
	f.reaches("n1 n2 n3")
	Check(t, f.Stop("n1"))
	loseManifest(f.Site.Cluster, t, "n1", "state")
	_, rehearsed := broker.Rehearse(f.Nodes["n1"])
	for _, err := range []error{rehearsed, f.Start("n1")} {
		if data, ok := errors.AsType[*broker.DataError](err); !ok || data.Cure != broker.CureReseed {
			t.Fatalf("the node says %#v", err)
		}
	}
	Try(broker.Reseed(f.Nodes["n1"])).In(t)
	Check(t, f.Start("n1"))
	f.reaches("n1 n2 n3")
	f.finish()
}

// A node lends its listeners while it takes a snapshot, also if they have an allow-list.
func TestAllowListsWhileNodesJoin(t *testing.T) { Simulate(t, testAllowListsWhileNodesJoin) }

func testAllowListsWhileNodesJoin(t *testing.T) {
	f := newFleet(t, 1, func(o *broker.Options) {
		o.Client.Ingress.Allow = Try(ingress.ParseRanges("127.0.0.0/8")).In(t)
		o.Peer.Ingress = o.Client.Ingress
	})
	f.add("n2", "n3")
	f.reaches("n1 n2 n3")
	if got := f.layout().Settings["peer.allow"]; got != "127.0.0.0/8" {
		t.Errorf("a new node gets the allow-list %q", got)
	}
	o := f.Nodes["n1"]
	if got := o.Setup("").Omitted; !slices.Contains(got, "client.allow") || !slices.Contains(got, "peer.allow") {
		t.Errorf("a restore asks only for %v", got)
	}
	f.finish()
}

func TestEveryNodeIsReplaced(t *testing.T) { Simulate(t, testEveryNodeIsReplaced) }

func testEveryNodeIsReplaced(t *testing.T) {
	f := newFleet(t, 3)
	f.Create("erased")
	id := Try(f.ops.EraseMailbox(t.Context(), "erased")).In(t)
	for i := 1; i <= 3; i++ {
		f.add(fmt.Sprint("n", i+3))
		f.remove(fmt.Sprint("n", i)) // while its successor is still joining
	}
	f.reaches("n4 n5 n6")
	Eventually(t, "the erasure on the new nodes", func() bool {
		e := Try(f.ops.Erasure(t.Context(), "erased", id)).In(t)
		return unerased(e) == "" && len(e.Nodes) == 3
	})

	// A node that has left cannot read its disk, and says why.
	if _, err := files.Stat(filepath.Join(f.Nodes["n1"].DataDir, "RINGS")); err == nil {
		t.Error("n1 still has its keys")
	}
	f.launch("n1")
	f.isTold("n1")

	// The name can be used again, and a restore gets nodes of its own.
	f.add("n1")
	f.reaches("n1 n4 n5 n6")
	f.stopLoad()
	f.BackUp()
	f.finish()
	restored, _ := f.Lose()
	restored.Has("backlog", 0, Backlog)
	if l := Try(admin.New(restored.Admin).Layout(t.Context())).In(t); describe(l) != "n1" || len(l.Nodes) != 1 {
		t.Errorf("the restored cluster has the nodes %+v", l.Nodes)
	}
}

func TestNewNodeVotesOnlyWithAllBodies(t *testing.T) { Simulate(t, testNewNodeVotesOnlyWithAllBodies) }

func testNewNodeVotesOnlyWithAllBodies(t *testing.T) {
	var arrive atomic.Bool
	f := newFleet(t, 3, func(o *broker.Options) {
		if o.Node == "n4" {
			o.Testing.LosesBody = func(uint64) bool { return !arrive.Load() }
		}
	})
	f.add("n4")
	Check(t, f.ops.RemoveNode(t.Context(), "n1"))
	f.stays("n1:leaving n2 n3 n4:member", "n1", "n4 is copying it, to replace n1")
	copied := slices.IndexFunc(f.Node("n4").Node.Mail(), func(g *node.Mail) bool { return !g.HasVote() })
	if n4 := f.layout().Node("n4"); copied < 0 || len(f.Node("n1").Node.Mail()) == 0 || n4.TotalBytes == 0 {
		t.Errorf("n4 has the vote of n1, or shows no progress: %+v", n4)
	}
	Check(t, f.ops.CancelRemoval(t.Context(), "n1"))
	arrive.Store(true)
	f.reaches("n1 n2 n3 n4")
	f.finish()
}

// Nodes that never start, or stop while they hold no mail group, must not count for the clocks, for backups or for the
// quorum.
func TestAbsentNewNodesStopNothing(t *testing.T) { Simulate(t, testAbsentNewNodesStopNothing) }

func testAbsentNewNodesStopNothing(t *testing.T) {
	f, ctx := newFleet(t, 1), t.Context()
	f.add("n2")
	f.announce("n3")
	f.stays("n1 (n2) n3:added", "n3", "it has not connected")
	f.down("n2")
	f.down("n1")
	Check(t, f.Start("n1"))
	f.BackUp()

	n3 := f.layout().Node("n3")
	f.refuses(f.ops.AddNode(ctx, "n3", "10.9.9.9:1", "10.9.9.9:2"), "first remove it: sealmq node rm n3")
	f.refuses(f.ops.AddNode(ctx, "n2", "10.9.9.9:1", "10.9.9.9:2"), "choose another name")
	f.refuses(f.ops.AddNode(ctx, "n4", n3.Client, n3.Peer), "n3 already uses the address")
	Check(t, f.ops.AddNode(ctx, "n3", n3.Client, n3.Peer))
	Check(t, f.ops.RemoveNode(ctx, "n3"))
	f.launch("n2")
	f.launch("n3") // gets no data
	f.stays("n1 (n2)", "n2", "")
	if f.Node("n3") != nil {
		t.Error("a node whose addition was taken back has started")
	}
	f.finish()
}

func TestDeadNodeIsForcedOut(t *testing.T) { Simulate(t, testDeadNodeIsForcedOut) }

func testDeadNodeIsForcedOut(t *testing.T) {
	f, ctx := newFleet(t, 3), t.Context()
	f.refuses(f.ops.ForceOutNode(ctx, "n2"), "n2 is responding")
	f.down("n2")
	f.add("n4")
	Check(t, f.ops.RemoveNode(ctx, "n2"))
	f.stays("n1 n2:leaving n3 n4", "n2", "--force")
	Check(t, f.ops.ForceOutNode(ctx, "n2"))
	f.reaches("n1 n3 n4")
	f.launch("n2")
	f.isTold("n2")

	f.Create("erased")
	id := Try(f.ops.EraseMailbox(ctx, "erased")).In(t)
	outstanding := func(want string) {
		t.Helper()
		Eventually(t, "the erasure to wait for "+want, func() bool {
			return unerased(Try(f.ops.Erasure(ctx, "erased", id)).In(t)) == want
		})
	}
	outstanding("n2")
	m := NewMember("n2")
	f.refuses(f.ops.AddNode(ctx, "n2", m.Client, m.Peer), "may still be readable")
	Check(t, f.ops.NodeDestroyed(ctx, "n2"))
	outstanding("")

	// The old certificates are of no use under the same name, even with a new data directory.
	old := f.Nodes["n2"]
	f.announce("n2")
	added := f.Nodes["n2"]
	impostor := added
	impostor.Peer.TLS = old.Peer.TLS
	f.Nodes["n2"] = impostor
	f.launch("n2")
	f.stays("n1 n2:added n3 n4", "n2", "it has not connected")
	f.down("n2")
	f.Nodes["n2"] = added
	f.launch("n2")
	f.reaches("n1 n2 n3 n4")

	// Without a successor, two voters remain. A node that was added is told of its removal too.
	f.remove("n2")
	f.down("n4")
	Eventually(t, "n4 to count as dead", func() bool { return f.ops.ForceOutNode(ctx, "n4") == nil })
	f.reaches("n1 n3")
	f.launch("n4")
	f.isTold("n4")
	f.finish()
}

// Removing a healthy voter while another is down would leave no quorum.
func TestRemovalWaitsForAnOutageToEnd(t *testing.T) { Simulate(t, testRemovalWaitsForAnOutageToEnd) }

func testRemovalWaitsForAnOutageToEnd(t *testing.T) {
	f := newFleet(t, 3)
	f.down("n2")
	f.add("n4")
	Check(t, f.ops.RemoveNode(t.Context(), "n3"))
	f.stays("n1 n2 n3:leaving n4:member", "n3", "these do not: n2")
	if !f.Node("n3").HasVotes() || len(f.Node("n4").Node.Mail()) > 0 {
		t.Error("the votes have changed during the outage")
	}
	f.launch("n2")
	f.isTold("n3")
	f.reaches("n1 n2 n4")
	f.finish()
}

// A node sleeps through the replacement of all other nodes, and then knows none of them.
func TestNodeThatMissedAllChanges(t *testing.T) { Simulate(t, testNodeThatMissedAllChanges) }

func testNodeThatMissedAllChanges(t *testing.T) {
	f := newFleet(t, 1)
	f.add("n2")
	f.reaches("n1 (n2)")
	time.Sleep(2 * time.Second) // It saves the layout.
	f.down("n2")
	f.add("n3")
	Check(t, f.ops.SetRepairAfter(t.Context(), 10*time.Second)) // n2 must not count as a third voter
	f.reaches("n1 (n2) (n3)")
	f.remove("n1")
	f.launch("n2")
	Eventually(t, "the unknown leader to tell n2 what it lacks", func() bool {
		err, _ := f.ended.LoadAndDelete("n2")
		return err != nil && errors.Is(err.(error), broker.ErrNeedsSeed)
	})
	f.down("n2")
	o := f.Nodes["n2"]
	o.Members = append(slices.Clone(o.Members), f.Nodes["n3"].Members[2])
	f.Nodes["n2"] = o
	Check(t, f.Start("n2"))
	f.reaches("(n2) n3")
	f.finish()
}

// readdress gives a stopped node new addresses in its own configuration.
func (f *fleet) readdress(name string) broker.Member {
	o, to := f.Nodes[name], NewMember(name)
	o.Members = slices.Clone(o.Members)
	o.Members[slices.IndexFunc(o.Members, func(m broker.Member) bool { return m.Node == name })] = to
	o.Client.Address, o.Peer.Address = to.Client, to.Peer
	f.Nodes[name] = o
	return to
}

func TestNodeMovesWithRowsFromBelowTheFloor(t *testing.T) {
	Simulate(t, testNodeMovesWithRowsFromBelowTheFloor)
}

func testNodeMovesWithRowsFromBelowTheFloor(t *testing.T) {
	f := newFleet(t, 3)
	f.reaches("n1 n2 n3")
	f.down("n3") // Its stores have not been flushed since its groups were raised.
	to := f.readdress("n3")
	f.launch("n3")
	Eventually(t, "the new address", func() bool {
		return f.Node("n3") != nil && f.layout().Node("n3").Peer == to.Peer
	})
	f.reaches("n1 n2 n3")
	f.finish()
}

func TestNodeMoves(t *testing.T) { Simulate(t, testNodeMoves) }

func testNodeMoves(t *testing.T) {
	f := newFleet(t, 3)
	f.reaches("n1 n2 n3")
	for _, name := range []string{"n1", "n2", "n3"} {
		Check(t, f.Stop(name))
		to := f.readdress(name)
		Check(t, f.Start(name))
		if got := f.layout().Node(name); got.Client != to.Client || got.Peer != to.Peer {
			t.Errorf("%s is listed as %+v", name, got)
		}
		f.reaches("n1 n2 n3")
	}
	f.finish()
}

// The client needs the moved node for nothing but its statement.
func TestErasureAsksAMovedNode(t *testing.T) { Simulate(t, testErasureAsksAMovedNode) }

func testErasureAsksAMovedNode(t *testing.T) {
	f, ctx := newFleetOf(t, 3, 1), t.Context()
	f.Create("erased")
	id, l := Try(f.ops.EraseMailbox(ctx, "erased")).In(t), f.settle()
	moved := l.Nodes[slices.IndexFunc(l.Nodes, func(n admin.LayoutNode) bool {
		return n.Name != l.Groups[0].Leader && n.Name != l.Groups[1].Leader
	})].Name
	Check(t, f.Stop(moved))
	f.readdress(moved)
	Check(t, f.Start(moved))
	Eventually(t, "all statements", func() bool { return unerased(Try(f.ops.Erasure(ctx, "erased", id)).In(t)) == "" })
}

// The layout can get the new address only with the vote of the node that has moved.
func TestNodeMovesWhileAnotherIsDown(t *testing.T) { Simulate(t, testNodeMovesWhileAnotherIsDown) }

func testNodeMovesWhileAnotherIsDown(t *testing.T) {
	f := newFleet(t, 3)
	f.reaches("n1 n2 n3")
	f.down("n2")
	f.down("n3")
	to := f.readdress("n3")
	f.launch("n3")
	Eventually(t, "the new address", func() bool {
		return f.Node("n1").Node.Control().Fresh() && f.layout().Node("n3").Peer == to.Peer
	})
	f.launch("n2")
	Eventually(t, "n2 to start", func() bool { return f.Node("n2") != nil })
	f.reaches("n1 n2 n3")
	f.finish()
}

// The files of the new node name only the address that the first node has left.
func TestNodeMovesBeforeANewOneStarts(t *testing.T) { Simulate(t, testNodeMovesBeforeANewOneStarts) }

func testNodeMovesBeforeANewOneStarts(t *testing.T) {
	f := newFleet(t, 1)
	f.announce("n2")
	f.add("n3", "n4")
	f.reaches("n1 n2:added n3 n4")
	f.stopLoad() // Its client knows only the old address.
	Check(t, f.Stop("n1"))
	f.readdress("n1")
	Check(t, f.Start("n1"))
	f.launch("n2")
	f.reaches("n1 n2 n3 n4")
}

func TestFullDiskOfANewNodeStopsNoSend(t *testing.T) {
	SimulateSubtest(t, "for the bodies", func(t *testing.T) { testFullDiskOfANewNode(t, 1<<20) })
	SimulateSubtest(t, "for the snapshot", func(t *testing.T) { testFullDiskOfANewNode(t, 1<<10) })
}

func testFullDiskOfANewNode(t *testing.T, room int64) {
	f := newFleet(t, 3, func(o *broker.Options) {
		if o.Node == "n4" {
			o.Testing.DiskBytes = func(string) (total, free int64, err error) { return 1 << 30, room, nil }
		}
	})
	f.add("n4")
	f.stays("n1 n2 n3 n4:joining", "n4", "disk is too small")
	if s := Try(f.ops.Status(t.Context())).In(t); !s.Stores() {
		t.Errorf("the health is %s", s.Health)
	}
	Check(t, f.ops.RemoveNode(t.Context(), "n4"))
	if f.Node("n4") != nil {
		f.isTold("n4")
	} else {
		f.stays("n1 n2 n3 n4:leaving", "n4", "stop it and remove it: sealmq node rm n4 --force")
		f.down("n4")
		Eventually(t, "n4 to count as dead", func() bool { return f.ops.ForceOutNode(t.Context(), "n4") == nil })
	}
	f.reaches("n1 n2 n3")
	f.finish()
}

func TestRecoverAfterNodesHaveChanged(t *testing.T) { Simulate(t, testRecoverAfterNodesHaveChanged) }

func testRecoverAfterNodesHaveChanged(t *testing.T) {
	f := newFleet(t, 1)
	f.add("n2", "n3")
	f.reaches("n1 n2 n3")
	f.stopLoad()
	time.Sleep(2 * time.Second)
	for _, name := range []string{"n2", "n3", "n1"} {
		f.down(name)
	}
	Try(broker.Recover(f.Nodes["n1"])).In(t) // whose configuration has only itself
	for _, name := range []string{"n2", "n3"} {
		Check(t, files.RemoveAll(f.Nodes[name].DataDir))
		Try(broker.Reseed(f.Nodes[name])).In(t)
	}
	Check(t, f.Start("n1", "n2", "n3"))
	f.reaches("n1 n2 n3")
	f.finish()
}

// The recovered node has missed that two voters were added. With it, they are a majority of the former voters.
func TestRecoverShutsOutUnknownNodes(t *testing.T) { Simulate(t, testRecoverShutsOutUnknownNodes) }

func testRecoverShutsOutUnknownNodes(t *testing.T) {
	f := newFleet(t, 3)
	f.stopLoad()
	time.Sleep(3 * time.Second)
	f.down("n3")
	f.add("n4", "n5")
	Check(t, f.ops.SetCopies(t.Context(), 5))
	Eventually(t, "five voters", func() bool {
		votes := func(name string) bool { return f.Node(name) != nil && f.Node(name).Node.Control().HasVote() }
		return votes("n4") && votes("n5")
	})
	for _, name := range []string{"n1", "n2", "n4", "n5"} {
		f.down(name)
	}
	time.Sleep(time.Minute)
	Try(broker.Recover(f.Nodes["n3"])).In(t)
	for _, name := range []string{"n1", "n2"} {
		Check(t, files.RemoveAll(f.Nodes[name].DataDir))
		Try(broker.Reseed(f.Nodes[name])).In(t)
	}
	Check(t, f.Start("n3", "n1", "n2"))
	f.reaches("n1 n2 n3")
	f.down("n1")
	f.down("n2")
	time.Sleep(20 * time.Second) // n3 is no longer fresh.
	before := len(f.Logs.String())
	f.launch("n4")
	f.launch("n5")
	time.Sleep(20 * time.Second)
	if logged := f.Logs.String()[before:]; strings.Contains(logged, `msg="peer connected" at=n4 peer=n3`) {
		t.Error("n3 has accepted n4")
	}
}

// Random changes follow each other without waiting, while one node at a time is killed.
func TestRandomNodeChanges(t *testing.T) {
	for seed := range testkit.Size(t, 1, 3, 200) {
		SimulateSubtest(t, strconv.Itoa(seed), func(t *testing.T) { testRandomNodeChanges(t, uint64(seed)) })
	}
}

func testRandomNodeChanges(t *testing.T, seed uint64) {
	f, rng, ctx := newFleet(t, 3), rand.New(rand.NewPCG(seed, 0)), t.Context()
	present := func() (names []string) {
		for _, n := range f.layout().Nodes {
			if _, ended := f.ended.Load(n.Name); ended {
				f.isTold(n.Name)
			} else if n.State != admin.NodeRemoved {
				names = append(names, n.Name)
			}
		}
		return names
	}
	for step := range 14 {
		var err error
		names := present()
		switch name := names[rng.IntN(len(names))]; rng.IntN(7) {
		case 0, 1, 2:
			if len(names) < 7 {
				f.add(fmt.Sprint("new", step))
			}
		case 3, 4:
			err = f.ops.RemoveNode(ctx, name)
		case 5:
			err = f.ops.CancelRemoval(ctx, name)
		case 6:
			err = f.ops.SetCopies(ctx, 3+2*rng.IntN(2))
		}
		if !errors.Is(err, client.CodePreconditionFailed) {
			Check(t, err)
		}
		time.Sleep(time.Duration(rng.IntN(2500)) * time.Millisecond)
		if victim := names[rng.IntN(len(names))]; rng.IntN(2) == 0 {
			f.down(victim)
			time.Sleep(time.Duration(rng.IntN(3000)) * time.Millisecond)
			f.launch(victim)
		}
	}
	f.add("last1", "last2", "last3") // successors that were promised may have been removed since
	var l *admin.Layout
	settled := Poll(func() bool {
		l = f.layout()
		for _, n := range l.Nodes {
			// A node that was killed after it had destroyed its keys cannot say so any more.
			if n.State == admin.NodeWiping && !n.Responds && f.ops.ForceOutNode(ctx, n.Name) == nil {
				return false
			}
		}
		return l.Settled()
	})
	if !settled || len(l.Groups[1].Voters) != l.Copies || len(l.Groups[2].Voters) != l.Copies {
		t.Fatalf("with %d copies, the nodes stay %+v", l.Copies, l.Nodes)
	}
	f.reaches(describe(l))
	for _, n := range l.Nodes {
		if n.State == admin.NodeRemoved {
			f.down(n.Name)
			f.ended.Delete(n.Name)
		}
	}
	f.finish()
}
