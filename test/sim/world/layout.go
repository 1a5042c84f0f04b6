package world

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/storage"
)

// The checks in this file are written from docs/operating/nodes.md. They do not ask package layout, whose work they
// judge.

// layoutWithin is how long all moves may take once the faults have stopped.
const layoutWithin = healthyWithin

// Layout returns the newest layout that a running node has applied. Its version is 0 if there is none.
func (w *World) Layout() (newest storage.Layout) {
	for _, n := range w.Nodes() {
		if p := n.serving(); p != nil && p.inner.LayoutVersion() > newest.Version {
			if l, err := p.inner.Control().Rows().Layout(); err == nil && l.Version > newest.Version {
				newest = l
			}
		}
	}
	return newest
}

// Listed returns the node's entry in [World.Layout], or the zero value.
func (n *Node) Listed() storage.LayoutNode {
	for _, listed := range n.world.Layout().Nodes {
		if listed.Name == n.Name {
			return listed
		}
	}
	return storage.LayoutNode{}
}

// PreferredLeader returns the node that should lead a group of a cluster that is at rest.
func (w *World) PreferredLeader(group int) *Node {
	nodes, name := w.Nodes(), w.Layout().Groups[group].Voters[0]
	return nodes[slices.IndexFunc(nodes, func(n *Node) bool { return n.Name == name })]
}

var (
	layoutReached = Declare("wanted layout reached")
	spreadChecked = Declare(NodesPrefix + "layout reached in which nodes lack groups")
	fiveChecked   = DeclareRare(NodesPrefix + "layout reached with five copies on more nodes")
	zonesChecked  = DeclareRare(NodesPrefix + "layout reached over three zones with more nodes than copies")
)

// AwaitLayout waits until the cluster is healthy and at rest: the layout lists exactly the operator's machines and
// follows the documented rules, and each node holds exactly the groups that it is given, with their votes. It fails the
// run if that takes too long, so the operator must have stopped changing nodes.
func (w *World) AwaitLayout(ctx context.Context) bool {
	problem := ""
	if !Poll(ctx, layoutWithin, func() bool { problem = w.unsettled(); return problem == "" }) {
		if ctx.Err() == nil {
			w.Failf("the wanted layout is not reached after %v: %s\n%s", layoutWithin, problem, w.explainLayout())
		}
		return false
	}
	l := w.Layout()
	w.Count(layoutReached)
	if copies := len(l.Groups[1].Voters); copies >= 3 && copies < len(w.Nodes()) {
		w.Count(spreadChecked)
		if copies == 5 {
			w.Count(fiveChecked)
		}
		if len(w.zoneSizes()) >= 3 {
			w.Count(zonesChecked)
		}
	}
	return w.AwaitHealthy(ctx)
}

// explainLayout returns what "sealmq node ls" knows.
func (w *World) explainLayout() string {
	ctx, cancel := context.WithTimeout(w.ctx, 30*time.Second)
	defer cancel()
	shown, err := admin.New(w.Admin()).Layout(ctx)
	if err != nil {
		return err.Error()
	}
	shown.Settings = nil
	return fmt.Sprintf("%+v", *shown)
}

// unsettled says what [World.AwaitLayout] would wait for, or returns "".
func (w *World) unsettled() string {
	l, nodes := w.Layout(), w.Nodes()
	if l.Version == 0 {
		return "no running node has a layout"
	}
	if problem := w.wrongNodes(&l); problem != "" {
		return problem
	}
	if problem := w.wrongPlacement(&l); problem != "" {
		return problem
	}
	for _, n := range nodes {
		p := n.serving()
		if p == nil {
			return n.Name + " is not running"
		}
		if problem := p.wrongHoldings(&l); problem != "" {
			return n.Name + " " + problem
		}
	}
	return ""
}

// wrongNodes compares the nodes of a layout with the machines.
func (w *World) wrongNodes(l *storage.Layout) string {
	listed := slices.DeleteFunc(slices.Clone(l.Nodes), func(n storage.LayoutNode) bool {
		return n.State == storage.NodeRemoved
	})
	nodes := w.Nodes()
	for _, n := range nodes {
		m, zone := n.Member(), n.Options().Zone
		if !slices.ContainsFunc(listed, func(is storage.LayoutNode) bool {
			return is.Name == n.Name && is.State == storage.NodeMember && is.Client == m.Client && is.Peer == m.Peer &&
				is.Zone == zone
		}) {
			return fmt.Sprintf("%s is not listed as a member at %s in zone %q", n.Name, m.Client, zone)
		}
	}
	if len(listed) != len(nodes) {
		return fmt.Sprintf("%d nodes are listed instead of %d", len(listed), len(nodes))
	}
	return ""
}

