package layout

import "slices"

const (
	// fillPercent is how full a move may make a disk.
	fillPercent = 80
	// A disk that other programs have filled beyond that may still get groups that take 1/smallShare of its free space.
	smallShare = 100
)

// hasRoom reports whether a group fits on a node, beside the groups that the node is copying.
func (p *planner) hasRoom(id int, name string) bool {
	s := p.view.Nodes[name]
	if s.DiskBytes == 0 || p.Groups[id].Has(name) { // the disk of a node that has not started yet is unknown
		return true
	}
	return p.view.Groups[id].Bytes+p.load[name].incomingBytes <= s.FreeBytes/smallShare ||
		p.usedBytesWith(id, name) <= s.DiskBytes/100*fillPercent
}

// usedBytesWith returns how many bytes of a node's disk would be used if it got a group.
func (p *planner) usedBytesWith(id int, name string) int64 {
	s := p.view.Nodes[name]
	return s.DiskBytes - s.FreeBytes + p.load[name].incomingBytes + p.view.Groups[id].Bytes
}

// candidates returns the nodes that could become voters of a group.
func (p *planner) candidates(id int) (names []string) {
	for _, n := range p.Nodes {
		if p.canTakeGroups(n.Name) && !slices.Contains(p.Groups[id].Voters, n.Name) && p.hasRoom(id, n.Name) &&
			(id > 0 || p.isComplete(0, n.Name)) {
			names = append(names, n.Name)
		}
	}
	return names
}

// bestCandidate returns the candidate that should join some voters of a group that will have size voters. The zones
// count most. After them, an urgent move prefers a node that can begin at once, and another move the node with the
// fewest groups.
func (p *planner) bestCandidate(id int, voters, candidates []string, size int, urgent bool) string {
	rank := func(name string) []int {
		l, busy := p.load[name], bit(p.load[name].receiving || !p.view.Nodes[name].Answers)
		crowding := p.zoneExcess(append(slices.Clip(voters), name), size)
		return []int{crowding, bit(!p.Groups[id].Has(name)), busy * bit(urgent), l.groups, busy}
	}
	best, least := "", []int(nil)
	for _, name := range candidates {
		if r := rank(name); best == "" || slices.Compare(r, least) < 0 {
			best, least = name, r
		}
	}
	return best
}

// bit returns 1 for true and 0 for false.
func bit(set bool) int {
	if set {
		return 1
	}
	return 0
}

// chooseSuccessor returns the node that should replace a voter of a group, or "" if there is none.
func (p *planner) chooseSuccessor(id int, voter string) string {
	voters := p.Groups[id].Voters
	candidates := slices.DeleteFunc(p.candidates(id), func(name string) bool { return !p.view.Nodes[name].Answers })
	name := p.bestCandidate(id, without(voters, voter), candidates, len(voters), !p.view.Nodes[voter].Answers)
	if name == "" || !p.zonesAllow(id, voter, name) {
		return ""
	}
	return name
}

// chooseNewVoters returns the nodes that should become voters of a group so that it approaches the given number of
// copies. It returns none while a voter must be replaced.
func (p *planner) chooseNewVoters(id, copies int) (names []string) {
	voters := p.Groups[id].Voters
	if len(voters) >= copies || p.voterToReplace(id) != "" {
		return nil
	}
	candidates := p.candidates(id)
	size := targetVoterCount(len(voters), len(candidates), copies)
	for len(voters)+len(names) < size {
		chosen := slices.Concat(voters, names)
		name := p.bestCandidate(id, chosen, candidates, size, false)
		// A fourth voter in one of three zones would let the loss of that zone stop a group that survives it now.
		if p.survivesZoneLoss(voters) && p.zoneExcess(append(chosen, name), size) > 0 {
			break
		}
		names, candidates = append(names, name), without(candidates, name)
	}
	return names[:targetVoterCount(len(voters), len(names), copies)-len(voters)]
}

// targetVoterCount returns how many voters a group should have if there are more nodes that could vote. Voters are
// added only up to an odd number, because an even number tolerates no more failures and has more voters that can fail.
func targetVoterCount(voters, more, copies int) int {
	size := min(voters+more, copies)
	if size > voters && size%2 == 0 && size < copies {
		size--
	}
	return size
}

// chooseVoterToDrop returns the voter that a group should give up on its way down to size voters.
func (p *planner) chooseVoterToDrop(id, size int) string {
	voters := p.Groups[id].Voters
	inZone := map[string]int{}
	for _, name := range voters {
		inZone[p.nodes[name].Zone]++
	}
	var chosen string
	var most [4]int
	for _, name := range voters {
		zone := p.nodes[name].Zone
		crowds := zone != "" && inZone[zone] > maxPerZone(size)
		rank := [...]int{
			p.removalUrgency(name), bit(crowds), bit(!p.isComplete(id, name)), bit(id > 0) * p.load[name].groups,
		}
		if slices.Compare(rank[:], most[:]) >= 0 {
			chosen, most = name, rank
		}
	}
	return chosen
}
