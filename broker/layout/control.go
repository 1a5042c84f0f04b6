package layout

import (
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// planControl chooses the voters of the control group. All other serving nodes are its learners, so a vote can pass
// from one node to another without any copying.
func (p *planner) planControl() {
	g := &p.Groups[0]
	if p.view.Groups[0].Confirmed {
		p.dropForced(0)
		size := p.controlVoters()
		for len(g.Voters) > size {
			g.Voters = without(g.Voters, p.dispensable(0, size))
		}
		from, to := p.needy(0), ""
		if from == "" && p.calm() {
			from, to = p.zoneMove(0)
		} else if from != "" && p.mayGo(0, from) {
			to = p.successor(0, from)
		}
		if to != "" {
			swap(g, from, to)
		}
		g.Voters = slices.Concat(g.Voters, p.additions(0, size))
	}
	g.Learners, g.Leaving = nil, nil
	for _, n := range p.Nodes {
		// A node that is forced out may still come back, and then it must not act on an old layout.
		if (Serves(&n) || p.forced(n.Name)) && !slices.Contains(g.Voters, n.Name) {
			g.Learners = append(g.Learners, n.Name)
		}
	}
}

// controlVoters returns how many voters the control group should have. All groups depend on it, so it gets five if
// there are five members, unless only three would survive the loss of a zone.
func (p *planner) controlVoters() int {
	var members []string
	for _, n := range p.Nodes {
		if n.State == storage.NodeMember || stays(&n) && slices.Contains(p.Groups[0].Voters, n.Name) {
			members = append(members, n.Name)
		}
	}
	if len(members) >= mostCopies && (p.zonesCanTake(members, mostCopies) || !p.zonesCanTake(members, leastCopies)) {
		return max(mostCopies, int(p.Copies))
	}
	return int(p.Copies)
}
