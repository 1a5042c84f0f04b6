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

// moveSource returns the voter that is to be replaced by the target, or "".
func moveSource(g Placement) string {
	for _, name := range g.Leaving {
		if slices.Contains(g.Voters, name) {
			return name
		}
	}
	return ""
}

// swapVoter gives the vote of one node to another. The former voter becomes a learner that is leaving.
func swapVoter(g *Placement, from, to string) {
	g.Voters = slices.Clone(g.Voters)
	g.Voters[slices.Index(g.Voters, from)] = to
	g.Learners, g.Leaving = with(without(g.Learners, to), from), with(without(g.Leaving, to), from)
}

// demoteToLeaving makes a node a learner that is leaving.
func demoteToLeaving(g *Placement, name string) {
	g.Voters, g.Learners, g.Leaving = without(g.Voters, name), with(g.Learners, name), with(g.Leaving, name)
}

// removeFromGroup removes a node from all lists of a placement.
func removeFromGroup(g *Placement, name string) {
	g.Voters, g.Learners, g.Leaving = without(g.Voters, name), without(g.Learners, name), without(g.Leaving, name)
}

// beginMove starts a move unless one of its nodes is busy with another. from is "" if the group gets one more copy.
func (p *planner) beginMove(id int, from, to string) {
	// The other voters serve the copy for a silent source, so its groups can be rebuilt on several nodes at once.
	if p.load[to].receiving || p.load[from].giving && p.view.Nodes[from].Answers {
		p.queued = true
		return
	}
	g := &p.Groups[id]
	g.Learners, g.Leaving = with(g.Learners, to), without(g.Leaving, to)
	if from != "" {
		g.Leaving = with(g.Leaving, from)
	}
	p.recountLoad()
}

// beginReplacement begins to replace a voter that is lost or leaving. silent selects those that do not respond, or the
// others.
func (p *planner) beginReplacement(id int, silent bool) {
	from := p.voterToReplace(id)
	if from == "" || p.view.Nodes[from].Answers == silent || len(Targets(p.Groups[id])) > 0 ||
		!p.canReplaceNow(id, from) {
		return
	}
	if to := p.chooseSuccessor(id, from); to != "" {
		p.beginMove(id, from, to)
	}
}

