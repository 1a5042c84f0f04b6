package admin

import (
	"context"
	"encoding/hex"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// Status is the state of a cluster.
type Status struct {
	Cluster string // the cluster ID in hexadecimal
	Health  string // [HealthOK] or one of the other Health constants
	CanLose int    // how many more node failures every group can tolerate
	Nodes   []NodeStatus
	Groups  []GroupStatus
	Backups *Backups // nil if no node reported the backup status
	// ClockAhead is how far the local clock is ahead of the cluster's time.
	ClockAhead time.Duration
	// TimeHeld is the size of an unconfirmed forward jump of the cluster's time. The jump does not cause messages to
	// expire or become due. TimeAhead is how far the cluster's time is ahead of the nodes' clocks, or 0 if that is 5
	// minutes or less. [Client.ConfirmClock] clears both.
	TimeHeld, TimeAhead time.Duration
	// Disagreeing names nodes that run as separate clusters with the same ID. The other fields are then unreliable.
	Disagreeing []string
	// OnlySlowDisks is true if the health is degraded for no other reason than [NodeStatus.SlowDisk].
	OnlySlowDisks bool
}

// NodeStatus is the state of a node.
type NodeStatus struct {
	Node, Address string
	State         string // ok, starting, unreachable, quarantined, locked, full, seeding or stalled
	Version       string // version of the node's software
	Level         int    // the highest feature level that the node supports; 0 if unknown
	Zone          string // empty if it has none, or if that is unknown
	// CertificateEnds is when a certificate of the node expires. It is zero if no certificate is due for renewal.
	CertificateEnds time.Time
	// SlowDisk is true if the node's disk is far slower than those of the others. It still votes, but avoids leading.
	SlowDisk bool

	Info *wire.NodeInfo // the node's own details; nil if it did not respond
	Err  error          // why the node did not respond
}

// GroupStatus is the state of a Raft group.
type GroupStatus struct {
	Group        uint16
	Leader       string // empty if no node reports a leader
	Term, Commit uint64
	Applied      map[string]uint64 // the last applied log index, by node name
	Level        int               // the group's current feature level
	Voters       []string          // the nodes that count towards its quorum, in ascending order
	CanLose      int               // how many more of them can fail
	LostVoters   int               // how many it has lost and not got back; see [Client.AcceptVoters]
}

// Status queries every node for its own state and its view of the other nodes, and merges the replies. It fails only if
// no node responds.
func (c *Client) Status(ctx context.Context) (*Status, error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	nodes, err := c.t.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	replies := make([]*wire.ClusterStatusReply, len(nodes))
	failures := make([]error, len(nodes))
	backups := make([]*Backups, len(nodes))
	infos := make([]*wire.NodeInfo, len(nodes))
	var asked sync.WaitGroup
	for i, n := range nodes {
		asked.Go(func() {
			ctx, cancel := n.LimitAfterLookup(ctx, statusTimeout)
			defer cancel()
			conn, err := n.Connect(ctx)
			var reply wire.ClusterStatusReply
			if err == nil {
				err = conn.RoundTrip(ctx, &wire.ClusterStatus{}, &reply)
			}
			failures[i] = err
			if err == nil {
				replies[i], backups[i], infos[i] = &reply, askBackups(ctx, conn), fetchNodeInfo(ctx, conn)
			}
		})
	}
	outside := c.askOutsiders(ctx)
	asked.Wait()
	var newest *Backups
	for i, b := range backups {
		if b != nil && (newest == nil || leadsControlGroup(replies[i])) {
			newest = b
		}
	}
	answers := slices.DeleteFunc(replies, func(r *wire.ClusterStatusReply) bool { return r == nil })
	if len(answers) == 0 {
		for _, err := range failures {
			if !errs.Is(err, errs.CodeUnreachable) {
				return nil, c.t.LacksOn(">", wire.ActionStat, err)
			}
		}
		return nil, failures[0]
	}
	s := mergeStatus(answers)
	s.Backups, s.ClockAhead = newest, -c.t.Skew()
	for i, n := range nodes {
		if at := slices.IndexFunc(s.Nodes, func(m NodeStatus) bool { return m.Node == n.ID }); at >= 0 {
			s.Nodes[at].Info, s.Nodes[at].Err = infos[i], failures[i]
			if infos[i] != nil {
				s.Nodes[at].Zone = infos[i].Zone
			}
		}
	}
	s.judgeStorage(answers)
	s.findSplit(slices.Concat(answers, outside))
	if s.Health == HealthOK && slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool { return n.SlowDisk }) {
		s.Health = HealthDegraded
		s.OnlySlowDisks = true
	}
	return s, nil
}

