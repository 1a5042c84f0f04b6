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
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
)

func TestFromOneToFiveNodesAndBack(t *testing.T) { simulate(t, testFromOneToFiveNodesAndBack) }

func testFromOneToFiveNodesAndBack(t *testing.T) {
	testkit.NotInShortRace(t)
	f, ctx := newFleet(t, 1), t.Context()
	f.add("n2")
	f.reaches("n1 (n2)") // with two voters, either would stop the cluster
	f.add("n3")
	f.reaches("n1 n2 n3")
	f.refuses(f.ops.SetCopies(ctx, 5), "5 copies need 5 nodes, but the cluster has 3")
	f.add("n4", "n5")
	f.reaches("n1 n2 n3 n4 n5")
	if s := f.finds(onlyNoKit); s.CanLose != 1 || len(s.Nodes) != 5 {
		t.Errorf("with three copies on five nodes, the status is %+v", s)
	}
	check(t, f.ops.SetCopies(ctx, 5))
	f.reaches("n1 n2 n3 n4 n5")
	if s := f.finds(onlyNoKit); s.CanLose != 2 {
		t.Errorf("%d of five voters may fail", s.CanLose)
	}
	f.refuses(f.ops.RemoveNode(ctx, "n1"), "only 4 nodes would remain without n1")
	check(t, f.ops.SetCopies(ctx, 3))
	f.remove("n1")
	f.remove("n2")
	f.reaches("n3 n4 n5")
	f.finds(onlyNoKit)
	f.finish()

	// The contexts have only n1, which is gone.
	again := try(client.Connect(ctx, client.FromContext(filepath.Join(f.ids, "admin.toml")))).in(t)
	defer again.Close()
	var kinds []string
	for _, e := range try(admin.New(again).AuditLog(ctx, 0, time.Time{})).in(t).Events {
		if e.By == "operator/admin" && !strings.HasPrefix(e.Act, "grant") && !strings.HasPrefix(e.Act, "backup") {
			kinds = append(kinds, e.Act)
		}
	}
	want := strings.Repeat("node_add ", 4) + "cluster_set cluster_set node_remove node_remove"
	if got := strings.Join(kinds, " "); got != want {
		t.Errorf("the audit log has %s", got)
	}
}

// The configuration of the first node lists no other node. An older copy of its directory would be the wrong cure.
func TestDamagedFirstNodeIsReseeded(t *testing.T) { simulate(t, testDamagedFirstNodeIsReseeded) }

func testDamagedFirstNodeIsReseeded(t *testing.T) {
	testkit.NotUnderRace(t)
	f := newFleet(t, 1)
	f.add("n2", "n3")
	f.reaches("n1 n2 n3")
	check(t, f.stop("n1"))
	f.loseManifest(t, "n1", "state")
	_, rehearsed := broker.Rehearse(f.nodes["n1"])
	for _, err := range []error{rehearsed, f.start("n1")} {
		if data, ok := errors.AsType[*broker.DataError](err); !ok || data.Cure != broker.CureReseed {
			t.Fatalf("the node says %#v", err)
		}
	}
	try(broker.Reseed(f.nodes["n1"])).in(t)
	check(t, f.start("n1"))
	f.reaches("n1 n2 n3")
	f.finish()
}

// A node lends its listeners while it takes a snapshot, also if they have an allow-list.
func TestAllowListsWhileNodesJoin(t *testing.T) { simulate(t, testAllowListsWhileNodesJoin) }

func testAllowListsWhileNodesJoin(t *testing.T) {
	testkit.NotInShortRace(t)
	f := newFleet(t, 1, func(o *broker.Options) {
		o.Client.Ingress.Allow = try(ingress.ParseRanges("127.0.0.0/8")).in(t)
		o.Peer.Ingress = o.Client.Ingress
	})
	f.add("n2", "n3")
	f.reaches("n1 n2 n3")
	if got := f.layout().Settings["peer.allow"]; got != "127.0.0.0/8" {
		t.Errorf("a new node gets the allow-list %q", got)
	}
	o := f.nodes["n1"]
	if got := o.Setup("").Omitted; !slices.Contains(got, "client.allow") || !slices.Contains(got, "peer.allow") {
		t.Errorf("a restore asks only for %v", got)
	}
	f.finish()
}

func TestEveryNodeIsReplaced(t *testing.T) { simulate(t, testEveryNodeIsReplaced) }

