package workload

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	nodeRemoved      = world.Declare(world.NodesPrefix + "node removed")
	removalRefused   = world.DeclareRare(world.NodesPrefix + "removal of a needed node refused")
	removalCancelled = world.DeclareRare(world.NodesPrefix + "removal cancelled")
	cancelTooLate    = world.DeclareRare(world.NodesPrefix + "removal cancelled too late")
	nodeForced       = world.DeclareRare(world.NodesPrefix + "dead node forced out")
	wipedForced      = world.DeclareRare(world.NodesPrefix + "node forced out after it had destroyed its keys")
	removedTold      = world.Declare(world.NodesPrefix + "removed node started again and was told")
	forcedTold       = world.DeclareRare(world.NodesPrefix + "dead node came back and was told")
)

// anyRemovable returns a node that stays, or nil. A fault repairs a damaged node, which must therefore keep its keys.
func (t *turn) anyRemovable() *world.Node {
	if n := pick(t, t.staying()); !n.Damaged() {
		return n
	}
	return nil
}

// awaited reports whether a leaving node may need n as its successor. The cluster lets n go if it holds nothing yet,
// because its address or its disk may be unusable, and the other removal then waits for a new node.
func (t *turn) awaited(n *world.Node, copies int) bool {
	return len(t.staying()) < len(t.world.Nodes()) && !t.mayReplace(n, max(copies, 3))
}

// shrink removes a node. If the cluster needs all of its nodes, it must refuse.
func (t *turn) shrink() {
	l, ok := t.listNodes()
	n := t.anyRemovable()
	switch staying := len(t.staying()); {
	case !ok || n == nil:
	case staying == 3 && t.world.MayLoseAny() && (!t.awaited(n, l.Copies) || n.Votes()):
		if t.dismiss(n) {
			t.world.Failf("the cluster has agreed to remove %s, although two nodes would remain", n)
		}
		t.world.Count(removalRefused)
	case staying > max(l.Copies, 3) && !t.awaited(n, l.Copies) && t.dismiss(n):
		t.finishRemoval(n)
	}
}

// replaceNode adds a node and removes another one of its zone, without waiting in between.
func (t *turn) replaceNode() {
	n := t.anyRemovable()
	if n != nil && len(t.world.Nodes()) < mostNodes && t.addNode(n.Options().Zone) && !n.Damaged() && t.dismiss(n) {
		t.finishRemoval(n)
	}
}

// removeAndCancel begins to remove a node, and takes that back at some step.
func (t *turn) removeAndCancel() {
	l, ok := t.listNodes()
	n := t.anyRemovable()
	if !ok || n == nil {
		return
	}
	if len(t.staying()) <= max(l.Copies, 3) && (len(t.world.Nodes()) == mostNodes || !t.addNode(n.Options().Zone)) {
		return
	}
	if n.Damaged() || t.awaited(n, l.Copies) || !t.dismiss(n) {
		return
	}
	world.Sleep(t.ctx, t.between(0, time.Second<<t.rng.IntN(5)))
	refusal, ok := t.change("node cancel "+n.Name, func(ctx context.Context) error {
		return t.admin().CancelRemoval(ctx, n.Name)
	})
	if ok && refusal == nil {
		n.Dismiss(false)
		t.world.Count(removalCancelled)
	} else if ok {
		t.world.Count(cancelTooLate)
		t.finishRemoval(n)
	}
}

// dismiss is "sealmq node rm --no-wait". It reports whether the node is leaving.
func (t *turn) dismiss(n *world.Node) bool {
	n.Dismiss(true)
	refusal, ok := t.change("node rm "+n.Name, func(ctx context.Context) error {
		return t.admin().RemoveNode(ctx, n.Name)
	})
	if refusal == nil || !ok {
		return ok
	}
	l, ok := t.listNodes()
	if ok && slices.Contains([]string{admin.NodeAdded, admin.NodeJoining, admin.NodeMember}, l.Node(n.Name).State) {
		n.Dismiss(false)
	}
	return ok && n.Dismissed()
}