// fetchNodeInfo asks a node about itself. It returns nil if the node does not say.
func fetchNodeInfo(ctx context.Context, c *transport.Conn) *wire.NodeInfo {
	var reply wire.NodeInfo
	if c.RoundTrip(ctx, &wire.NodeShow{}, &reply) != nil {
		return nil
	}
	return &reply
}

// askBackups asks a node how backups stand. It returns nil if the node does not say.
func askBackups(ctx context.Context, c *transport.Conn) *Backups {
	var reply wire.BackupStatusReply
	if c.RoundTrip(ctx, &wire.BackupStatus{}, &reply) != nil {
		return nil
	}
	return backupsOf(&reply)
}

// mergeStatus merges the answers of nodes. What a node says of itself counts before what others say of it. For the
// cluster as a whole, the answer that reports the best health counts, and among equals the one from the leader of the
// control group.
func mergeStatus(answers []*wire.ClusterStatusReply) *Status {
	slices.SortFunc(answers, func(a, b *wire.ClusterStatusReply) int { return strings.Compare(a.Node, b.Node) })
	best := answers[0]
	for _, a := range answers {
		if a.Health < best.Health || leadsControlGroup(a) && !leadsControlGroup(best) && a.Health <= best.Health {
			best = a
		}
	}
	s := &Status{Cluster: hex.EncodeToString(best.Cluster[:]), Health: best.Health.String(), CanLose: int(best.CanLose)}
	var lost []string // nodes that the best answer counts on, and that do not answer or do not serve yet
	for _, n := range best.Nodes {
		state := NodeStatus{
			Node: n.Node, Address: n.Address, State: n.State.String(), Version: n.Version, Level: int(n.Level()),
			Zone: n.Zone(),
		}
		for _, a := range answers { // a node may not have heard from all others
			for _, other := range a.Nodes {
				if other.Node == n.Node {
					state.Level = max(state.Level, int(other.Level()))
					state.SlowDisk = state.SlowDisk || other.SlowDisk()
				}
			}
		}
		i := slices.IndexFunc(answers, func(a *wire.ClusterStatusReply) bool { return a.Node == n.Node })
		if i < 0 && n.State == wire.NodeOK {
			// The node did not answer this client, even if others can reach it.
			state.State = wire.NodeUnreachable.String()
		}
		if i >= 0 {
			for _, self := range answers[i].Nodes {
				if self.Node == n.Node {
					state.State, state.Version = self.State.String(), self.Version
					state.CertificateEnds = transport.TimeOf(self.CertificateEnds())
				}
			}
		}
		if n.State == wire.NodeOK && isIdleState(state.State) {
			lost = append(lost, n.Node)
		}
		s.Nodes = append(s.Nodes, state)
	}
	slices.SortFunc(s.Nodes, func(a, b NodeStatus) int { return strings.Compare(a.Node, b.Node) })
	s.mergeGroups(answers)
	s.setVoters(best)
	for _, node := range lost {
		s.markLost(node)
	}
	if s.Health == wire.HealthOK.String() && slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool {
		return n.State != wire.NodeOK.String()
	}) {
		s.Health = wire.HealthDegraded.String()
	}
	return s
}