func testEveryNodeIsReplaced(t *testing.T) {
	testkit.NotWhenShort(t)
	testkit.NotUnderRace(t)
	f := newFleet(t, 3)
	f.create("erased")
	id := try(f.ops.EraseMailbox(t.Context(), "erased")).in(t)
	for i := 1; i <= 3; i++ {
		f.add(fmt.Sprint("n", i+3))
		f.remove(fmt.Sprint("n", i)) // while its successor is still joining
	}
	f.reaches("n4 n5 n6")
	eventually(t, "the erasure on the new nodes", func() bool {
		e := try(f.ops.Erasure(t.Context(), "erased", id)).in(t)
		return unerased(e) == "" && len(e.Nodes) == 3
	})

	// A node that has left cannot read its disk, and says why.
	if _, err := files.Stat(filepath.Join(f.nodes["n1"].DataDir, "RINGS")); err == nil {
		t.Error("n1 still has its keys")
	}
	f.launch("n1")
	f.isTold("n1")

	// The name can be used again, and a restore gets nodes of its own.
	f.add("n1")
	f.reaches("n1 n4 n5 n6")
	f.stopLoad()
	f.backUp()
	f.finish()
	restored, _ := f.lose()
	restored.has("backlog", 0, backlog)
	if l := try(admin.New(restored.admin).Layout(t.Context())).in(t); describe(l) != "n1" || len(l.Nodes) != 1 {
		t.Errorf("the restored cluster has the nodes %+v", l.Nodes)
	}
}

func TestNewNodeVotesOnlyWithAllBodies(t *testing.T) { simulate(t, testNewNodeVotesOnlyWithAllBodies) }

func testNewNodeVotesOnlyWithAllBodies(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	var arrive atomic.Bool
	f := newFleet(t, 3, func(o *broker.Options) {
		if o.Node == "n4" {
			o.Testing.LosesBody = func(uint64) bool { return !arrive.Load() }
		}
	})
	f.add("n4")
	check(t, f.ops.RemoveNode(t.Context(), "n1"))
	f.stays("n1:leaving n2 n3 n4:member", "n1", "n4 is copying it, to replace n1")
	copied := slices.IndexFunc(f.node("n4").node.Mail(), func(g *node.Mail) bool { return !g.HasVote() })
	if n4 := f.layout().Node("n4"); copied < 0 || len(f.node("n1").node.Mail()) == 0 || n4.TotalBytes == 0 {
		t.Errorf("n4 has the vote of n1, or shows no progress: %+v", n4)
	}
	check(t, f.ops.CancelRemoval(t.Context(), "n1"))
	arrive.Store(true)
	f.reaches("n1 n2 n3 n4")
	f.finish()
}

// Nodes that never start, or stop while they hold no mail group, must not count for the clocks, for backups or for the
// quorum.
func TestAbsentNewNodesStopNothing(t *testing.T) { simulate(t, testAbsentNewNodesStopNothing) }

func testAbsentNewNodesStopNothing(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f, ctx := newFleet(t, 1), t.Context()
	f.add("n2")
	f.announce("n3")
	f.stays("n1 (n2) n3:added", "n3", "it has not connected")
	f.down("n2")
	f.down("n1")
	check(t, f.start("n1"))
	f.backUp()

	n3 := f.layout().Node("n3")
	f.refuses(f.ops.AddNode(ctx, "n3", "10.9.9.9:1", "10.9.9.9:2"), "first run: sealmq node rm n3")
	f.refuses(f.ops.AddNode(ctx, "n2", "10.9.9.9:1", "10.9.9.9:2"), "choose another name")
	f.refuses(f.ops.AddNode(ctx, "n4", n3.Client, n3.Peer), "n3 already uses the address")
	check(t, f.ops.AddNode(ctx, "n3", n3.Client, n3.Peer))
	check(t, f.ops.RemoveNode(ctx, "n3"))
	f.launch("n2")
	f.launch("n3") // gets no data
	f.stays("n1 (n2)", "n2", "")
	if f.node("n3") != nil {
		t.Error("a node whose addition was taken back has started")
	}
	f.finish()
}

func TestDeadNodeIsForcedOut(t *testing.T) { simulate(t, testDeadNodeIsForcedOut) }

