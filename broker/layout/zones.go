package layout

import (
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// A group survives the loss of a zone if the zone has less than half of its voters. For the planner, a node without a
// zone is alone in one.

// maxPerZone returns how many of size voters may be in one zone.
func maxPerZone(size int) int { return max((size-1)/2, 1) }

// zoneExcess returns how many of some voters are too many in their zones, for a group that will have size voters.
func (p *planner) zoneExcess(voters []string, size int) (excess int) {
	zones := make([]string, 0, 2*maxCopies)
	for _, name := range voters {
		if zone := p.nodes[name].Zone; zone != "" {
			zones = append(zones, zone)
		}
	}
	slices.Sort(zones)
	for i := maxPerZone(size); i < len(zones); i++ {
		excess += bit(zones[i] == zones[i-maxPerZone(size)])
	}
	return excess
}

// survivesZoneLoss reports whether a group with these voters keeps its quorum when any one zone fails.
func (p *planner) survivesZoneLoss(voters []string) bool {
	return len(voters) >= minCopies && p.zoneExcess(voters, len(voters)) == 0
}

// zoneGain returns by how much the crowding of a group falls if one voter replaces another.
func (p *planner) zoneGain(id int, from, to string) int {
	voters := p.Groups[id].Voters
	return p.zoneExcess(voters, len(voters)) - p.zoneExcess(append(without(voters, from), to), len(voters))
}

// zonesAllow reports whether the zones allow one voter to replace another. A group that survives the loss of any zone
// must keep doing so, even if that leaves it without a repair.
func (p *planner) zonesAllow(id int, from, to string) bool {
	return !p.survivesZoneLoss(p.Groups[id].Voters) || p.zoneGain(id, from, to) >= 0
}

// zonesCanTake reports whether size voters can be chosen among some nodes without crowding a zone.
func (p *planner) zonesCanTake(names []string, size int) bool {
	return len(names)-p.zoneExcess(names, size) >= size
}

// findZoneMove returns a replacement that spreads a group better over the zones. from is "" if there is none. Nothing
// moves while only some members have a zone, because an operator is then still setting them.
func (p *planner) findZoneMove(id int) (from, to string) {
	voters := p.Groups[id].Voters
	unknown := func(n Node) bool { return n.State == storage.NodeMember && n.Zone == "" }
	if p.zoneExcess(voters, len(voters)) == 0 || len(p.unreadyVoters(id, "")) > 0 ||
		slices.ContainsFunc(p.Nodes, unknown) {
		return "", ""
	}
	from = p.chooseVoterToDrop(id, len(voters))
	to = p.chooseSuccessor(id, from)
	if to == "" || p.zoneGain(id, from, to) <= 0 {
		return "", ""
	}
	return from, to
}

// spreadOverZones begins a move that spreads a group's voters better over the zones, unless the group is already
// moving.
func (p *planner) spreadOverZones(id int) {
	if len(p.Groups[id].Learners) == 0 {
		if from, to := p.findZoneMove(id); from != "" {
			p.beginMove(id, from, to)
		}
	}
}
