package layout

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/storage"
)

// patience is how long a move waits for a silent node before it is taken back. A node can restart in that time.
const patience = time.Minute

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

func newPlanner(l *Layout, v *View) *planner {
	p := &planner{Layout: clone(l), view: v, nodes: make(map[string]*Node, len(l.Nodes)), load: map[string]load{}}
	for i := range p.Nodes {
		p.nodes[p.Nodes[i].Name] = &p.Nodes[i]
	}
	p.recount()
	return p
}

// Plan returns the next layout. It equals l if nothing can be done at present.
func Plan(l *Layout, v *View) *Layout {
	p := newPlanner(l, v)
	for i := range p.Nodes {
		p.advance(&p.Nodes[i])
	}
	p.planControl()
	p.eachGroup(p.continueMoves)
	p.eachGroup(func(id int) { p.relieve(id, true) })
	p.eachGroup(p.grow)
	p.eachGroup(func(id int) { p.relieve(id, false) })
	p.preferLeaderZone()
	if p.calm() {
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
	settling := func(n *Node) bool { return !stays(n) && present(n) }
	return count(l, settling) == 0 && Equal(l, Plan(l, v.after(l, l)))
}

// eachGroup plans for the mail groups whose configuration is known. The others cannot change anyway.
func (p *planner) eachGroup(plan func(id int)) {
	for id := 1; id < len(p.Groups); id++ {
		if p.view.Groups[id].Confirmed {
			plan(id)
		}
	}
}

func (p *planner) recount() {
	clear(p.load)
	for id := 1; id < len(p.Groups); id++ {
		g, copying := p.Groups[id], false
		for i, name := range slices.Concat(g.Learners, g.Voters) {
			l := p.load[name]
			if slices.Contains(g.Leaving, name) {
				l.giving = l.giving || copying && i >= len(g.Learners)
			} else if l.groups++; i < len(g.Learners) && !p.complete(id, name) {
				l.incomingBytes += p.view.Groups[id].Bytes
				// A group without a quorum must not keep its nodes from taking other groups.
				if !p.view.lacksQuorum(p.Layout, id) {
					l.receiving, copying = true, true
				}
			}
			p.load[name] = l
		}
	}
}

// advance moves a node to its next state, if it is ready for that.
func (p *planner) advance(n *Node) {
	n.Lost = n.Lost && !p.view.Nodes[n.Name].Answers // only a new replica can respond
	switch s := p.view.Nodes[n.Name]; {
	case n.State == storage.NodeAdded && s.Answers && !s.Outdated:
		n.State = storage.NodeJoining
	case n.State == storage.NodeJoining && p.complete(0, n.Name) && !s.Full:
		n.State = storage.NodeMember
	case n.State == storage.NodeLeaving && s.Answers && !s.Seeding && p.neededBy(n.Name) < 0:
		n.State = storage.NodeWiping
	case n.State == storage.NodeWiping && !s.Wiped && p.votesAnywhere(n.Name): // a group was recovered from this node
		n.State = storage.NodeLeaving
	case (n.State == storage.NodeWiping && s.Wiped || n.State == storage.NodeForced) && p.neededBy(n.Name) < 0:
		n.State, n.Destroyed = storage.NodeRemoved, n.Destroyed || s.Wiped
		n.Floor, n.FormerKey, n.Lost = max(n.Floor, s.Replica+1), s.Key, false
	}
}

// neededBy returns a group that may still need a node, or -1 if all groups have committed configurations without it.
// The node may remain a learner of the control group, through which it hears of its removal.
func (p *planner) neededBy(name string) int {
	for id, g := range p.Groups {
		seen := p.view.Groups[id]
		if slices.Contains(g.Voters, name) || slices.Contains(seen.Voters, name) ||
			id > 0 && (g.Has(name) || slices.Contains(seen.Learners, name)) {
			return id
		}
	}
	return slices.IndexFunc(p.view.Groups, func(g GroupSeen) bool { return !g.Confirmed })
}

func (p *planner) votesAnywhere(name string) bool {
	return slices.ContainsFunc(p.view.Groups, func(g GroupSeen) bool {
		return g.Confirmed && slices.Contains(g.Voters, name)
	})
}

func (p *planner) complete(id int, name string) bool {
	return p.view.Groups[id].Replicas[name].Complete
}

// unready returns the voters of a group, other than one, that lack data or their vote.
func (p *planner) unready(id int, ignored string) (names []string) {
	for _, name := range p.Groups[id].Voters {
		if r := p.view.Groups[id].Replicas[name]; name != ignored && !(r.Complete && r.Votes) {
			names = append(names, name)
		}
	}
	return names
}

func (p *planner) forced(name string) bool { return p.nodes[name].State == storage.NodeForced }

// lost reports whether a node counts as dead, so that its copies are to be rebuilt.
func (p *planner) lost(name string) bool {
	return p.forced(name) || p.nodes[name].Lost || p.RepairAfter > 0 && p.view.Nodes[name].SilentFor >= p.RepairAfter
}

// absent reports whether a node has been silent for longer than a move waits.
func (p *planner) absent(name string) bool {
	return p.lost(name) || p.view.Nodes[name].SilentFor >= patience
}

// usable reports whether a node may get more groups.
func (p *planner) usable(name string) bool {
	return p.nodes[name].State == storage.NodeMember && !p.absent(name) && !p.view.Nodes[name].Full
}

// urgency says how soon a node should lose its groups. It is 0 if the node may keep them.
func (p *planner) urgency(name string) int {
	switch {
	case p.lost(name):
		return 3
	case stays(p.nodes[name]):
		return 0
	case !p.view.Nodes[name].Answers:
		return 2
	}
	return 1
}

// needy returns the voter of a group that should be replaced first, or "" if all may stay.
func (p *planner) needy(id int) (name string) {
	most := 0
	for _, voter := range p.Groups[id].Voters {
		if u := p.urgency(voter); u > most {
			name, most = voter, u
		}
	}
	return name
}

// mayGo reports whether a voter can be replaced now. A voter that responds keeps its vote until the others are ready.
func (p *planner) mayGo(id int, voter string) bool {
	return !p.view.Nodes[voter].Answers || len(p.unready(id, voter)) == 0
}

// pausing returns the members that are silent but not yet lost, as during a rolling restart.
func (p *planner) pausing() (names []string) {
	for _, n := range p.Nodes {
		if n.State == storage.NodeMember && !p.view.Nodes[n.Name].Answers && !p.lost(n.Name) {
			names = append(names, n.Name)
		}
	}
	return names
}

// calm reports whether moves may begin that only improve the layout.
func (p *planner) calm() bool { return !p.queued && len(p.pausing()) == 0 }