func leadsControlGroup(a *wire.ClusterStatusReply) bool { return controlGroupOf(a).Leader == a.Node }

// mergeGroups sets the status of each group to the newest that any node reports.
func (s *Status) mergeGroups(answers []*wire.ClusterStatusReply) {
	byGroup := map[uint16]*GroupStatus{}
	for _, a := range answers {
		for i := range a.Groups {
			g := &a.Groups[i]
			into := byGroup[g.Group]
			if into == nil {
				into = &GroupStatus{Group: g.Group, Applied: map[string]uint64{}}
				byGroup[g.Group] = into
			}
			if g.Leader != "" && g.Term >= into.Term {
				into.Leader = g.Leader
			}
			if held, ahead := g.Time(); g.Leader == a.Node { // others may be behind, or have a clock of their own
				s.TimeHeld = max(s.TimeHeld, time.Duration(held)*time.Millisecond)
				s.TimeAhead = max(s.TimeAhead, time.Duration(ahead)*time.Millisecond)
			}
			into.Term, into.Commit = max(into.Term, g.Term), max(into.Commit, g.Commit)
			into.Level = max(into.Level, int(g.Level()))
			for _, n := range g.Applied {
				into.Applied[n.Node] = max(into.Applied[n.Node], n.Index)
			}
		}
	}
	for _, g := range byGroup {
		s.Groups = append(s.Groups, *g)
	}
	slices.SortFunc(s.Groups, func(a, b GroupStatus) int { return int(a.Group) - int(b.Group) })
}

// The values of [Status.Health].
const (
	HealthOK       = "ok"
	HealthDegraded = "degraded"  // the cluster stores messages, but a node is down, lost or unhealthy
	HealthNoQuorum = "no_quorum" // no majority of the voters of a group is running, connected and able to vote
	HealthNoLeader = "no_leader" // a group has no leader that responds to this client, as during an election
	HealthFull     = "full"      // the disk of a voter is nearly full; receiving still works
	HealthClosed   = "closed"    // the cluster was restored, and no operator has opened it
	// HealthTimeAhead means that the cluster's time is so far ahead of the nodes' clocks that clients refuse to send.
	HealthTimeAhead = "time_ahead"
	// HealthOutdated means that nodes refuse mail until those of [Status.NodesToUpgrade] are upgraded.
	HealthOutdated = "outdated"
)

// Stores reports whether all groups of the cluster accept messages.
func (s *Status) Stores() bool { return s.Health == HealthOK || s.Health == HealthDegraded }

// HasLeaders reports whether every group has a leader that answers requests.
func (s *Status) HasLeaders() bool {
	return s.Health != HealthNoQuorum && s.Health != HealthNoLeader && s.Health != HealthOutdated
}

// judgeStorage lowers the health if a cluster with a quorum cannot store messages. No single node can tell, because the
// leader that it names may be gone.
func (s *Status) judgeStorage(answers []*wire.ClusterStatusReply) {
	led := map[uint16]bool{}
	for _, a := range answers {
		for _, g := range a.Groups {
			led[g.Group] = led[g.Group] || g.Leader == a.Node
		}
	}
	s.discountWeakNodes()
	switch {
	case s.waitsForUpgrade():
		s.Health, s.CanLose = HealthOutdated, 0
	case !s.Stores():
	case slices.ContainsFunc(s.Groups, func(g GroupStatus) bool { return !led[g.Group] }):
		s.Health, s.CanLose = HealthNoLeader, 0
	case slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool { return s.Votes(n.Node) && s.Full(n.Node) }):
		s.Health = HealthFull
	case s.Backups != nil && s.Backups.Closed:
		s.Health = HealthClosed
	case s.TimeAhead > transport.SkewMost:
		s.Health = HealthTimeAhead
	case s.TimeAhead > 0:
		s.Health = HealthDegraded
	}
}

