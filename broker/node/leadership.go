package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/raftlog"
)

// Every group has a preferred leader, which is the first to lead it in a new cluster. Groups are assigned to the nodes
// in turn, so that the nodes share the work. While a preferred leader is away, another node leads its groups. It gives
// them back when the preferred leader has been well for a while.

// leadAfter is how long a node must be well before it leads again. Otherwise a node that fails every few seconds would
// interrupt its groups each time.
const leadAfter = 30 * time.Second

// slowProbation is how many times as long a node waits after its disk was slow. A disk may be slow only under the load
// of a leader.
const slowProbation = 10

// preferredLeader returns the preferred leader of a group, given the names of the voters in ascending order.
func preferredLeader(group uint16, voters []string) string { return voters[int(group)%len(voters)] }

// rebalanceLeaders gives leaderships back to preferred leaders, as long as the node runs.
func (n *Node) rebalanceLeaders(ctx context.Context) {
	after := cmp.Or(n.o.Testing.LeadAfter, leadAfter)
	wellSince := map[uint16]time.Time{} // of the preferred leaders in whose place this node leads
	commits := map[uint16]uint64{}      // at the last look
	probationEnds := map[string]time.Time{}
	for background.NextBeat(ctx, reportInterval) == nil {
		reports := n.recentReports()
		for node, r := range reports {
			if r.slowDisk {
				probationEnds[node] = time.Now().Add(slowProbation * after)
			}
		}
		n.handOverIfUnfit(ctx, reports, commits)
		for g := range n.heldGroups() {
			preferred := n.Placement(g.id).Voters[0]
			switch since, seen := wellSince[g.id]; {
			case preferred == n.o.Node || g.MustLead() != nil || !n.canLead(preferred, reports):
				delete(wellSince, g.id)
			case !seen:
				wellSince[g.id] = time.Now()
			case time.Since(since) < after || time.Now().Before(probationEnds[preferred]):
			case g.transferIfCaughtUp(ctx, preferred, commits[g.id]):
				delete(wellSince, g.id)
			}
			commits[g.id] = g.log.Status().Commit
		}
	}
}

// SetAdmitsClients tells the node whether any client can connect to it. If none can, the node hands over the groups
// that it leads, and other nodes give it none back.
func (n *Node) SetAdmitsClients(admits bool) { n.noClients.Store(!admits) }

// handOverIfUnfit hands over the groups of a node that admits no clients or has a slow disk. Each transfer waits for
// that disk, so they run concurrently.
func (n *Node) handOverIfUnfit(ctx context.Context, reports map[string]report, commits map[uint16]uint64) {
	switch {
	case n.noClients.Load():
	case n.disks.Speed.IsSlow():
		reports = maps.Clone(reports)
		maps.DeleteFunc(reports, func(_ string, r report) bool {
			return !r.aboutDisk().IsFarFasterThan(n.disks.Speed.WriteTime())
		})
	default:
		return
	}
	var all sync.WaitGroup
	for g := range n.heldGroups() {
		if g.MustLead() == nil {
			all.Go(func() { g.transferToHealthyVoter(ctx, reports, commits[g.id]) })
		}
	}
	all.Wait()
}

// transferToHealthyVoter hands leadership to the first voter that could lead, and has applied the log up to index.
// Without one, this node keeps it.
func (g *Group) transferToHealthyVoter(ctx context.Context, reports map[string]report, index uint64) {
	n := g.node
	for _, voter := range n.Placement(g.id).Voters {
		if voter != n.o.Node && n.canLead(voter, reports) && g.transferIfCaughtUp(ctx, voter, index) {
			return
		}
	}
}

// HandOver transfers the leadership of all groups that this node leads to other nodes, concurrently. It gives up after
// two Raft timeouts if no node can take over.
func (n *Node) HandOver(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*n.o.RaftTimeout)
	defer cancel()
	done := make(chan struct{})
	var all sync.WaitGroup
	for g := range n.heldGroups() {
		if !g.log.State().Leading {
			continue
		}
		all.Go(func() {
			if err := g.log.TransferLeadership(""); err != nil && !errors.Is(err, raftlog.ErrNotLeader) {
				n.log.Warn("leadership transfer failed", "group", g.id, "err", err)
			}
		})
	}
	go func() {
		all.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done(): // closing the groups ends the attempts
	}
}

// canLead reports whether another node is fit to lead: it is reachable, complete, willing, and has a working disk with
// free space. Its last report counts for some time, even if the node is restarted meanwhile.
func (n *Node) canLead(node string, reports map[string]report) bool {
	r, heard := reports[node]
	return heard && r.lacks == LacksNothing && !r.noVote && !r.declinesToLead && !r.stalled &&
		!n.disks.Space.IsFull(node) && n.host.Reachable(node)
}

// transferIfCaughtUp hands leadership to a node if that node has applied the log up to index. It reports whether it has
// tried to.
func (g *Group) transferIfCaughtUp(ctx context.Context, node string, index uint64) bool {
	asking, cancel := context.WithTimeout(ctx, reportInterval)
	defer cancel()
	if applied, err := g.log.AppliedBy(asking, node); err != nil || applied < index {
		return false
	}
	given := make(chan error, 1)
	go func() { given <- g.log.TransferLeadership(node) }()
	select {
	case err := <-given:
		if err != nil && !errors.Is(err, raftlog.ErrNotLeader) {
			g.node.log.Warn("leadership transfer failed", "group", g.id, "to", node, "err", err)
		}
	case <-ctx.Done(): // closing the group ends the attempt
	}
	return true
}
