package layout

import (
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// The planner balances numbers of groups, not bytes or load. Groups are alike, and no move helps one busy mailbox.

// balanceCopies begins moves between members whose numbers of groups differ by at least two. A smaller difference would
// only be reversed by the move.
func (p *planner) balanceCopies() {
	if p.queued {
		return
	}
	var members []string
	for _, n := range p.Nodes {
		if n.State == storage.NodeMember && p.view.Nodes[n.Name].Answers {
			members = append(members, n.Name)
		}
	}
	slices.SortStableFunc(members, func(a, b string) int { return p.load[a].groups - p.load[b].groups })
	for _, to := range members {
		for _, from := range slices.Backward(members) {
			if p.load[to].receiving || !p.canTakeGroups(to) {
				break
			}
			if p.load[from].giving {
				continue
			}
			if p.load[from].groups-p.load[to].groups < 2 {
				break
			}
			if id := p.findMovableGroup(from, to); id > 0 {
				p.beginMove(id, from, to)
			}
		}
	}
}

// findMovableGroup returns a group that can move between two nodes for balance, or 0. Groups with fewer than minCopies
// voters stay together, because otherwise the failure of either node would stop a part of the cluster.
func (p *planner) findMovableGroup(from, to string) int {
	for id := 1; id < len(p.Groups); id++ {
		g := p.Groups[id]
		if len(g.Voters) < minCopies {
			continue
		}
		if len(g.Learners) == 0 && slices.Contains(g.Voters, from) && !g.Has(to) && p.view.Groups[id].Confirmed &&
			p.voterToReplace(id) == "" && len(p.unreadyVoters(id, "")) == 0 && p.zoneGain(id, from, to) >= 0 &&
			p.hasRoom(id, to) {
			return id
		}
	}
	return 0
}

// balanceLeaders spreads the preferred leaders of the mail groups, once no move is running.
func (p *planner) balanceLeaders() {
	if slices.ContainsFunc(p.Groups[1:], func(g Placement) bool { return len(g.Learners) > 0 }) {
		return
	}
	for changed := true; changed; {
		leads := map[string][]int{}
		for id := 1; id < len(p.Groups); id++ {
			first := p.Groups[id].Voters[0]
			leads[first] = append(leads[first], id)
		}
		changed = slices.ContainsFunc(p.Nodes, func(n Node) bool {
			most := len(leads[n.Name]) - 2
			return most >= 0 && p.passLeadership(n.Name, most, leads, map[string]bool{n.Name: true})
		})
	}
}

// passLeadership passes one of a node's groups to a voter that leads at most a given number. If no voter of its groups
// does, it passes one to a voter that can in turn pass one on. It reports whether it has found a way.
func (p *planner) passLeadership(from string, most int, leads map[string][]int, tried map[string]bool) bool {
	for _, directly := range []bool{true, false} {
		for _, id := range leads[from] {
			g := &p.Groups[id]
			for _, to := range g.Voters {
				leavesZone := p.inLeaderZone(from) && !p.inLeaderZone(to)
				if tried[to] || leavesZone || !p.canTakeGroups(to) || directly && len(leads[to]) > most {
					continue
				}
				tried[to] = true
				if directly || p.passLeadership(to, most, leads, tried) {
					preferLeader(g, to)
					return true
				}
			}
		}
	}
	return false
}

// preferLeader makes one of a group's voters its preferred leader.
func preferLeader(g *Placement, voter string) {
	g.Voters = append([]string{voter}, without(g.Voters, voter)...)
}
