package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// The leader of the control group may hold no mail group, so all that it knows about them comes from other nodes.

// Answers reports whether a node is connected and has sent a report recently.
func (l *Layouts) Answers(node string) bool {
	n := l.node
	_, heard := n.host.Report(node)
	return node == n.o.Node || n.host.Reachable(node) && time.Since(heard) < silentAfter
}

// glance returns a view from the regular reports, without asking any node. It has no replicas, and a group counts as
// confirmed if it has a leader. That is enough to judge an operator's change, but not to plan.
func (l *Layouts) glance(of *storage.Layout) *layout.View {
	n := l.node
	v := &layout.View{Nodes: map[string]layout.Seen{}, Groups: make([]layout.GroupSeen, len(of.Groups))}
	applied := make([]uint64, len(of.Groups))
	for _, node := range of.Nodes {
		key, _ := n.peers.Of(node.Name)
		said, heard := n.host.Report(node.Name)
		r, reported := parseReport(said)
		if node.Name == n.o.Node {
			r.disk = n.space.disk()
		}
		s := layout.Seen{
			Answers: l.Answers(node.Name), Outdated: reported && r.level < n.control.Level(), Key: key.Hash,
			Full: n.space.isFull(node.Name), Seeding: r.lacks == LacksState, DiskBytes: r.disk.total,
			FreeBytes: r.disk.free,
		}
		// A node that was itself cut off until it became the leader must not take the others for dead.
		if since := l.leadingSince.Load(); since != nil && !s.Answers {
			s.SilentFor = min(time.Since(heard), time.Since(*since))
		}
		v.Nodes[node.Name] = s
		for _, h := range n.Holdings(node.Name) {
			if int(h.Group) < len(v.Groups) && h.Applied >= applied[h.Group] {
				g := &v.Groups[h.Group]
				applied[h.Group], g.Voters, g.Bytes = h.Applied, h.Voters, int64(h.LiveBytes)
			}
		}
	}
	for id := range v.Groups {
		v.Groups[id].Confirmed = v.Nodes[n.leaderOf(id)].Answers
	}
	return v
}

func (n *Node) leaderOf(group int) string {
	if group == controlGroup {
		return n.control.Leader()
	}
	return n.mail[group-1].Leader()
}

// look returns the view that the planner needs. It asks all nodes.
func (l *Layouts) look(ctx context.Context, of *storage.Layout) *layout.View {
	if of.Version == 0 {
		return l.lookWithoutLayout(of)
	}
	standings := l.askStandings(ctx, of)
	v := l.glance(of)
	newest := make([]groupStanding, len(v.Groups))
	for id, g := range v.Groups {
		v.Groups[id] = layout.GroupSeen{Bytes: g.Bytes, Replicas: map[string]layout.Replica{}}
	}
	for name, said := range standings {
		s := v.Nodes[name]
		s.Full, s.Wiped = s.Full || said.noRoom, said.wiped
		v.Nodes[name] = s
		for _, g := range said.groups {
			if int(g.group) >= len(v.Groups) {
				continue
			}
			v.Groups[g.group].Replicas[name] = g.Replica
			if len(g.voters) > 0 && g.configIndex >= newest[g.group].configIndex {
				newest[g.group] = g
			}
		}
	}
	nodesOf := func(replicas []string) (nodes []string) {
		for _, replica := range replicas {
			node, number := raftlog.SplitReplica(replica)
			s := v.Nodes[node]
			s.Replica = max(s.Replica, number)
			v.Nodes[node], nodes = s, append(nodes, node)
		}
		return nodes
	}
	for id, c := range newest {
		g := &v.Groups[id]
		g.Confirmed, g.Voters, g.Learners = len(c.voters) > 0, nodesOf(c.voters), nodesOf(c.learners)
	}
	l.transfers.note(standings)
	return v
}

// lookWithoutLayout is look for a cluster that may have nodes of an older version, which cannot be asked.
func (l *Layouts) lookWithoutLayout(of *storage.Layout) *layout.View {
	v, replicas := l.glance(of), map[string]layout.Replica{}
	for _, m := range l.node.MemberStatuses() {
		replicas[m.Node] = layout.Replica{Complete: m.Reachable && m.Lacks == LacksNothing, Votes: !m.NoVote}
	}
	for id := range v.Groups {
		v.Groups[id].Replicas = replicas
	}
	return v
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

func (t *transfers) note(standings map[string]standing) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.byNode
	t.byNode = map[string]timedTransfer{}
	for node, s := range standings {
		if s.total == 0 {
			continue
		}
		now, known := before[node]
		if !known || s.done < now.Done { // the bodies are counted anew after the snapshot
			now = timedTransfer{since: time.Now(), from: s.done}
		}
		if now.Transfer = (Transfer{Done: s.done, Total: s.total}); s.done > now.from {
			perByte := float64(time.Since(now.since)) / float64(s.done-now.from)
			now.Left = time.Duration(perByte * float64(s.total-s.done))
		}
		t.byNode[node] = now
	}
}

func (t *transfers) of(node string) Transfer {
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
	now := l.node.roster.current.Load().Layout
	o := Overview{Layout: now, View: l.look(ctx, now), Nodes: map[string]Transfer{}}
	o.Progress = layout.Explain(now, o.View)
	for _, n := range now.Nodes {
		o.Nodes[n.Name] = l.transfers.of(n.Name)
	}
	for id, g := range now.Groups {
		o.Leaders, o.Groups = append(o.Leaders, l.node.leaderOf(id)), append(o.Groups, Transfer{})
		targets := layout.Targets(g)
		copying := func(name string) bool { return !o.View.Groups[id].Replicas[name].Complete }
		if i := slices.IndexFunc(targets, copying); i >= 0 && id != controlGroup {
			o.Groups[id] = o.Nodes[targets[i]]
		}
	}
	return o
}
