package clustertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
)

// inZones puts n1 into the zone z1, n2 into z2, n3 into z0, n4 into z1, and so on.
func inZones(o *broker.Options) { o.Zone = fmt.Sprint("z", (o.Node[1]-'0')%3) }

func TestGroupsAreSpreadAndRepaired(t *testing.T) { Simulate(t, testGroupsAreSpreadAndRepaired) }

func testGroupsAreSpreadAndRepaired(t *testing.T) {
	f, ctx := newFleetOf(t, 6, 4, inZones), t.Context()
	spread := func(want map[int]int) { // how many nodes should hold each number of groups
		t.Helper()
		l, got := f.settle(), map[int]int{}
		for _, n := range l.Nodes {
			got[len(groupsOf(l, n.Name))]++
		}
		for _, g := range l.Groups[1:] {
			zones := map[string]bool{}
			for _, name := range g.Voters {
				zones[l.Node(name).Zone] = true
			}
			if len(g.Voters) != 3 || len(zones) != 3 || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("the groups are %+v", l.Groups)
			}
		}
	}
	spread(map[int]int{2: 6})
	status := func(what string, holds func(*admin.Status) bool) {
		t.Helper()
		var s *admin.Status
		if !Poll(func() bool { s = Try(f.ops.Status(ctx)).In(t); return holds(s) }) {
			t.Fatalf("waited in vain for %s: %+v", what, s)
		}
	}
	status("any node or zone to be dispensable", func(s *admin.Status) bool {
		needed := func(z admin.Zone) bool { return !z.CanLose || len(s.Crowded(z.Name)) > 0 }
		return s.Health == admin.HealthOK && s.CanLose == 1 && len(s.Zones()) == 3 &&
			!slices.ContainsFunc(s.Zones(), needed)
	})

	// n1 and n4 share a zone, and so no mail group.
	lost, mate := groupsOf(f.layout(), "n1"), f.holders(groupsOf(f.layout(), "n1")[0])
	other := mate[slices.IndexFunc(mate, func(name string) bool { return name != "n1" })]
	Check(t, f.ops.SetRepairAfter(ctx, 40*time.Second))
	f.down("n1")
	status("the peers of n1 to be needed", func(s *admin.Status) bool {
		return s.Stores() && s.CanLose == 0 && !s.CanLoseNode(other) && s.CanLoseNode("n4")
	})
	time.Sleep(20 * time.Second)
	if l := f.layout(); !slices.Equal(groupsOf(l, "n1"), lost) || !l.Settled() || l.Node("n1").SilentFor == 0 {
		t.Fatalf("before repair-after, the layout is %+v", l)
	}
	Eventually(t, "the repair", func() bool { return len(groupsOf(f.layout(), "n1")) == 0 })
	spread(map[int]int{0: 1, 2: 4, 4: 1})
	status("the copies to be back", func(s *admin.Status) bool { return s.CanLose == 1 })
	f.refuses(f.ops.RemoveNode(ctx, "n4"), "n4 cannot pass on group")
	f.launch("n1")
	Eventually(t, "n1 to respond", func() bool { return f.Node("n1") != nil && f.layout().Node("n1").Responds })
	spread(map[int]int{2: 6})
	f.finish()
}

// The replicas of a node that returns after a repair get no more entries, so a check must not wait for them.
func TestBodyCheckEndsWhenItsGroupLeaves(t *testing.T) {
	Simulate(t, testBodyCheckEndsWhenItsGroupLeaves)
}

func testBodyCheckEndsWhenItsGroupLeaves(t *testing.T) {
	f := newSpreadFleet(t, 4, 1) // With more groups, the node would get one back.
	Check(t, f.ops.SetRepairAfter(t.Context(), 10*time.Second))
	away := f.settle().Groups[1].Voters[0]
	f.down(away)
	Eventually(t, "the repair", func() bool { return len(groupsOf(f.layout(), away)) == 0 })
	f.settle()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	o, checked := f.Nodes[away], make(chan error, 1)
	o.Testing.Inspect = func(n *node.Node, _ prometheus.Gatherer) {
		go func() {
			err := node.ErrStarting
			for ; errors.Is(err, node.ErrStarting); time.Sleep(100 * time.Microsecond) {
				_, err = n.CheckBodies(ctx)
			}
			checked <- err
		}()
	}
	defer Try(broker.Open(ctx, o)).In(t).Close()
	Check(t, <-checked)
	f.finish()
}

func TestZonesAreAnnounced(t *testing.T) { Simulate(t, testZonesAreAnnounced) }

func testZonesAreAnnounced(t *testing.T) {
	f := newFleet(t, 3, inZones)
	Check(t, f.Stop("n3"))
	o := f.Nodes["n3"]
	o.Zone = "z1"
	f.Nodes["n3"] = o
	Check(t, f.Start("n3"))
	Eventually(t, "the warning", func() bool { return len(Try(f.ops.Status(t.Context())).In(t).Crowded("z1")) == 3 })
	f.add("n6")
	Eventually(t, "n6 to join", func() bool { return f.layout().Node("n6").State == admin.NodeMember })
	if l := f.settle(); len(groupsOf(l, "n6")) != 2 || !l.Node("n6").Voter {
		t.Errorf("the groups are %+v", l.Groups)
	}
	f.finish()
}

func TestMovesKeepTheirRate(t *testing.T) { Simulate(t, testMovesKeepTheirRate) }

func testMovesKeepTheirRate(t *testing.T) {
	f, ctx := newFleet(t, 3), t.Context()
	f.refuses(f.ops.SetMoveRate(ctx, 1), "move-rate must be off or at least")
	f.refuses(f.ops.SetRepairAfter(ctx, time.Second), "repair-after must be off or at least")
	Check(t, f.ops.SetMoveRate(ctx, 64<<10))
	f.add("n4")
	Check(t, f.ops.RemoveNode(ctx, "n1"))
	Eventually(t, "an estimate of the time left", func() bool {
		l := f.layout()
		return l.MovesLeft > 0 && slices.ContainsFunc(l.Groups, func(g admin.LayoutGroup) bool {
			return g.Left > 5*time.Second && g.DoneBytes > 0 && strings.Contains(g.WaitsFor, "n4 is copying it")
		})
	})
	Check(t, f.ops.SetMoveRate(ctx, 0))
	f.isTold("n1")
	events := Try(f.ops.AuditLog(ctx, 0, time.Time{})).In(t).Events
	text := fmt.Sprint(events)
	if !strings.Contains(text, "move-rate=65536") || !strings.Contains(text, "move-rate=off") {
		t.Errorf("the audit log has %s", text)
	}
	f.finish()
}

func TestLostBodiesHoldNoRemovalUp(t *testing.T) { Simulate(t, testLostBodiesHoldNoRemovalUp) }

func testLostBodiesHoldNoRemovalUp(t *testing.T) {
	var losing atomic.Bool
	f := newFleet(t, 3, func(o *broker.Options) { o.Testing.LosesBody = func(uint64) bool { return losing.Load() } })
	f.stopLoad()
	losing.Store(true)
	for _, name := range []string{"n1", "n2", "n3"} {
		f.down(name)
		Check(t, files.RemoveAll(f.Nodes[name].DataDir))
		Try(broker.Reseed(f.Nodes[name])).In(t)
		Check(t, f.Start(name))
		Eventually(t, "the votes of "+name, func() bool { return f.Node(name).HasVotes() })
	}
	losing.Store(false)
	f.add("n4")
	f.remove("n1")
	if f.Absent(t, "n4") < Backlog {
		t.Error("the bodies are not lost")
	}
}
