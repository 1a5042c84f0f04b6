package node

import (
	"cmp"
	"context"
	"errors"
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

// preferredLeader returns the preferred leader of a group, given the names of the voters in ascending order.
func preferredLeader(group uint16, voters []string) string { return voters[int(group)%len(voters)] }

// deputy is the state of a group that this node leads in place of its preferred leader.
type deputy struct {
	since  time.Time // since when the preferred leader has been well
	commit uint64    // the group's commit index at the last look
}

// leadWherePreferred gives leaderships back to preferred leaders, as long as the node runs.
func (n *Node) leadWherePreferred(ctx context.Context) {
	after := cmp.Or(n.o.Testing.LeadAfter, leadAfter)
	instead := map[uint16]deputy{}
	for background.NextBeat(ctx, reportLook) == nil {
		reports := n.reports()
		for g := range n.groups() {
			if n.noClients.Load() && g.MustLead() == nil {
				g.transferToHealthyVoter(ctx, reports)
			}
			preferred := n.Placement(g.id).Voters[0]
			if preferred == n.o.Node || g.MustLead() != nil || !n.well(preferred, reports) {
				delete(instead, g.id)
				continue
			}
			before, seen := instead[g.id]
			if !seen {
				before.since = time.Now()
			}
			instead[g.id] = deputy{before.since, g.log.Status().Commit}
			if seen && time.Since(before.since) >= after && g.giveTo(ctx, preferred, before.commit) {
				delete(instead, g.id)
			}
		}
	}
}

// SetAdmitsClients tells the node whether any client can connect to it. If none can, the node hands over the groups
// that it leads, and other nodes give it none back.
func (n *Node) SetAdmitsClients(admits bool) { n.noClients.Store(!admits) }

// transferToHealthyVoter hands leadership to the first voter that could lead. Without one, this node keeps it.
func (g *Group) transferToHealthyVoter(ctx context.Context, reports map[string]report) {
	n := g.node
	for _, voter := range n.Placement(g.id).Voters {
		if voter != n.o.Node && n.well(voter, reports) && g.giveTo(ctx, voter, 0) {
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
	for g := range n.groups() {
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

// well reports whether a node could lead. Its last report counts for some time, even if the node is restarted
// meanwhile.
func (n *Node) well(node string, reports map[string]report) bool {
	r, heard := reports[node]
	return heard && r.lacks == LacksNothing && !r.noVote && !r.noClients && !n.space.isFull(node) &&
		n.host.Reachable(node)
}

// giveTo hands leadership to a node if that node has applied the log up to index. It reports whether it has tried to.
func (g *Group) giveTo(ctx context.Context, node string, index uint64) bool {
	asking, cancel := context.WithTimeout(ctx, reportLook)
	defer cancel()
	if applied, err := g.log.AppliedBy(asking, node); err != nil || applied < index {
		return false
	}
	given := make(chan error, 1)
	go func() { given <- g.log.TransferLeadership(node) }()
	select {
	case err := <-given:
		if err != nil && !errors.Is(err, raftlog.ErrNotLeader) {
			g.node.log.Warn("leadership transfer to the preferred leader failed", "group", g.id, "to", node, "err", err)
		}
	case <-ctx.Done(): // closing the group ends the attempt
	}
	return true
}
