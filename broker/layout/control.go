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
		size := p.controlVoterCount()
		for len(g.Voters) > size {
			g.Voters = without(g.Voters, p.chooseVoterToDrop(0, size))
		}
		from, to := p.voterToReplace(0), ""
		if from == "" && p.canOptimize() {
			from, to = p.findZoneMove(0)
		} else if from != "" && p.canReplaceNow(0, from) {
			to = p.chooseSuccessor(0, from)
		}
		if to != "" {
			swapVoter(g, from, to)
		}
		g.Voters = slices.Concat(g.Voters, p.chooseNewVoters(0, size))
	}
	g.Learners, g.Leaving = nil, nil
	for _, n := range p.Nodes {
		// A node that is forced out may still come back, and then it must not act on an old layout.
		if (Serves(&n) || p.isForced(n.Name)) && !slices.Contains(g.Voters, n.Name) {
			g.Learners = append(g.Learners, n.Name)
		}
	}
}

// controlVoterCount returns how many voters the control group should have. All groups depend on it, so it gets five if
// there are five members, unless only three would survive the loss of a zone.
func (p *planner) controlVoterCount() int {
	var members []string
	for _, n := range p.Nodes {
		if n.State == storage.NodeMember || isStaying(&n) && slices.Contains(p.Groups[0].Voters, n.Name) {
			members = append(members, n.Name)
		}
	}
	if len(members) >= maxCopies && (p.zonesCanTake(members, maxCopies) || !p.zonesCanTake(members, minCopies)) {
		return max(maxCopies, int(p.Copies))
	}
	return int(p.Copies)
}