// wrongPlacement checks the number of copies, the zones and the balance.
func (w *World) wrongPlacement(l *storage.Layout) string {
	nodes, copies := w.Nodes(), int(l.Copies)
	least := copies
	if len(nodes) < 3 { // A second node votes if it was restored together with the first.
		least, copies = 1, len(nodes)
	}
	if copies == 4 && len(w.zoneSizes()) == 3 { // With a fourth voter, one zone could stop the group.
		least = 3
	}
	zoneOf, held := map[string]string{}, map[string]int{}
	for _, n := range nodes {
		zoneOf[n.Name] = n.Options().Zone
	}
	if control := l.Groups[0]; len(control.Voters)+len(control.Learners) != len(nodes) ||
		len(control.Voters) < least || len(control.Leaving) > 0 {
		return fmt.Sprintf("the control group has %+v", control)
	}
	for group, p := range l.Groups {
		if group > 0 && (len(p.Voters) < least || len(p.Voters) > copies || len(p.Learners)+len(p.Leaving) > 0) {
			return fmt.Sprintf("group %d has %+v instead of %d voters", group, p, copies)
		}
		inZone := map[string]int{}
		for _, name := range p.Voters {
			inZone[zoneOf[name]]++
			held[name] += min(group, 1)
		}
		most := slices.Max(slices.Collect(maps.Values(inZone)))
		if most > len(p.Voters)/2 && w.zonesAllow(len(p.Voters)) {
			return fmt.Sprintf("one zone has a majority of group %d: %v", group, p.Voters)
		}
	}
	for _, a := range nodes {
		for _, b := range nodes {
			if zoneOf[a.Name] == zoneOf[b.Name] && held[a.Name] > held[b.Name]+1 && copies > 2 {
				return fmt.Sprintf("%s has %d mail groups, and %s has %d", a, held[a.Name], b, held[b.Name])
			}
		}
	}
	return ""
}

// zoneSizes returns the number of nodes in each zone.
func (w *World) zoneSizes() map[string]int {
	sizes := map[string]int{}
	for _, n := range w.Nodes() {
		sizes[n.Options().Zone]++
	}
	return sizes
}

// zonesAllow reports whether so many voters can be placed without a majority in one zone.
func (w *World) zonesAllow(voters int) bool {
	room := 0
	for _, size := range w.zoneSizes() {
		room += min(size, voters/2)
	}
	return room >= voters && len(w.zoneSizes()) >= 3
}

// wrongHoldings compares the replicas and the stores of a node with a layout.
func (p *process) wrongHoldings(l *storage.Layout) string {
	name := p.node.Name
	holdings := p.inner.Holdings(name)
	for group, wanted := range l.Groups {
		at := slices.IndexFunc(holdings, func(h node.Holding) bool { return int(h.Group) == group })
		switch {
		case wanted.Has(name) != (at >= 0):
			return fmt.Sprintf("has the replicas %+v, but group %d belongs on %+v", holdings, group, wanted)
		case at < 0:
			if remains, err := p.opened.Stores.Remains(uint16(group)); remains || err != nil {
				return fmt.Sprintf("keeps rows, secrets or bodies of group %d, which it does not hold (%v)", group, err)
			}
		case !slices.Equal(sorted(holdings[at].Voters), sorted(wanted.Voters)):
			return fmt.Sprintf("has the voters %v in group %d instead of %v", holdings[at].Voters, group, wanted.Voters)
		case holdings[at].Vote != slices.Contains(wanted.Voters, name) || holdings[at].LacksBodies:
			return fmt.Sprintf("has %+v, but the voters should be %v", holdings[at], wanted.Voters)
		}
	}
	return ""
}

func sorted(names []string) []string { return slices.Sorted(slices.Values(names)) }

// MayLoseAny reports whether all nodes are running, and every group has at least three voters.
func (w *World) MayLoseAny() bool {
	covered, nodes := map[uint16]bool{}, w.Nodes()
	// A node that has just started can still show the voters from before a removal.
	gone := func(name string) bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool { return n.Name == name })
	}
	for _, n := range nodes {
		p := n.serving()
		if p == nil {
			return false
		}
		for _, h := range p.inner.Holdings(n.Name) {
			if h.Vote && (len(h.Voters) < 3 || slices.ContainsFunc(h.Voters, gone)) {
				return false
			} else if h.Vote {
				covered[h.Group] = true
			}
		}
	}
	if len(covered) <= w.Groups() {
		return false
	}
	w.redundant.Store(true)
	return true
}

// Dispensable returns as many of the candidates as all groups can do without. Earlier candidates come first. If the
// nodes have changed, it waits a moment for nodes that are down, because only they know their votes.
func (w *World) Dispensable(ctx context.Context, candidates []*Node) (away []*Node) {
	if w.unchanged() {
		return candidates[:len(candidates)/2]
	}
	if !Poll(ctx, 5*time.Second, w.MayLoseAny) {
		return nil
	}
	if w.unsettled() != "" {
		return candidates[:1]
	}
	groups := w.Layout().Groups
	lost := make([]int, len(groups))
	for _, n := range candidates {
		next, fits := slices.Clone(lost), true
		for i, p := range groups {
			if slices.Contains(p.Voters, n.Name) {
				next[i]++
			}
			fits = fits && 2*next[i] < len(p.Voters)
		}
		if fits {
			away, lost = append(away, n), next
		}
	}
	return away
}

// unchanged reports whether every node votes in every group throughout the run.
func (w *World) unchanged() bool { return !w.Changing && (w.Config.Nodes == 3 || w.Config.Nodes == 5) }
