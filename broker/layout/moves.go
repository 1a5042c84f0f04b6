package layout

import (
	"slices"
)

// A mail group moves from a source to a target in three layouts:
//
//  1. The target is a learner, and the source is marked as leaving.
//  2. When the target is complete, it is a voter, and the source is a learner.
//  3. When all voters are complete and the source has lost its vote, the source no longer holds the group.
//
// A group that gets more copies has targets without a source, and one that gets fewer has sources without a target.

// Targets returns the learners of a mail group that are to become voters.
func Targets(g Placement) []string {
	return except(g.Learners, g.Leaving)
}

// source returns the voter that is to be replaced by the target, or "".
func source(g Placement) string {
	for _, name := range g.Leaving {
		if slices.Contains(g.Voters, name) {
			return name
		}
	}
	return ""
}

// swap gives the vote of one node to another. The former voter becomes a learner that is leaving.
func swap(g *Placement, from, to string) {
	g.Voters = slices.Clone(g.Voters)
	g.Voters[slices.Index(g.Voters, from)] = to
	g.Learners, g.Leaving = with(without(g.Learners, to), from), with(without(g.Leaving, to), from)
}

// dismiss makes a node a learner that is leaving.
func dismiss(g *Placement, name string) {
	g.Voters, g.Learners, g.Leaving = without(g.Voters, name), with(g.Learners, name), with(g.Leaving, name)
}

func drop(g *Placement, name string) {
	g.Voters, g.Learners, g.Leaving = without(g.Voters, name), without(g.Learners, name), without(g.Leaving, name)
}

// begin starts a move unless one of its nodes is busy with another. from is "" if the group gets one more copy.
func (p *planner) begin(id int, from, to string) {
	// The other voters serve the copy for a silent source, so its groups can be rebuilt on several nodes at once.
	if p.load[to].receiving || p.load[from].giving && p.view.Nodes[from].Answers {
		p.queued = true
		return
	}
	g := &p.Groups[id]
	if g.Learners, g.Leaving = with(g.Learners, to), without(g.Leaving, to); from != "" {
		g.Leaving = with(g.Leaving, from)
	}
	p.recount()
}

// relieve begins to replace a voter that is lost or leaving. silent selects those that do not respond, or the others.
func (p *planner) relieve(id int, silent bool) {
	from := p.needy(id)
	if from == "" || p.view.Nodes[from].Answers == silent || len(Targets(p.Groups[id])) > 0 || !p.mayGo(id, from) {
		return
	}
	if to := p.successor(id, from); to != "" {
		p.begin(id, from, to)
	}
}

// grow begins to give a group one more copy, if it has too few.
func (p *planner) grow(id int) {
	targets := Targets(p.Groups[id])
	for _, name := range p.additions(id, int(p.Copies)) {
		switch {
		case source(p.Groups[id]) != "" || slices.Contains(targets, name):
		case slices.ContainsFunc(targets, func(target string) bool { return !p.complete(id, target) }):
			p.queued = true
		case p.view.Nodes[name].Answers:
			p.begin(id, "", name)
			targets = Targets(p.Groups[id])
		}
	}
}

// continueMoves takes the next step of a group's running moves, or takes them back.
func (p *planner) continueMoves(id int) {
	g := &p.Groups[id]
	before := *g
	p.keepVotingCopies(id)
	p.dropForced(id)
	p.release(id)
	p.undoSwap(id)
	for _, name := range Targets(*g) {
		if !p.usable(name) || len(g.Voters) > int(p.Copies) {
			p.takeBack(id, name)
		}
	}
	for len(g.Voters) > int(p.Copies) {
		dismiss(g, p.dispensable(id, int(p.Copies)))
	}
	if from := source(*g); len(Targets(*g)) > 0 && (from != "" || p.needy(id) != "") {
		p.continueReplacement(id, from)
	} else if len(Targets(*g)) > 0 {
		p.continueGrowth(id)
	}
	if len(Targets(*g)) == 0 {
		g.Leaving = without(g.Leaving, source(*g))
	}
	if len(before.Learners) > 0 || len(g.Learners) > 0 || len(before.Voters) != len(g.Voters) {
		p.recount()
	}
}

