package client

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// The values of [Status.Health].
const (
	HealthOK       = "ok"
	HealthDegraded = "degraded"  // a node is not at work, and the others store messages
	HealthNoQuorum = "no_quorum" // fewer than a majority of the nodes run, reach each other and have a vote
	HealthNoLeader = "no_leader" // a group has no leader that answers this client, as during an election
	HealthFull     = "full"      // the disk of a node is nearly full; receiving goes on
	HealthClosed   = "closed"    // the cluster was restored, and no operator has opened it
	// HealthTimeAhead means that the cluster's time is so far ahead of its clocks that clients refuse to send.
	HealthTimeAhead = "time_ahead"
)

// Stores reports whether the cluster takes messages in all its groups.
func (s *Status) Stores() bool { return s.Health == HealthOK || s.Health == HealthDegraded }

// judge finds what keeps a cluster with a quorum from storing messages. No single node can tell: the leader that it
// names may be gone.
func (s *Status) judge(answers []*wire.ClusterStatusReply) {
	led := map[uint16]bool{}
	for _, a := range answers {
		for _, g := range a.Groups {
			led[g.Group] = led[g.Group] || g.Leader == a.Node
		}
	}
	s.discount()
	switch {
	case !s.Stores():
	case slices.ContainsFunc(s.Groups, func(g GroupStatus) bool { return !led[g.Group] }):
		s.Health, s.CanLose = HealthNoLeader, 0
	case slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool { return s.Full(n.Node) }):
		s.Health = HealthFull
	case s.Backups != nil && s.Backups.Closed:
		s.Health = HealthClosed
	case s.TimeAhead > skewMost:
		s.Health = HealthTimeAhead
	case s.TimeAhead > 0:
		s.Health = HealthDegraded
	}
}

// behindEntries is more than a group commits between the answers of two nodes.
const behindEntries = 10_000

// Behind reports whether a node is so far behind in the group that the cluster should not count on it.
func (g GroupStatus) Behind(node string) bool {
	applied, known := g.Applied[node]
	return known && applied+behindEntries < g.Commit
}

// discount corrects the health for nodes that call themselves ok, and would not keep a majority at work: one that is
// far behind, and one of each two that do not reach each other.
func (s *Status) discount() {
	sound := map[string]bool{}
	for _, n := range s.Nodes {
		sound[n.Node] = n.State == wire.NodeOK.String()
	}
	apart := func(p wire.PeerInfo) bool { return sound[p.Node] && !p.Connected }
	degraded := false
	for _, n := range s.Nodes {
		behind := slices.ContainsFunc(s.Groups, func(g GroupStatus) bool { return g.Behind(n.Node) })
		if sound[n.Node] && (behind || n.Info != nil && slices.ContainsFunc(n.Info.Peers, apart)) {
			sound[n.Node], s.CanLose, degraded = false, max(s.CanLose-1, 0), true
		}
		degraded = degraded || !n.CertificateEnds.IsZero() && n.CertificateEnds.Before(time.Now().Add(-s.ClockAhead))
	}
	if degraded && s.Health == HealthOK {
		s.Health = HealthDegraded
	}
}

// Full reports whether any node takes the disk of a node for nearly full. That may be so of one that is starting, or
// has just ended.
func (s *Status) Full(node string) bool {
	return slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool {
		return n.Node == node && n.State == wire.NodeFull.String() || n.Info != nil &&
			slices.ContainsFunc(n.Info.Peers, func(p wire.PeerInfo) bool { return p.Node == node && p.Full })
	})
}

// Zone is what fails together, as nodes say in their setting of that name.
type Zone struct {
	Name    string
	Nodes   []string // that answer
	CanLose bool     // a majority is at work in other zones
}

// Zones returns the zones of the nodes that answer. A node without one may be in any of them.
func (s *Status) Zones() (all []Zone) {
	for _, n := range s.Nodes {
		if n.Info == nil || n.Info.Zone == "" {
			continue
		}
		i := slices.IndexFunc(all, func(z Zone) bool { return z.Name == n.Info.Zone })
		if i < 0 {
			i, all = len(all), append(all, Zone{Name: n.Info.Zone, CanLose: s.majorityOutside(n.Info.Zone)})
		}
		all[i].Nodes = append(all[i].Nodes, n.Node)
	}
	return all
}

func (s *Status) majorityOutside(zone string) bool {
	left := 0
	for _, n := range s.Nodes {
		if i := n.Info; i != nil && i.Votes && i.Zone != "" && i.Zone != zone && !idle(n.State) {
			left++
		}
	}
	return left > len(s.Nodes)/2
}

// idle reports whether a node in a state does nothing for a majority.
func idle(state string) bool {
	return state == wire.NodeUnreachable.String() || state == wire.NodeStarting.String() ||
		state == wire.NodeStalled.String()
}
