package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/sim/world"
)

// The operations in this file follow docs/operating/nodes.md. Most return when the cluster has recorded the change, so
// that the next change, the other operations and the faults meet groups that are moving. When the faults have stopped,
// [world.World.AwaitLayout] requires that the cluster has carried out all of them.

var (
	nodeAdded      = world.Declare(world.NodesPrefix + "node added")
	nameReused     = world.DeclareRare(world.NodesPrefix + "name of a removed node added again")
	nodeMoved      = world.DeclareRare(world.NodesPrefix + "new address adopted")
	zoneChanged    = world.DeclareRare(world.NodesPrefix + "new zone adopted")
	copiesRaised   = world.DeclareRare(world.NodesPrefix + "copies raised to five")
	copiesLowered  = world.DeclareRare(world.NodesPrefix + "copies lowered to three")
	grownFromOne   = world.DeclareRare(world.NodesPrefix + "single node joined by two more")
	sevenNodes     = world.DeclareRare(world.NodesPrefix + "seventh node added")
	silentReplaced = world.DeclareRare(world.NodesPrefix + "groups of a silent node rebuilt")
)

const (
	membershipPace = 2 * time.Second
	mostNodes      = 7
	// shortRepair is the shortest repair-after that the cluster accepts.
	shortRepair = 10 * time.Second
)

// fleet is what the operator remembers about the nodes.
type fleet struct {
	// changing is a lock that can be held while the simulated time passes. It guards named.
	changing chan struct{}
	named    int // the number of names that nodes have had
	// copying is such a lock too. A file that is copied to a machine while it loses its power would be lost.
	copying  chan struct{}
	removals sync.WaitGroup
	caSteps  atomic.Int32 // the steps that the replacement of the CAs has taken

	mu        sync.Mutex
	freeNames []string // of nodes whose disks are destroyed
}

// holdNodes waits for the change that is under way, and lets no other begin until release is called.
func (t *turn) holdNodes() (release func()) {
	t.fleet.changing <- struct{}{}
	return func() { <-t.fleet.changing }
}

// holdPower keeps [turn.loseNode] from cutting the power of a machine until release is called.
func (t *turn) holdPower() (release func()) {
	t.fleet.copying <- struct{}{}
	return func() { <-t.fleet.copying }
}

// changeNodes runs the operations of the membership lane, and waits until all removals are finished.
func (t *turn) changeNodes() {
	defer t.fleet.removals.Wait()
	if t.chance(66) { // A slow copy leaves time for faults between the rows and the last body.
		rate := pick(t, []int64{0, 64 << 10})
		t.repeat("cluster set move-rate", func(ctx context.Context) error { return t.admin().SetMoveRate(ctx, rate) })
	}
	if len(t.world.Zones) > 0 && t.chance(50) {
		zone := pick(t, t.world.Zones) // The cluster refuses a zone that has no node yet.
		t.change("cluster set leader-zone="+zone, func(ctx context.Context) error {
			return t.admin().SetLeaderZone(ctx, zone)
		})
	}
	t.runLane(membershipLane, membershipPace, 1)
}

// steadily returns an operation that does not run beside a fault that needs the nodes to stay as they are.
func steadily(run func(*turn)) func(*turn) {
	return func(t *turn) {
		defer t.holdNodes()()
		if release, ok := t.world.Exclude(t.stop, world.Steady); ok {
			defer release()
			run(t)
		}
	}
}

// staying returns the nodes that are not being removed.
func (t *turn) staying() []*world.Node {
	return slices.DeleteFunc(slices.Clone(t.world.Nodes()), (*world.Node).Dismissed)
}

// listNodes is "sealmq node ls".
func (t *turn) listNodes() (l *admin.Layout, ok bool) {
	ok = t.repeat("node ls", func(ctx context.Context) (err error) {
		l, err = t.admin().Layout(ctx)
		return err
	})
	return l, ok
}