// finishRemoval waits in the background until a leaving node is removed, and then disposes of its machine.
func (t *turn) finishRemoval(n *world.Node) {
	t = t.fork()
	t.fleet.removals.Go(func() {
		forced := false
		if !t.world.Await(t.ctx, 2*commandBound, "the removal of "+n.Name, func() bool {
			state := n.Listed().State
			if state == storage.NodeWiping && n.Refusal() != nil { // It has ended before it could report.
				forced = t.once(func(ctx context.Context) error { return t.admin().ForceOutNode(ctx, n.Name) }) == nil
			}
			return state == storage.NodeRemoved || n.Gone()
		}) || n.Gone() { // forceOut has taken over.
			return
		}
		if !t.must("retiring "+n.Name, n.Retire()) {
			return
		}
		if t.world.Count(nodeRemoved); forced {
			t.world.Count(wipedForced)
		}
		// A node that had not connected may know nothing, and keeps its keys because it has no data.
		if world.Poll(t.ctx, 5*time.Second, func() bool { return n.Refusal() != nil }) && n.Listed().Destroyed {
			if _, err := broker.ReadRings(n.Options()); err == nil && n.HasServed() {
				t.world.Failf("%s is removed, but still has its data keys", n)
			}
		}
		if n.Refusal() != nil {
			if n.Revive(); t.isTold(n, time.Minute) {
				t.world.Count(removedTold)
			}
		}
		t.scrap(n)
	})
}

// isTold reports whether a node exits as a removed one within limit.
func (t *turn) isTold(n *world.Node, limit time.Duration) bool {
	return world.Poll(t.ctx, limit, func() bool { return errors.Is(n.Refusal(), node.ErrRemoved) })
}

// scrap destroys the machine of a removed node, and tells the cluster.
func (t *turn) scrap(n *world.Node) {
	if !t.must("scrapping "+n.Name, n.Scrap()) {
		return
	}
	refusal, ok := t.change("node rm --destroyed "+n.Name, func(ctx context.Context) error {
		return t.admin().NodeDestroyed(ctx, n.Name)
	})
	if ok && t.must("node rm --destroyed", refusal) {
		t.fleet.mu.Lock()
		defer t.fleet.mu.Unlock()
		t.fleet.freeNames = append(t.fleet.freeNames, n.Name)
	}
}

// forceOut lets a machine die, which may be a leaving one, and replaces it before or after "sealmq node rm --force".
// The machine then comes back with all that it had.
func (t *turn) forceOut() {
	defer t.holdNodes()()
	n, release := t.loseNode(t.world.Nodes)
	if n == nil {
		return
	}
	defer release()
	// The cluster was healthy a moment ago. Without a quorum, "node ls" could show an earlier number of copies.
	needed := !n.Dismissed() && !t.mayReplace(n, max(int(t.world.Layout().Copies), 3))
	caSteps, knows := t.fleet.caSteps.Load(), t.staying()
	n.Dismiss(true)
	n.GiveUp()
	early := t.chance(50)
	if needed && early && !t.addNode(n.Options().Zone) {
		return
	}
	t.world.Logf("operator: node rm --force %s", n)
	// The cluster refuses until it has noticed the silence.
	if !t.repeat("node rm --force", func(ctx context.Context) error { return t.admin().ForceOutNode(ctx, n.Name) }) {
		return
	}
	if world.Sleep(t.ctx, t.between(0, 5*time.Second)); needed && !early && !t.addNode(n.Options().Zone) {
		return
	}
	if !t.world.Await(t.ctx, commandBound, "the removal of "+n.Name, func() bool {
		return n.Listed().State == storage.NodeRemoved && t.world.MayLoseAny()
	}) || !t.must("retiring "+n.Name, n.Retire()) {
		return
	}
	t.world.Count(nodeForced)
	n.Start()
	// Nobody can tell it if its certificates are no longer trusted, or if all nodes that it knew have left.
	if reachable := slices.ContainsFunc(knows, func(other *world.Node) bool {
		return other != n && !other.Gone()
	}); reachable && t.isTold(n, commandBound/2) {
		t.world.Count(forcedTold)
	} else if reachable && caSteps == t.fleet.caSteps.Load() && t.ctx.Err() == nil {
		t.world.Failf("%s was forced out and has started again, but is not told so", n)
	}
	t.scrap(n)
}
