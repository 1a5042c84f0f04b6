package node

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
)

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
