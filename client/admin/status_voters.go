package admin

import (
	"slices"

	"github.com/sealmq/sealmq/wire"
)

// setVoters takes the voters of the groups from a node's answer. If it names none, all nodes vote.
func (s *Status) setVoters(from *wire.ClusterStatusReply) {
	for i := range s.Groups {
		g := &s.Groups[i]
		for _, said := range from.Groups {
			if voters, canLose := said.Voters(); said.Group == g.Group {
				g.Voters, g.CanLose = voters, int(canLose)
				g.LostVoters = int(said.LostVoters())
			}
		}
		if g.Voters == nil {
			g.CanLose = s.CanLose
			for _, n := range s.Nodes {
				g.Voters = append(g.Voters, n.Node)
			}
		}
	}
}

// markLost notes that a node does not work, although the other nodes count on it.
func (s *Status) markLost(node string) {
	for i := range s.Groups {
		if g := &s.Groups[i]; slices.Contains(g.Voters, node) {
			g.CanLose = max(g.CanLose-1, 0)
			s.CanLose = min(s.CanLose, g.CanLose)
		}
	}
}

func (s *Status) countVoters(g GroupStatus, which func(NodeStatus) bool) (count int) {
	for _, n := range s.Nodes {
		if slices.Contains(g.Voters, n.Node) && which(n) {
			count++
		}
	}
	return count
}

// Votes reports whether a node counts towards the quorum of any group.
func (s *Status) Votes(node string) bool {
	return slices.ContainsFunc(s.Groups, func(g GroupStatus) bool { return slices.Contains(g.Voters, node) })
}

// CanLoseNode reports whether all groups would have a quorum without a node. That can be true although [Status.CanLose]
// is 0, because most nodes of a large cluster do not vote in the group that is at risk.
func (s *Status) CanLoseNode(node string) bool {
	if s.Health == HealthNoQuorum || s.Health == HealthNoLeader {
		return false
	}
	down := slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool {
		return n.Node == node && n.State == wire.NodeUnreachable.String()
	})
	return down || !slices.ContainsFunc(s.Groups, func(g GroupStatus) bool {
		return g.CanLose == 0 && slices.Contains(g.Voters, node)
	})
}

// Crowded returns the groups that have at least half of their voters in a zone, and so would not survive its loss even
// if all other nodes worked. It omits groups with fewer than three voters.
func (s *Status) Crowded(zone string) (groups []uint16) {
	for _, g := range s.Groups {
		inside := s.countVoters(g, func(n NodeStatus) bool { return n.Zone == zone })
		if len(g.Voters) >= 3 && 2*inside >= len(g.Voters) {
			groups = append(groups, g.Group)
		}
	}
	return groups
}