func testDeadNodeIsForcedOut(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f, ctx := newFleet(t, 3), t.Context()
	f.refuses(f.ops.ForceOutNode(ctx, "n2"), "n2 is responding")
	f.down("n2")
	f.add("n4")
	check(t, f.ops.RemoveNode(ctx, "n2"))
	f.stays("n1 n2:leaving n3 n4", "n2", "--force")
	check(t, f.ops.ForceOutNode(ctx, "n2"))
	f.reaches("n1 n3 n4")
	f.launch("n2")
	f.isTold("n2")

	f.create("erased")
	id := try(f.ops.EraseMailbox(ctx, "erased")).in(t)
	outstanding := func(want string) {
		t.Helper()
		eventually(t, "the erasure to wait for "+want, func() bool {
			return unerased(try(f.ops.Erasure(ctx, "erased", id)).in(t)) == want
		})
	}
	outstanding("n2")
	m := newMember("n2")
	f.refuses(f.ops.AddNode(ctx, "n2", m.Client, m.Peer), "may still be readable")
	check(t, f.ops.NodeDestroyed(ctx, "n2"))
	outstanding("")

	// The old certificates are of no use under the same name, even with a new data directory.
	old := f.nodes["n2"]
	f.announce("n2")
	added := f.nodes["n2"]
	impostor := added
	impostor.Peer.TLS = old.Peer.TLS
	f.nodes["n2"] = impostor
	f.launch("n2")
	f.stays("n1 n2:added n3 n4", "n2", "it has not connected")
	f.down("n2")
	f.nodes["n2"] = added
	f.launch("n2")
	f.reaches("n1 n2 n3 n4")

	// Without a successor, two voters remain. A node that was added is told of its removal too.
	f.remove("n2")
	f.down("n4")
	eventually(t, "n4 to count as dead", func() bool { return f.ops.ForceOutNode(ctx, "n4") == nil })
	f.reaches("n1 n3")
	f.launch("n4")
	f.isTold("n4")
	f.finish()
}

// Removing a healthy voter while another is down would leave no quorum.
func TestRemovalWaitsForAnOutageToEnd(t *testing.T) { simulate(t, testRemovalWaitsForAnOutageToEnd) }

func testRemovalWaitsForAnOutageToEnd(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f := newFleet(t, 3)
	f.down("n2")
	f.add("n4")
	check(t, f.ops.RemoveNode(t.Context(), "n3"))
	f.stays("n1 n2 n3:leaving n4:member", "n3", "these do not: n2")
	if !f.node("n3").HasVotes() || len(f.node("n4").node.Mail()) > 0 {
		t.Error("the votes have changed during the outage")
	}
	f.launch("n2")
	f.isTold("n3")
	f.reaches("n1 n2 n4")
	f.finish()
}

// A node sleeps through the replacement of all other nodes, and then knows none of them.
func TestNodeThatMissedAllChanges(t *testing.T) { simulate(t, testNodeThatMissedAllChanges) }

func testNodeThatMissedAllChanges(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f := newFleet(t, 1)
	f.add("n2")
	f.reaches("n1 (n2)")
	time.Sleep(2 * time.Second) // It saves the layout.
	f.down("n2")
	f.add("n3")
	check(t, f.ops.SetRepairAfter(t.Context(), 10*time.Second)) // n2 must not count as a third voter
	f.reaches("n1 (n2) (n3)")
	f.remove("n1")
	f.launch("n2")
	eventually(t, "the unknown leader to tell n2 what it lacks", func() bool {
		err, _ := f.ended.LoadAndDelete("n2")
		return err != nil && errors.Is(err.(error), broker.ErrNeedsSeed)
	})
	f.down("n2")
	o := f.nodes["n2"]
	o.Members = append(slices.Clone(o.Members), f.nodes["n3"].Members[2])
	f.nodes["n2"] = o
	check(t, f.start("n2"))
	f.reaches("(n2) n3")
	f.finish()
}

// readdress gives a stopped node new addresses in its own configuration.
func (f *fleet) readdress(name string) broker.Member {
	o, to := f.nodes[name], newMember(name)
	o.Members = slices.Clone(o.Members)
	o.Members[slices.IndexFunc(o.Members, func(m broker.Member) bool { return m.Node == name })] = to
	o.Client.Address, o.Peer.Address = to.Client, to.Peer
	f.nodes[name] = o
	return to
}

func TestNodeMovesWithRowsFromBeforeTheUpgrade(t *testing.T) {
	simulate(t, testNodeMovesWithRowsFromBeforeTheUpgrade)
}

