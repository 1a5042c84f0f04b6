package node

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
)

// QuorumReads finds out in which mail groups this node has the current mailboxes, without their messages.
//
// [Group.CatchUp] waits for every committed entry, and a follower learns of a commit only with the next entry, or up to
// 100 ms later. Mailboxes change rarely, so a follower nearly always has their last change already. A quorum read
// confirms that for all groups with one request to each node, and concurrent callers share it.
type QuorumReads struct {
	node   *Node
	rounds background.Rounds[[]uint16]
}

// QuorumReads returns the node's quorum reads.
func (n *Node) QuorumReads() *QuorumReads { return &n.quorumReads }

// ListCurrent returns mail groups whose replicas on this node have every change of a mailbox that was complete before
// the call. The other groups need [Group.CatchUp].
func (q *QuorumReads) ListCurrent(ctx context.Context) []uint16 {
	current, _ := q.rounds.Join(ctx, q.runRound)
	return current
}

// runRound asks the voters of this node's groups, until the leader of each group is confirmed.
func (q *QuorumReads) runRound() (current []uint16) {
	n := q.node
	ctx, cancel := context.WithTimeout(context.Background(), n.o.RaftTimeout/2)
	defer cancel()
	own := q.listWitnesses()
	peers := q.listPeers(own)
	replies := make(chan []peerrpc.Witness, len(peers))
	for _, peer := range peers {
		go func() {
			var call peerrpc.QuorumRead
			if n.rpc.Remote.Call(ctx, peer, &call) != nil {
				call.Reply = nil
			}
			replies <- call.Reply
		}()
	}
	heard := witnesses(slices.Clone(own))
	for left := len(peers); left > 0 && !heard.confirmsAll(own); left-- {
		heard = append(heard, <-replies...)
	}
	for g := range n.heldReplicas() {
		if index, ok := heard.findConfirmedIndex(g.id); ok && g.rules.Applied().Index >= index {
			current = append(current, g.id)
		}
	}
	return current
}

// listPeers returns the other nodes that are connected, and vote in one of the witnesses' groups.
func (q *QuorumReads) listPeers(own []peerrpc.Witness) (peers []string) {
	n := q.node
	for _, w := range own {
		for _, voter := range n.Placement(w.Group).Voters {
			if voter != n.o.Node && !slices.Contains(peers, voter) && n.host.Reachable(voter) {
				peers = append(peers, voter)
			}
		}
	}
	return peers
}

// listWitnesses describes this node's replicas. A leader's index is read after its leadership, so that the index covers
// the entries of earlier leaders.
func (q *QuorumReads) listWitnesses() (all []peerrpc.Witness) {
	for g := range q.node.heldReplicas() {
		w := peerrpc.Witness{Group: g.id, Witness: g.log.Witness()}
		w.MailboxesIndex = g.machine.MailboxesIndex()
		all = append(all, w)
	}
	return all
}

// handleRead answers the quorum read of another node.
func (q *QuorumReads) handleRead(_ string, call *peerrpc.QuorumRead) error {
	if q.node.joined.Load() == nil {
		return peerrpc.ErrRefused
	}
	call.Reply = q.listWitnesses()
	return nil
}

// witnesses are the replies that one quorum read has got so far.
type witnesses []peerrpc.Witness

// confirmsAll reports whether each of the given witnesses' groups has a confirmed leader.
func (all witnesses) confirmsAll(wanted []peerrpc.Witness) bool {
	for _, w := range wanted {
		if _, ok := all.findConfirmedIndex(w.Group); !ok {
			return false
		}
	}
	return true
}

// findConfirmedIndex returns the index of a group's leader, if a majority of its voters is in its term. Only that
// leader and earlier ones can have reported a change as complete before the read began, and it has applied all of them.
func (all witnesses) findConfirmedIndex(group uint16) (mailboxesIndex uint64, ok bool) {
	for _, leader := range all {
		if leader.Group == group && 2*all.countFollowers(&leader) > len(leader.Voters) {
			return leader.MailboxesIndex, true
		}
	}
	return 0, false
}

// countFollowers counts the voters of a leader that are in its term, including the leader.
func (all witnesses) countFollowers(leader *peerrpc.Witness) (count int) {
	for _, voter := range leader.Voters {
		follows := func(w peerrpc.Witness) bool {
			return w.Group == leader.Group && w.Replica == voter && w.Term == leader.Term
		}
		if slices.ContainsFunc(all, follows) {
			count++
		}
	}
	return count
}