// behindEntries is more than a group commits between the answers of two nodes.
const behindEntries = 10_000

// Behind reports whether a voter lags so far behind the group's log that it should not be counted towards a quorum.
func (g GroupStatus) Behind(node string) bool {
	applied, known := g.Applied[node]
	return known && slices.Contains(g.Voters, node) && applied+behindEntries < g.Commit
}

// discountWeakNodes corrects the health for nodes that call themselves ok, and would not keep a majority at work: one
// that is far behind, and one of each two that do not reach each other.
func (s *Status) discountWeakNodes() {
	sound := map[string]bool{}
	for _, n := range s.Nodes {
		sound[n.Node] = n.State == wire.NodeOK.String()
	}
	apart := func(p wire.PeerInfo) bool { return sound[p.Node] && !p.Connected }
	degraded := false
	for _, n := range s.Nodes {
		behind := slices.ContainsFunc(s.Groups, func(g GroupStatus) bool { return g.Behind(n.Node) })
		if sound[n.Node] && (behind || n.Info != nil && slices.ContainsFunc(n.Info.Peers, apart)) {
			sound[n.Node], degraded = false, true
			s.markLost(n.Node)
		}
		degraded = degraded || !n.CertificateEnds.IsZero() && n.CertificateEnds.Before(time.Now().Add(-s.ClockAhead))
	}
	if degraded && s.Health == HealthOK {
		s.Health = HealthDegraded
	}
}

// Full reports whether the disk of the given node is nearly full, according to that node or any other. It can also be
// true for a node that is starting or has just stopped.
func (s *Status) Full(node string) bool {
	return slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool {
		return n.Node == node && n.State == wire.NodeFull.String() || n.Info != nil &&
			slices.ContainsFunc(n.Info.Peers, func(p wire.PeerInfo) bool { return p.Node == node && p.Full })
	})
}

// Zone is a failure domain: the nodes that have the same zone setting.
type Zone struct {
	Name    string
	Nodes   []string // the nodes in the zone that responded
	CanLose bool     // in every group, the working voters in other zones form a majority
}

// Zones returns the zones of the nodes that responded. A node without a zone is assumed to fail together with any zone.
func (s *Status) Zones() (all []Zone) {
	for _, n := range s.Nodes {
		if n.Info == nil || n.Info.Zone == "" {
			continue
		}
		i := slices.IndexFunc(all, func(z Zone) bool { return z.Name == n.Info.Zone })
		if i < 0 {
			i = len(all)
			all = append(all, Zone{Name: n.Info.Zone, CanLose: s.majorityOutside(n.Info.Zone)})
		}
		all[i].Nodes = append(all[i].Nodes, n.Node)
	}
	return all
}

// majorityOutside reports whether, in every group, the working voters in other zones form a majority.
func (s *Status) majorityOutside(zone string) bool {
	return !slices.ContainsFunc(s.Groups, func(g GroupStatus) bool {
		left := s.countVoters(g, func(n NodeStatus) bool {
			return n.Info != nil && n.Info.Votes && n.Info.Zone != "" && n.Info.Zone != zone && !isIdleState(n.State)
		})
		return left <= len(g.Voters)/2
	})
}

// isIdleState reports whether a node in a state does nothing for a majority.
func isIdleState(state string) bool {
	return state == wire.NodeUnreachable.String() || state == wire.NodeStarting.String() ||
		state == wire.NodeStalled.String()
}

// Upgraded reports whether every group runs at the highest feature level that any node is known to support.
func (s *Status) Upgraded() bool {
	newest := s.newestLevel()
	for _, g := range s.Groups {
		if g.Level < newest {
			return false
		}
	}
	return true
}

// newestLevel returns the highest feature level that a node is known to know.
func (s *Status) newestLevel() (level int) {
	for _, n := range s.Nodes {
		level = max(level, n.Level)
	}
	return level
}