func testNodeMovesWithRowsFromBeforeTheUpgrade(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f := newFleet(t, 3, func(o *broker.Options) { o.Testing.Level = 3 })
	f.reaches("n1 n2 n3")
	check(t, f.ops.FinishUpgrade(t.Context()))
	f.down("n3") // Its stores have not been flushed since.
	to := f.readdress("n3")
	f.launch("n3")
	eventually(t, "the new address", func() bool {
		return f.node("n3") != nil && f.layout().Node("n3").Peer == to.Peer
	})
	f.reaches("n1 n2 n3")
	f.finish()
}

func TestNodeMoves(t *testing.T) { simulate(t, testNodeMoves) }

func testNodeMoves(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f := newFleet(t, 3)
	f.reaches("n1 n2 n3")
	for _, name := range []string{"n1", "n2", "n3"} {
		check(t, f.stop(name))
		to := f.readdress(name)
		check(t, f.start(name))
		if got := f.layout().Node(name); got.Client != to.Client || got.Peer != to.Peer {
			t.Errorf("%s is listed as %+v", name, got)
		}
		f.reaches("n1 n2 n3")
	}
	f.finish()
}

// The client needs the moved node for nothing but its statement.
func TestErasureAsksAMovedNode(t *testing.T) { simulate(t, testErasureAsksAMovedNode) }

func testErasureAsksAMovedNode(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f, ctx := newFleetOf(t, 3, 1), t.Context()
	f.create("erased")
	id, l := try(f.ops.EraseMailbox(ctx, "erased")).in(t), f.settle()
	moved := l.Nodes[slices.IndexFunc(l.Nodes, func(n admin.LayoutNode) bool {
		return n.Name != l.Groups[0].Leader && n.Name != l.Groups[1].Leader
	})].Name
	check(t, f.stop(moved))
	f.readdress(moved)
	check(t, f.start(moved))
	eventually(t, "all statements", func() bool { return unerased(try(f.ops.Erasure(ctx, "erased", id)).in(t)) == "" })
}

// The layout can get the new address only with the vote of the node that has moved.
func TestNodeMovesWhileAnotherIsDown(t *testing.T) { simulate(t, testNodeMovesWhileAnotherIsDown) }

func testNodeMovesWhileAnotherIsDown(t *testing.T) {
	testkit.NotUnderRace(t)
	f := newFleet(t, 3)
	f.reaches("n1 n2 n3")
	f.down("n2")
	f.down("n3")
	to := f.readdress("n3")
	f.launch("n3")
	eventually(t, "the new address", func() bool {
		return f.node("n1").node.Control().Fresh() && f.layout().Node("n3").Peer == to.Peer
	})
	f.launch("n2")
	eventually(t, "n2 to start", func() bool { return f.node("n2") != nil })
	f.reaches("n1 n2 n3")
	f.finish()
}

// The files of the new node name only the address that the first node has left.
func TestNodeMovesBeforeANewOneStarts(t *testing.T) { simulate(t, testNodeMovesBeforeANewOneStarts) }

func testNodeMovesBeforeANewOneStarts(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f := newFleet(t, 1)
	f.announce("n2")
	f.add("n3", "n4")
	f.reaches("n1 n2:added n3 n4")
	f.stopLoad() // Its client knows only the old address.
	check(t, f.stop("n1"))
	f.readdress("n1")
	check(t, f.start("n1"))
	f.launch("n2")
	f.reaches("n1 n2 n3 n4")
}

func TestFullDiskOfANewNodeStopsNoSend(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	simulateSubtest(t, "for the bodies", func(t *testing.T) { testFullDiskOfANewNode(t, 1<<20) })
	simulateSubtest(t, "for the snapshot", func(t *testing.T) { testFullDiskOfANewNode(t, 1<<10) })
}

func testFullDiskOfANewNode(t *testing.T, room int64) {
	f := newFleet(t, 3, func(o *broker.Options) {
		if o.Node == "n4" {
			o.Testing.DiskBytes = func(string) (total, free int64, err error) { return 1 << 30, room, nil }
		}
	})
	f.add("n4")
	f.stays("n1 n2 n3 n4:joining", "n4", "disk is too small")
	if s := try(f.ops.Status(t.Context())).in(t); !s.Stores() {
		t.Errorf("the health is %s", s.Health)
	}
	check(t, f.ops.RemoveNode(t.Context(), "n4"))
	if f.node("n4") != nil {
		f.isTold("n4")
	} else {
		f.stays("n1 n2 n3 n4:leaving", "n4", "stop it and run: sealmq node rm n4 --force")
		f.down("n4")
		eventually(t, "n4 to count as dead", func() bool { return f.ops.ForceOutNode(t.Context(), "n4") == nil })
	}
	f.reaches("n1 n2 n3")
	f.finish()
}

