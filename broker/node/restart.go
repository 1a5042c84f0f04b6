package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
)

// The methods in this file tell whether this node has all its data, and so whether it or another node may be stopped.

var errLeaving = errors.New("the node is stopping or restarting")

// Whole returns nil if the other nodes can rely on this node, and otherwise an error with the reason. A node is
// reliable if it is ready, has its votes, can reach all other nodes, and has every entry and body that was
// committed before the call.
func (n *Node) Whole(ctx context.Context) error {
	switch {
	case n.leaving.Load() || n.Stopping():
		return errLeaving
	case !n.Ready():
		return errors.New("the node is not ready")
	case n.Lacks() != LacksNothing:
		return errors.New("the node is still fetching message bodies")
	}
	for _, m := range n.MemberStatuses() {
		switch {
		case !m.Reachable:
			return fmt.Errorf("the node cannot reach node %s", m.Node)
		case m.Stalled:
			return fmt.Errorf("the disk of node %s is stalled", m.Node)
		case m.Full:
			return fmt.Errorf("the disk of node %s is nearly full", m.Node)
		}
	}
	for id := range uint16(n.o.Groups + 1) {
		if err := n.checkGroupComplete(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// checkGroupComplete returns an error if this node should hold a group, but is still copying it, lacks its vote, or
// cannot catch up.
func (n *Node) checkGroupComplete(ctx context.Context, group uint16) error {
	g, unpin := n.pinGroup(group)
	defer unpin()
	switch {
	case !n.Placement(group).Has(n.o.Node):
	case g == nil || group != controlGroup && n.mail[group-1].lacksBodies():
		return fmt.Errorf("the node is still copying group %d", group)
	case !g.HasVote() && n.votesIn(group):
		return fmt.Errorf("the node is not a voter in group %d", group)
	case g.CatchUp(ctx) != nil:
		return fmt.Errorf("the node is lagging in group %d", group)
	}
	return nil
}

// lacksAnyGroup reports whether this node lacks the rows or bodies of a group that the layout wants it to hold.
func (n *Node) lacksAnyGroup() bool {
	return slices.ContainsFunc(n.mail, func(g *MailGroup) bool {
		return n.Placement(g.id).Has(n.o.Node) && (!g.Held() || g.lacksBodies())
	})
}

// Leave returns nil if this node can stop safely, because all other nodes have complete copies and are not about to
// stop. The node marks itself as leaving before it asks the others, so two nodes can never both succeed.
func (n *Node) Leave(ctx context.Context) error {
	wasLeaving := n.leaving.Swap(true)
	if wasLeaving {
		return errLeaving
	}
	for _, m := range n.Members() {
		if m.Node == n.o.Node {
			continue
		}
		if err := n.rpc.Call(ctx, m.Node, &peerrpc.Complete{}); err != nil {
			n.leaving.Store(false)
			return fmt.Errorf("node %s did not confirm that it has a complete copy and will keep running", m.Node)
		}
	}
	return nil
}

// handleComplete confirms that this node has all its data and votes, and will keep running.
func (n *Node) handleComplete(string, *peerrpc.Complete) error {
	if n.joined.Load() == nil || n.lacksAnyGroup() || n.leaving.Load() || n.Stopping() || n.wiped.Load() ||
		n.lacksVote() {
		return peerrpc.ErrRefused
	}
	return nil
}

// HoldsUpDrain reports whether this node should count as unavailable, so that an orchestrator stops no other node.
//
// An orchestrator also sends no new clients to such a node. So if all running nodes are incomplete, the one with the
// first name does not count. The others still hold the drain up.
func (n *Node) HoldsUpDrain(ctx context.Context) bool {
	if !n.isIncomplete() {
		return false
	}
	return slices.ContainsFunc(n.MemberStatuses(), func(m MemberStatus) bool {
		if m.Node == n.o.Node || !m.Reachable || m.Stalled || m.Lacks == LacksState {
			return false
		}
		return m.Node < n.o.Node || n.isPeerComplete(ctx, m)
	})
}

// isIncomplete reports whether this node lacks a vote, or bodies that another node may have. A group that is still
// moving here does not count, because its voters have all copies.
func (n *Node) isIncomplete() bool {
	for g := range n.heldReplicas() {
		if !g.isMovingHere() && !g.bodies.HasObtainableBodies() {
			return true
		}
	}
	return n.lacksVote()
}

// isPeerComplete reports whether another node has its votes and all bodies that can be obtained. If the node reports
// missing bodies, it is asked, because those may be lost for good.
func (n *Node) isPeerComplete(ctx context.Context, m MemberStatus) bool {
	if m.NoVote || m.Lacks == LacksNothing {
		return !m.NoVote
	}
	var call peerrpc.ReplicaStatus
	if n.rpc.Call(ctx, m.Node, &call) != nil {
		return false
	}
	return !slices.ContainsFunc(call.Reply.Groups, func(g peerrpc.GroupStatus) bool { return g.Votes && !g.Complete })
}
