package disks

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

// Stalls is what this node knows of disks that hang.
type Stalls struct {
	node Node
	o    Options

	steppedAside chan struct{}                        // has room for one signal
	since        atomic.Pointer[map[string]time.Time] // has the other nodes that are stalled
}

// SteppedAside returns a channel that becomes ready after the node has begun to stand aside.
func (s *Stalls) SteppedAside() <-chan struct{} { return s.steppedAside }

// run makes this node stand aside while its disk hangs, until ctx ends. It must not use that disk. The log may be there
// too, so it is written last.
func (s *Stalls) run(ctx context.Context) {
	for background.NextBeat(ctx, reportInterval) == nil {
		reports := s.node.Reports()
		s.noteReports(reports)
		aside := s.node.WriteHangs() && s.isDispensable(reports)
		if aside == s.node.StandsAside() {
			continue
		}
		s.node.SetAside(aside)
		if aside {
			background.Signal(s.steppedAside)
			s.o.Log.Warn("a write to the disk hangs; clients are sent to the other nodes")
		} else {
			s.o.Log.Info("clients are admitted again")
		}
	}
}

// isDispensable reports whether some group has a majority of other voters whose disks are not known to hang. If not,
// clients have nowhere else to go, and a late reply is better than none.
func (s *Stalls) isDispensable(reports map[string]Report) bool {
	for id := range uint16(s.o.Groups + 1) {
		voters, able := s.node.Placement(id).Voters, 0
		for _, voter := range voters {
			if voter != s.o.Self && !reports[voter].Stalled {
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
func (s *Stalls) noteReports(reports map[string]Report) {
	since := map[string]time.Time{}
	for node, r := range reports {
		if r.Stalled {
			since[node] = cmp.Or(s.HangsSince(node), time.Now())
		}
	}
	s.since.Store(&since)
}

// HangsSince returns since when the disk of another node hangs, or the zero time if it does not.
func (s *Stalls) HangsSince(node string) time.Time {
	if since := s.since.Load(); since != nil {
		return (*since)[node]
	}
	return time.Time{}
}
