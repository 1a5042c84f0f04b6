package membership

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// The leader of the control group may hold no mail group, so all that it knows about them comes from other nodes.

// reportedView returns a view from the regular reports, without asking any node. It has no replicas, and a group counts
// as confirmed if it has a leader. That is enough to judge an operator's change, but not to plan.
func (l *Layouts) reportedView(of *storage.Layout) *layout.View {
	v := &layout.View{Nodes: map[string]layout.Seen{}, Groups: make([]layout.GroupSeen, len(of.Groups))}
	applied := make([]uint64, len(of.Groups))
	for _, node := range of.Nodes {
		s, heard := l.node.LastReport(node.Name)
		// A node that was itself cut off until it became the leader must not take the others for dead.
		if since := l.leadingSince.Load(); since != nil && !s.Answers {
			s.SilentFor = min(time.Since(heard), time.Since(*since))
		}
		v.Nodes[node.Name] = s
		for _, h := range l.holdings.Of(node.Name) {
			if int(h.Group) < len(v.Groups) && h.Applied >= applied[h.Group] {
				g := &v.Groups[h.Group]
				applied[h.Group] = h.Applied
				g.Voters = h.Voters
				g.Bytes = int64(h.LiveBytes)
			}
		}
	}
	for id := range v.Groups {
		v.Groups[id].Confirmed = v.Nodes[l.node.Leader(uint16(id))].Answers
	}
	return v
}

// confirmedView returns the view that the planner needs. It asks all nodes.
func (l *Layouts) confirmedView(ctx context.Context, of *storage.Layout) *layout.View {
	statuses := l.fetchStatuses(ctx, of)
	v := l.reportedView(of)
	newest := make([]peerrpc.GroupStatus, len(v.Groups))
	for id, g := range v.Groups {
		v.Groups[id] = layout.GroupSeen{Bytes: g.Bytes, Replicas: map[string]layout.Replica{}}
	}
	for name, status := range statuses {
		s := v.Nodes[name]
		s.Full = s.Full || status.NoRoom
		s.Wiped = status.Wiped
		v.Nodes[name] = s
		for _, g := range status.Groups {
			if int(g.Group) >= len(v.Groups) {
				continue
			}
			v.Groups[g.Group].Replicas[name] = g.Replica
			if len(g.Voters) > 0 && g.ConfigIndex >= newest[g.Group].ConfigIndex {
				newest[g.Group] = g
			}
		}
	}
	nodesOf := func(replicas []string) (nodes []string) {
		for _, replica := range replicas {
			node, number := raftlog.SplitReplica(replica)
			s := v.Nodes[node]
			s.Replica = max(s.Replica, number)
			v.Nodes[node] = s
			nodes = append(nodes, node)
		}
		return nodes
	}
	for id, c := range newest {
		g := &v.Groups[id]
		g.Confirmed = len(c.Voters) > 0
		g.Voters = nodesOf(c.Voters)
		g.Learners = nodesOf(c.Learners)
	}
	l.transfers.updateProgress(statuses)
	return v
}

// fetchStatuses asks the nodes of a layout that are up. The result has a zero value for a node whose call fails.
func (l *Layouts) fetchStatuses(ctx context.Context, of *storage.Layout) map[string]peerrpc.NodeStatus {
	var mu sync.Mutex
	var calls sync.WaitGroup
	all := map[string]peerrpc.NodeStatus{}
	for _, node := range of.Nodes {
		if seen, _ := l.node.LastReport(node.Name); !MayHoldGroups(&node) || !seen.Answers {
			continue
		}
		calls.Go(func() {
			var call peerrpc.ReplicaStatus
			if l.o.Peers.Call(ctx, node.Name, &call) != nil {
				call.Reply = peerrpc.NodeStatus{}
			}
			mu.Lock()
			defer mu.Unlock()
			all[node.Name] = call.Reply
		})
	}
	calls.Wait()
	return all
}

// Transfer is a node's progress in copying a snapshot, or after that the bodies.
type Transfer struct {
	Done, Total uint64        // bytes
	Left        time.Duration // at its rate so far; 0 if that is unknown
}

// transfers follows the progress of all nodes.
type transfers struct {
	mu     sync.Mutex
	byNode map[string]timedTransfer
}

type timedTransfer struct {
	Transfer
	since time.Time
	from  uint64 // the bytes that were done at that time
}

// updateProgress records how much each node has copied, and estimates the remaining time from its rate so far.
func (t *transfers) updateProgress(statuses map[string]peerrpc.NodeStatus) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.byNode
	t.byNode = map[string]timedTransfer{}
	for node, s := range statuses {
		if s.TotalBytes == 0 {
			continue
		}
		now, known := before[node]
		if !known || s.DoneBytes < now.Done { // the bodies are counted anew after the snapshot
			now = timedTransfer{since: time.Now(), from: s.DoneBytes}
		}
		now.Transfer = Transfer{Done: s.DoneBytes, Total: s.TotalBytes}
		if s.DoneBytes > now.from {
			perByte := float64(time.Since(now.since)) / float64(s.DoneBytes-now.from)
			now.Left = time.Duration(perByte * float64(s.TotalBytes-s.DoneBytes))
		}
		t.byNode[node] = now
	}
}

// progressOf returns the last known progress of a node, which is zero if it copies nothing.
func (t *transfers) progressOf(node string) Transfer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byNode[node].Transfer
}

// Overview is a layout with all that is known about the way to it.
type Overview struct {
	Layout   *storage.Layout
	View     *layout.View
	Progress layout.Progress
	Leaders  []string            // by group
	Nodes    map[string]Transfer // what each node is copying
	Groups   []Transfer          // the same, by the mail group that is being copied
}

// Show returns the layout, and what the cluster is doing to reach it. It asks all nodes.
func (l *Layouts) Show(ctx context.Context) Overview {
	now := l.roster.Layout()
	o := Overview{Layout: now, View: l.confirmedView(ctx, now), Nodes: map[string]Transfer{}}
	o.Progress = layout.Explain(now, o.View)
	for _, n := range now.Nodes {
		o.Nodes[n.Name] = l.transfers.progressOf(n.Name)
	}
	for id, g := range now.Groups {
		o.Leaders = append(o.Leaders, l.node.Leader(uint16(id)))
		o.Groups = append(o.Groups, Transfer{})
		targets := layout.Targets(g)
		copying := func(name string) bool { return !o.View.Groups[id].Replicas[name].Complete }
		if i := slices.IndexFunc(targets, copying); i >= 0 && id != controlGroup {
			o.Groups[id] = o.Nodes[targets[i]]
		}
	}
	return o
}