// change repeats a command until the cluster accepts or refuses it. After a refusal, no earlier attempt is pending.
func (t *turn) change(what string, command func(ctx context.Context) error) (refusal error, ok bool) {
	t.world.Logf("operator: %s", what)
	uncertain := false
	ok = t.repeat(what, func(ctx context.Context) error {
		err := command(ctx)
		if errors.Is(err, client.CodePreconditionFailed) {
			t.world.Logf("operator: %s is refused: %v", what, err)
			refusal = err
			return nil
		}
		uncertain = true
		return err
	})
	if refusal != nil && uncertain { // An entry that is committed later has overtaken those attempts.
		ok = t.must("adding a grant", t.world.Grant(t.ctx, "nobody", "stat", fmt.Sprint("nothing.", t.serial.Add(1))))
	}
	return refusal, ok
}

// grow adds a node. A single node gets two at once.
func (t *turn) grow() {
	alone := len(t.staying()) == 1
	for len(t.world.Nodes()) < mostNodes && t.addNode(t.smallestZone()) && len(t.staying()) < 3 {
	}
	if alone && len(t.staying()) == 3 {
		t.world.Count(grownFromOne)
	}
}

// smallestZone returns the zone with the fewest nodes, or "" if the world has no zones.
func (t *turn) smallestZone() string {
	if len(t.world.Zones) == 0 {
		return ""
	}
	return slices.MinFunc(t.world.Zones, func(a, b string) int { return t.inZone(a) - t.inZone(b) })
}

func (t *turn) inZone(zone string) int {
	return len(slices.DeleteFunc(t.staying(), func(n *world.Node) bool { return n.Options().Zone != zone }))
}

// addNode is "sealmq node add". It starts the node, and does not wait for it.
func (t *turn) addNode(zone string) bool {
	name, reused := t.newName()
	m := t.world.NewMember(name)
	l, ok := t.listNodes()
	if !ok {
		return false
	}
	refusal, ok := t.change("node add "+name, func(ctx context.Context) error {
		return t.admin().AddNodeInZone(ctx, name, m.Client, m.Peer, zone)
	})
	if !ok || !t.must("node add", refusal) {
		return false
	}
	if _, err := t.world.AddMachine(m, zone, l.Settings); !t.must("creating "+name, err) {
		return false
	}
	if t.world.Count(nodeAdded); reused {
		t.world.Count(nameReused)
	}
	if len(t.world.Nodes()) == mostNodes {
		t.world.Count(sevenNodes)
	}
	return true
}

func (t *turn) newName() (name string, reused bool) {
	f := &t.fleet
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.freeNames) > 0 && t.chance(66) {
		name, f.freeNames = f.freeNames[0], f.freeNames[1:]
		return name, true
	}
	f.named++
	return fmt.Sprint("n", f.named), false
}

// moveNode gives a node another address, and sometimes another zone.
func (t *turn) moveNode() {
	n := pick(t, t.staying())
	from := n.Options().Zone
	to := from
	if len(t.staying()) == len(t.world.Nodes()) && t.inZone(from) > t.inZone(t.smallestZone()) {
		to = t.smallestZone()
	}
	// A node that has not connected yet knows no layout, and one that has lost its disk learns it from its peers.
	if n.Listed().State != storage.NodeMember || n.Damaged() {
		return
	}
	n.Stop()
	err := n.Move(to)
	n.Start()
	if t.must("moving "+n.Name, err) && t.world.Await(t.ctx, commandBound, "the new address of "+n.Name, func() bool {
		listed := n.Listed()
		return listed.Client == n.Member().Client && listed.Zone == to
	}) {
		if t.world.Count(nodeMoved); to != from {
			t.world.Count(zoneChanged)
		}
	}
}