func TestNodeIsAddedToAClusterThatIsStarting(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := &site{t: t, ids: tempDir(t), cluster: try(provision(tempDir(t), 3, 1, nil)).in(t)}
		t.Cleanup(func() { s.kill() })
		check(t, s.start("n1", "n2"))
		ops, m, added := admin.New(s.connect("admin", local.Operator)), newMember("n4"), make(chan error, 1)
		go func() { added <- ops.AddNode(t.Context(), m.Node, m.Client, m.Peer) }()
		time.Sleep(3 * time.Second)
		check(t, s.start("n3"))
		check(t, <-added)
	})
}

func TestNodesNeedAFinishedUpgrade(t *testing.T) { simulate(t, testNodesNeedAFinishedUpgrade) }

func testNodesNeedAFinishedUpgrade(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f := newFleet(t, 5, func(o *broker.Options) { o.Testing.Level = 3 })
	m := newMember("n6")
	f.refuses(f.ops.AddNode(t.Context(), m.Node, m.Client, m.Peer), "sealmq upgrade finish")
	f.reaches("n1 n2 n3 n4 n5")
	check(t, f.ops.FinishUpgrade(t.Context()))
	f.add("n6")
	f.reaches("n1 n2 n3 n4 n5 n6")
	f.finish()
}

func TestRecoverAfterNodesHaveChanged(t *testing.T) { simulate(t, testRecoverAfterNodesHaveChanged) }

func testRecoverAfterNodesHaveChanged(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f := newFleet(t, 1)
	f.add("n2", "n3")
	f.reaches("n1 n2 n3")
	f.stopLoad()
	time.Sleep(2 * time.Second)
	for _, name := range []string{"n2", "n3", "n1"} {
		f.down(name)
	}
	try(broker.Recover(f.nodes["n1"])).in(t) // whose configuration has only itself
	for _, name := range []string{"n2", "n3"} {
		check(t, files.RemoveAll(f.nodes[name].DataDir))
		try(broker.Reseed(f.nodes[name])).in(t)
	}
	check(t, f.start("n1", "n2", "n3"))
	f.reaches("n1 n2 n3")
	f.finish()
}

// The recovered node has missed that two voters were added. With it, they are a majority of the former voters.
func TestRecoverShutsOutUnknownNodes(t *testing.T) { simulate(t, testRecoverShutsOutUnknownNodes) }

func testRecoverShutsOutUnknownNodes(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f := newFleet(t, 3)
	f.stopLoad()
	time.Sleep(3 * time.Second)
	f.down("n3")
	f.add("n4", "n5")
	check(t, f.ops.SetCopies(t.Context(), 5))
	eventually(t, "five voters", func() bool {
		votes := func(name string) bool { return f.node(name) != nil && f.node(name).node.Control().HasVote() }
		return votes("n4") && votes("n5")
	})
	for _, name := range []string{"n1", "n2", "n4", "n5"} {
		f.down(name)
	}
	time.Sleep(time.Minute)
	try(broker.Recover(f.nodes["n3"])).in(t)
	for _, name := range []string{"n1", "n2"} {
		check(t, files.RemoveAll(f.nodes[name].DataDir))
		try(broker.Reseed(f.nodes[name])).in(t)
	}
	check(t, f.start("n3", "n1", "n2"))
	f.reaches("n1 n2 n3")
	f.down("n1")
	f.down("n2")
	time.Sleep(20 * time.Second) // n3 is no longer fresh.
	before := len(f.logs.String())
	f.launch("n4")
	f.launch("n5")
	time.Sleep(20 * time.Second)
	if logged := f.logs.String()[before:]; strings.Contains(logged, `msg="peer connected" at=n4 peer=n3`) {
		t.Error("n3 has accepted n4")
	}
}

// Random changes follow each other without waiting, while one node at a time is killed.
func TestRandomNodeChanges(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	for seed := range testkit.Size(t, 0, 3, 200) {
		simulateSubtest(t, strconv.Itoa(seed), func(t *testing.T) { testRandomNodeChanges(t, uint64(seed)) })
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
			check(t, err)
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
	settled := poll(func() bool {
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