// beginGrowth begins to give a group one more copy, if it has too few.
func (p *planner) beginGrowth(id int) {
	targets := Targets(p.Groups[id])
	for _, name := range p.chooseNewVoters(id, int(p.Copies)) {
		switch {
		case moveSource(p.Groups[id]) != "" || slices.Contains(targets, name):
		case slices.ContainsFunc(targets, func(target string) bool { return !p.isComplete(id, target) }):
			p.queued = true
		case p.view.Nodes[name].Answers:
			p.beginMove(id, "", name)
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
	p.dropLeavingLearners(id)
	p.undoSwap(id)
	for _, name := range Targets(*g) {
		if !p.canTakeGroups(name) || len(g.Voters) > int(p.Copies) {
			p.cancelMove(id, name)
		}
	}
	for len(g.Voters) > int(p.Copies) {
		demoteToLeaving(g, p.chooseVoterToDrop(id, int(p.Copies)))
	}
	if from := moveSource(*g); len(Targets(*g)) > 0 && (from != "" || p.voterToReplace(id) != "") {
		p.continueReplacement(id, from)
	} else if len(Targets(*g)) > 0 {
		p.continueGrowth(id)
	}
	if len(Targets(*g)) == 0 {
		g.Leaving = without(g.Leaving, moveSource(*g))
	}
	if len(before.Learners) > 0 || len(g.Learners) > 0 || len(before.Voters) != len(g.Voters) {
		p.recountLoad()
	}
}

// keepVotingCopies puts the nodes that vote in a group into its placement. After "sealmq recover", such a node has the
// only copy, and it must keep that until the voters have all bodies.
func (p *planner) keepVotingCopies(id int) {
	for _, name := range p.view.Groups[id].Voters {
		if n := p.nodes[name]; n != nil && Serves(n) && !p.Groups[id].Has(name) {
			demoteToLeaving(&p.Groups[id], name)
		}
	}
}

// dropForced takes a group from the nodes that are forced out, without waiting for successors. One voter must remain.
func (p *planner) dropForced(id int) {
	g := &p.Groups[id]
	for _, name := range slices.Concat(g.Learners, g.Voters) {
		if p.isForced(name) && !slices.Equal(g.Voters, []string{name}) {
			removeFromGroup(g, name)
		}
	}
}

// dropLeavingLearners takes a group from the learners that are leaving it, once nothing depends on their copies.
func (p *planner) dropLeavingLearners(id int) {
	g := &p.Groups[id]
	for _, name := range g.Leaving {
		if slices.Contains(g.Learners, name) && !slices.Contains(p.view.Groups[id].Voters, name) &&
			len(p.unreadyVoters(id, "")) == 0 {
			removeFromGroup(g, name)
		}
	}
}

// undoSwap gives the vote of an absent voter to a learner that was leaving and still has everything.
func (p *planner) undoSwap(id int) {
	g := &p.Groups[id]
	for _, to := range g.Leaving {
		for _, from := range g.Voters {
			if slices.Contains(g.Learners, to) && p.isComplete(id, to) && p.isAbsent(from) &&
				p.zonesAllow(id, from, to) {
				swapVoter(g, from, to)
			}
		}
	}
}

// cancelMove ends the move to a target. The target keeps its copy for now if that may be needed.
func (p *planner) cancelMove(id int, target string) {
	g := &p.Groups[id]
	whole := slices.ContainsFunc(g.Voters, func(name string) bool { return p.isComplete(id, name) })
	if whole && !slices.Contains(p.view.Groups[id].Voters, target) {
		removeFromGroup(g, target)
	} else {
		demoteToLeaving(g, target)
	}
}

// continueReplacement continues the move from a voter. If another voter needs a successor more, it gets the target.
func (p *planner) continueReplacement(id int, from string) {
	g := &p.Groups[id]
	if needy := p.voterToReplace(id); needy != "" && (from == "" || p.removalUrgency(needy) > p.removalUrgency(from)) {
		g.Leaving = with(without(g.Leaving, from), needy)
		from = needy
	}
	to := ""
	for _, name := range Targets(*g) { // the older targets come first, and they have copied more
		if to == "" && p.isWorthFinishing(id, from, name) {
			to = name
		} else {
			p.cancelMove(id, name)
		}
	}
	if to != "" && p.isComplete(id, to) && p.canReplaceNow(id, from) {
		swapVoter(g, from, to)
	}
}

// isWorthFinishing reports whether a running move should be finished. Its reason may be gone, for example because the
// source has come back or its removal was cancelled.
func (p *planner) isWorthFinishing(id int, from, to string) bool {
	gain := p.zoneGain(id, from, to)
	if p.removalUrgency(from) > 0 {
		return p.zonesAllow(id, from, to)
	}
	return gain > 0 || gain == 0 && p.load[to].groups <= p.load[from].groups
}

// continueGrowth gives votes to the targets that are complete, as soon as that makes an odd number of voters.
func (p *planner) continueGrowth(id int) {
	g := &p.Groups[id]
	wanted := p.chooseNewVoters(id, int(p.Copies))
	var ready []string
	for _, name := range Targets(*g) {
		if !slices.Contains(wanted, name) {
			p.cancelMove(id, name)
		}
	}
	for _, name := range wanted {
		if slices.Contains(Targets(*g), name) && p.isComplete(id, name) {
			ready = append(ready, name)
		}
	}
	more := targetVoterCount(len(g.Voters), len(ready), int(p.Copies)) - len(g.Voters)
	for _, name := range ready[:more] {
		g.Voters, g.Learners = with(g.Voters, name), without(g.Learners, name)
	}
}