// keepVotingCopies puts the nodes that vote in a group into its placement. After "sealmq recover", such a node has the
// only copy, and it must keep that until the voters have all bodies.
func (p *planner) keepVotingCopies(id int) {
	for _, name := range p.view.Groups[id].Voters {
		if n := p.nodes[name]; n != nil && Serves(n) && !p.Groups[id].Has(name) {
			dismiss(&p.Groups[id], name)
		}
	}
}

// dropForced takes a group from the nodes that are forced out, without waiting for successors. One voter must remain.
func (p *planner) dropForced(id int) {
	g := &p.Groups[id]
	for _, name := range slices.Concat(g.Learners, g.Voters) {
		if p.forced(name) && !slices.Equal(g.Voters, []string{name}) {
			drop(g, name)
		}
	}
}

// release takes a group from the learners that are leaving it, once nothing depends on their copies.
func (p *planner) release(id int) {
	g := &p.Groups[id]
	for _, name := range g.Leaving {
		if slices.Contains(g.Learners, name) && !slices.Contains(p.view.Groups[id].Voters, name) &&
			len(p.unready(id, "")) == 0 {
			drop(g, name)
		}
	}
}

// undoSwap gives the vote of an absent voter to a learner that was leaving and still has everything.
func (p *planner) undoSwap(id int) {
	g := &p.Groups[id]
	for _, to := range g.Leaving {
		for _, from := range g.Voters {
			if slices.Contains(g.Learners, to) && p.complete(id, to) && p.absent(from) && p.mayReplace(id, from, to) {
				swap(g, from, to)
			}
		}
	}
}

// takeBack ends the move to a target. The target keeps its copy for now if that may be needed.
func (p *planner) takeBack(id int, target string) {
	g := &p.Groups[id]
	whole := slices.ContainsFunc(g.Voters, func(name string) bool { return p.complete(id, name) })
	if whole && !slices.Contains(p.view.Groups[id].Voters, target) {
		drop(g, target)
	} else {
		dismiss(g, target)
	}
}

// continueReplacement continues the move from a voter. If another voter needs a successor more, it gets the target.
func (p *planner) continueReplacement(id int, from string) {
	g := &p.Groups[id]
	if needy := p.needy(id); needy != "" && (from == "" || p.urgency(needy) > p.urgency(from)) {
		g.Leaving, from = with(without(g.Leaving, from), needy), needy
	}
	to := ""
	for _, name := range Targets(*g) { // the older targets come first, and they have copied more
		if to == "" && p.worthwhile(id, from, name) {
			to = name
		} else {
			p.takeBack(id, name)
		}
	}
	if to != "" && p.complete(id, to) && p.mayGo(id, from) {
		swap(g, from, to)
	}
}

// worthwhile reports whether a running move should be finished. Its reason may be gone, for example because the source
// has come back or its removal was cancelled.
func (p *planner) worthwhile(id int, from, to string) bool {
	gain := p.zoneGain(id, from, to)
	if p.urgency(from) > 0 {
		return p.mayReplace(id, from, to)
	}
	return gain > 0 || gain == 0 && p.load[to].groups <= p.load[from].groups
}

// continueGrowth gives votes to the targets that are complete, as soon as that makes an odd number of voters.
func (p *planner) continueGrowth(id int) {
	g := &p.Groups[id]
	wanted := p.additions(id, int(p.Copies))
	var ready []string
	for _, name := range Targets(*g) {
		if !slices.Contains(wanted, name) {
			p.takeBack(id, name)
		}
	}
	for _, name := range wanted {
		if slices.Contains(Targets(*g), name) && p.complete(id, name) {
			ready = append(ready, name)
		}
	}
	more := reachable(len(g.Voters), len(ready), int(p.Copies)) - len(g.Voters)
	for _, name := range ready[:more] {
		g.Voters, g.Learners = with(g.Voters, name), without(g.Learners, name)
	}
}
