package layout

import (
	"slices"
	"strings"
)

// The leader zone only orders the voters of a group. It moves no copy and takes no part in elections, so a cluster
// survives the same failures with it as without it.

// SetLeaderZone sets the zone whose nodes should lead the groups. With "", all nodes share that work.
func SetLeaderZone(l *Layout, zone string) (*Layout, error) {
	var zones []string
	for _, n := range l.Nodes {
		if isStaying(&n) && n.Zone != "" && !slices.Contains(zones, n.Zone) {
			zones = append(zones, n.Zone)
		}
	}
	switch {
	case zone == "":
	case len(zones) == 0:
		return refuse("no node has a zone. First set zone in the configuration of each node, and restart it")
	case !slices.Contains(zones, zone):
		return refuse("no node is in the zone %s. The zones are: %s", zone, strings.Join(zones, ", "))
	}
	l = clone(l)
	l.LeaderZone = zone
	return l, nil
}

// inLeaderZone reports whether the layout has a leader zone, and a node is in it.
func (p *planner) inLeaderZone(name string) bool {
	return p.LeaderZone != "" && p.nodes[name].Zone == p.LeaderZone
}

// preferLeaderZone gives each group a preferred leader in the leader zone, if a voter there can lead. A node that only
// restarts keeps its groups. It does not wait for canOptimize, because an operator may choose a zone while another is
// down.
func (p *planner) preferLeaderZone() {
	suits := func(name string) bool { return p.inLeaderZone(name) && p.canTakeGroups(name) }
	for id := range p.Groups {
		g := &p.Groups[id]
		i := slices.IndexFunc(g.Voters, func(name string) bool { return suits(name) && p.view.Nodes[name].Answers })
		if i > 0 && !suits(g.Voters[0]) {
			preferLeader(g, g.Voters[i])
		}
	}
}
