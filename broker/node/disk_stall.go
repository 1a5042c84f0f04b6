package node

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
)

// A node whose disk hangs loses its groups to other leaders, but cannot learn of them, because Raft must first store
// the new term. It still answers pings, so its clients would wait for their replies as long as the disk hangs. Such a
// node therefore steps aside: it leads no group, names no leader, and has its server disconnect the clients.

// stalledAfter is how long a write to the journal may be pending before the node counts as not at work.
const stalledAfter = 5 * time.Second

// stalls is what this node knows of disks that hang.
type stalls struct {
	steppedAside chan struct{}                        // has room for one signal
	since        atomic.Pointer[map[string]time.Time] // has the other nodes that are stalled
}

// Stalled reports whether a write to this node's journal is hanging.
func (n *Node) Stalled() bool { return n.joined.Load() != nil && n.host.WritePending() > stalledAfter }

// StandsAside reports whether clients must use other nodes, because this node's disk hangs.
func (n *Node) StandsAside() bool { return n.host.StandsAside() }

// SteppedAside returns a channel that becomes ready after [Node.StandsAside] has become true.
func (n *Node) SteppedAside() <-chan struct{} { return n.stalls.steppedAside }

// watchStalls makes this node stand aside while its disk hangs. It must not use that disk. The log may be there too,
// so it is written last.
func (n *Node) watchStalls(ctx context.Context) {
	for background.NextBeat(ctx, reportInterval) == nil {
		reports := n.recentReports()
		n.stalls.noteReports(reports)
		aside := n.Stalled() && n.host.Stalled() && n.isDispensable(reports)
		if aside == n.StandsAside() {
			continue
		}
		n.host.SetAside(aside)
		if aside {
			background.Signal(n.stalls.steppedAside)
			n.log.Warn("a write to the disk hangs; clients are sent to the other nodes")
		} else {
			n.log.Info("clients are admitted again")
		}
	}
}

// isDispensable reports whether some group has a majority of other voters whose disks are not known to hang. If not,
// clients have nowhere else to go, and a late reply is better than none.
func (n *Node) isDispensable(reports map[string]report) bool {
	for id := range uint16(n.o.Groups + 1) {
		voters, able := n.Placement(id).Voters, 0
		for _, voter := range voters {
			if voter != n.o.Node && !reports[voter].stalled {
				able++
			}
		}
		if 2*able > len(voters) {
			return true
		}
	}
	return false
}

// noteReports records which other nodes report a hanging disk, and since when they have.
func (s *stalls) noteReports(reports map[string]report) {
	since := map[string]time.Time{}
	for node, r := range reports {
		if r.stalled {
			since[node] = cmp.Or(s.stalledSince(node), time.Now())
		}
	}
	s.since.Store(&since)
}

// stalledSince returns since when the disk of another node hangs, or the zero time if it does not.
func (s *stalls) stalledSince(node string) time.Time {
	if since := s.since.Load(); since != nil {
		return (*since)[node]
	}
	return time.Time{}
}
