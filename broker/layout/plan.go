package layout

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/storage"
)

// moveSilenceLimit is how long a move waits for a silent node before it is taken back. A node can restart in that time.
const moveSilenceLimit = time.Minute

// planner builds the next layout.
type planner struct {
	*Layout
	view  *View
	nodes map[string]*Node
	// load describes the mail groups as they are planned. It must be recounted when a placement has changed.
	load map[string]load
	// queued is true if a move that is more urgent than one for balance waits for its turn.
	queued bool
}

// load is a node's share of the mail groups.
type load struct {
	groups            int   // that it will hold when the running moves are done
	incomingBytes     int64 // of the groups that it is copying
	receiving, giving bool  // a group is being copied to it, or for its relief
}

// newPlanner returns a planner that works on a copy of a layout.
func newPlanner(l *Layout, v *View) *planner {
	p := &planner{Layout: clone(l), view: v, nodes: make(map[string]*Node, len(l.Nodes)), load: map[string]load{}}
	for i := range p.Nodes {
		p.nodes[p.Nodes[i].Name] = &p.Nodes[i]
	}
	p.recountLoad()
	return p
}

// Plan returns the next layout. It equals l if nothing can be done at present.
func Plan(l *Layout, v *View) *Layout {
	p := newPlanner(l, v)
	for i := range p.Nodes {
		p.advanceNodeState(&p.Nodes[i])
	}
	p.planControl()
	p.eachGroup(p.continueMoves)
	p.eachGroup(func(id int) { p.beginReplacement(id, true) })
	p.eachGroup(p.beginGrowth)
	p.eachGroup(func(id int) { p.beginReplacement(id, false) })
	p.preferLeaderZone()
	if p.canOptimize() {
		p.eachGroup(p.spreadOverZones)
		p.balanceCopies()
		p.balanceLeaders()
	}
	return p.Layout
}

// Idle reports whether [Plan] would change nothing. It needs only what the nodes report by themselves: the view may
// lack the replicas, and its configurations need not be confirmed.
func Idle(l *Layout, v *View) bool {
	for id, g := range l.Groups {
		unplaced := func(name string) bool { return !g.Has(name) }
		if id > 0 && len(g.Learners) > 0 || slices.ContainsFunc(v.Groups[id].Voters, unplaced) {
			return false
		}
	}
	settling := func(n *Node) bool { return !isStaying(n) && isPresent(n) }
	return countNodes(l, settling) == 0 && Equal(l, Plan(l, v.predictAfter(l, l)))
}

// eachGroup plans for the mail groups whose configuration is known. The others cannot change anyway.
func (p *planner) eachGroup(plan func(id int)) {
	for id := 1; id < len(p.Groups); id++ {
		if p.view.Groups[id].Confirmed {
			plan(id)
		}
	}
}

// recountLoad computes each node's load from the planned placements of the mail groups.
func (p *planner) recountLoad() {
	clear(p.load)
	for id := 1; id < len(p.Groups); id++ {
		g, copying := p.Groups[id], false
		for i, name := range slices.Concat(g.Learners, g.Voters) {
			l := p.load[name]
			if slices.Contains(g.Leaving, name) {
				l.giving = l.giving || copying && i >= len(g.Learners)
			} else {
				l.groups++
				if i < len(g.Learners) && !p.isComplete(id, name) {
					l.incomingBytes += p.view.Groups[id].Bytes
					// A group without a quorum must not keep its nodes from taking other groups.
					if !p.view.lacksQuorum(p.Layout, id) {
						l.receiving, copying = true, true
					}
				}
			}
			p.load[name] = l
		}
	}
}

// advanceNodeState moves a node to its next state, if it is ready for that.
func (p *planner) advanceNodeState(n *Node) {
	n.Lost = n.Lost && !p.view.Nodes[n.Name].Answers // only a new replica can respond
	switch s := p.view.Nodes[n.Name]; {
	case n.State == storage.NodeAdded && s.Answers && !s.Outdated:
		n.State = storage.NodeJoining
	case n.State == storage.NodeJoining && p.isComplete(0, n.Name) && !s.Full:
		n.State = storage.NodeMember
	case n.State == storage.NodeLeaving && s.Answers && !s.Seeding && p.findGroupNeeding(n.Name) < 0:
		n.State = storage.NodeWiping
	case n.State == storage.NodeWiping && !s.Wiped && p.votesAnywhere(n.Name): // a group was recovered from this node
		n.State = storage.NodeLeaving
	case (n.State == storage.NodeWiping && s.Wiped || n.State == storage.NodeForced) && p.findGroupNeeding(n.Name) < 0:
		n.State, n.Destroyed = storage.NodeRemoved, n.Destroyed || s.Wiped
		n.Floor, n.FormerKey, n.Lost = max(n.Floor, s.Replica+1), s.Key, false
	}
}

