package client

import (
	"slices"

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
		if i := n.Info; i != nil && i.Votes && i.Zone != "" && i.Zone != zone && n.State != wire.NodeStarting.String() {
			left++
		}
	}
	return left > len(s.Nodes)/2
}