// changeCopies goes from three copies to five, with the nodes that this needs, or back to three.
func (t *turn) changeCopies() {
	l, ok := t.listNodes()
	if !ok {
		return
	}
	copies, event := 3, copiesLowered
	if l.Copies == 3 {
		copies, event = 5, copiesRaised
	}
	for len(t.staying()) < copies {
		if len(t.world.Nodes()) == mostNodes || !t.addNode(t.smallestZone()) {
			return
		}
	}
	refusal, ok := t.change(fmt.Sprint("cluster set copies=", copies), func(ctx context.Context) error {
		return t.admin().SetCopies(ctx, copies)
	})
	if ok && refusal == nil {
		t.world.Count(event)
	}
}

// awaitRepair keeps a node down until the cluster has rebuilt its groups on the other nodes. The node then returns with
// replicas that are no longer wanted.
func (t *turn) awaitRepair() {
	defer t.holdNodes()()
	l, ok := t.listNodes()
	if !ok || len(t.staying()) < l.Copies {
		return
	}
	n, release := t.loseNode(t.staying)
	if n == nil {
		return
	}
	defer release()
	defer n.Start()
	// Another node of the same zone can take all of its groups.
	copies := int(t.world.Layout().Copies) // That of l is out of date if there was no quorum.
	if !t.mayReplace(n, copies) && (len(t.world.Nodes()) == mostNodes || !t.addNode(n.Options().Zone)) {
		return
	}
	setRepair := func(d time.Duration) bool {
		return t.repeat("cluster set repair-after", func(ctx context.Context) error {
			return t.admin().SetRepairAfter(ctx, d)
		})
	}
	had := t.mailGroupsOf(n)
	if setRepair(shortRepair) && t.world.Await(t.ctx, commandBound, "the repair of the groups of "+n.Name,
		func() bool { return t.mailGroupsOf(n) == 0 }) && had > 0 {
		t.world.Count(silentReplaced)
	}
	if t.chance(50) {
		setRepair(0)
	}
}

// mailGroupsOf returns how many mail groups the layout gives to a node, or -1 if no running node has a layout.
func (t *turn) mailGroupsOf(n *world.Node) (groups int) {
	l := t.world.Layout()
	if l.Version == 0 {
		return -1
	}
	for _, p := range l.Groups[1:] {
		if p.Has(n.Name) {
			groups++
		}
	}
	return groups
}

// loseNode cuts the power of one of the candidates at a moment at which the cluster can do without it. Until release is
// called, no fault takes another copy of the data. It returns nil if the cluster is too small.
func (t *turn) loseNode(candidates func() []*world.Node) (n *world.Node, release func()) {
	release, ok := t.world.ExcludeThen(t.stop, func() {
		w := t.world
		if len(t.staying()) >= 3 && w.AwaitHealthy(t.ctx) && world.Poll(t.ctx, 5*time.Second, w.MayLoseAny) {
			defer t.holdPower()()
			n = pick(t, candidates())
			t.world.Logf("%s fails for a long time", n)
			n.CutPower()
		}
	}, world.DataLoss|world.Steady)
	if ok && n == nil {
		release()
	}
	return n, release
}

// mayReplace reports whether the other nodes are enough to take over the copies of n.
func (t *turn) mayReplace(n *world.Node, copies int) bool {
	if len(t.world.Zones) == 0 {
		return len(t.staying()) > copies
	}
	var left []int
	for _, zone := range t.world.Zones {
		nodes := t.inZone(zone)
		if zone == n.Options().Zone {
			nodes--
		}
		left = append(left, nodes)
	}
	return zonesCanHold(left, copies)
}

// zonesCanHold reports whether the cluster moves all copies into zones with these numbers of nodes. No zone may get a
// majority. Two zones are never enough, not even for four copies, because the loss of either would stop the group.
func zonesCanHold(nodes []int, copies int) bool {
	room, zones := 0, 0
	for _, n := range nodes {
		room += min(n, copies/2)
		if n > 0 {
			zones++
		}
	}
	return room >= copies && zones >= 3
}