// findGroupNeeding returns a group that may still need a node, or -1 if all groups have committed configurations
// without it. The node may remain a learner of the control group, through which it hears of its removal.
func (p *planner) findGroupNeeding(name string) int {
	for id, g := range p.Groups {
		seen := p.view.Groups[id]
		if slices.Contains(g.Voters, name) || slices.Contains(seen.Voters, name) ||
			id > 0 && (g.Has(name) || slices.Contains(seen.Learners, name)) {
			return id
		}
	}
	return slices.IndexFunc(p.view.Groups, func(g GroupSeen) bool { return !g.Confirmed })
}

// votesAnywhere reports whether a node is a voter in the confirmed configuration of any group.
func (p *planner) votesAnywhere(name string) bool {
	return slices.ContainsFunc(p.view.Groups, func(g GroupSeen) bool {
		return g.Confirmed && slices.Contains(g.Voters, name)
	})
}

// isComplete reports whether a node has all committed entries and all obtainable bodies of a group.
func (p *planner) isComplete(id int, name string) bool {
	return p.view.Groups[id].Replicas[name].Complete
}

// unreadyVoters returns the voters of a group, other than one, that lack data or their vote.
func (p *planner) unreadyVoters(id int, ignored string) (names []string) {
	for _, name := range p.Groups[id].Voters {
		if r := p.view.Groups[id].Replicas[name]; name != ignored && !(r.Complete && r.Votes) {
			names = append(names, name)
		}
	}
	return names
}

// isForced reports whether an operator has removed a node by force.
func (p *planner) isForced(name string) bool { return p.nodes[name].State == storage.NodeForced }

// isLost reports whether a node counts as dead, so that its copies are to be rebuilt.
func (p *planner) isLost(name string) bool {
	return p.isForced(name) || p.nodes[name].Lost || p.RepairAfter > 0 && p.view.Nodes[name].SilentFor >= p.RepairAfter
}

// isAbsent reports whether a node has been silent for longer than a move waits.
func (p *planner) isAbsent(name string) bool {
	return p.isLost(name) || p.view.Nodes[name].SilentFor >= moveSilenceLimit
}

// canTakeGroups reports whether a node may get more groups.
func (p *planner) canTakeGroups(name string) bool {
	return p.nodes[name].State == storage.NodeMember && !p.isAbsent(name) && !p.view.Nodes[name].Full
}

// removalUrgency says how soon a node should lose its groups. It is 0 if the node may keep them.
func (p *planner) removalUrgency(name string) int {
	switch {
	case p.isLost(name):
		return 3
	case isStaying(p.nodes[name]):
		return 0
	case !p.view.Nodes[name].Answers:
		return 2
	}
	return 1
}

// voterToReplace returns the voter of a group that should be replaced first, or "" if all may stay.
func (p *planner) voterToReplace(id int) (name string) {
	most := 0
	for _, voter := range p.Groups[id].Voters {
		if u := p.removalUrgency(voter); u > most {
			name, most = voter, u
		}
	}
	return name
}

// canReplaceNow reports whether a voter can be replaced now. A voter that responds keeps its vote until the others are
// ready.
func (p *planner) canReplaceNow(id int, voter string) bool {
	return !p.view.Nodes[voter].Answers || len(p.unreadyVoters(id, voter)) == 0
}

// silentMembers returns the members that are silent but not yet lost, as during a rolling restart.
func (p *planner) silentMembers() (names []string) {
	for _, n := range p.Nodes {
		if n.State == storage.NodeMember && !p.view.Nodes[n.Name].Answers && !p.isLost(n.Name) {
			names = append(names, n.Name)
		}
	}
	return names
}

// canOptimize reports whether moves may begin that only improve the layout.
func (p *planner) canOptimize() bool { return !p.queued && len(p.silentMembers()) == 0 }
