package layout

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
)

// world is a model of a cluster that follows its layout, slowly and with faults. A tick stands for 20 seconds.
type world struct {
	t       *testing.T
	rng     *rand.Rand
	l       *Layout
	groups  []modelGroup
	silent  map[string]time.Duration
	clutter map[string]int64 // bytes that other programs take
	zones   int
	named   int
}

type modelGroup struct {
	voters, learners []string
	whole            []string // the nodes that have all data
}

const tick, modelDiskBytes, modelGroupBytes = 20 * time.Second, 10_000, 100

func newWorld(t *testing.T, seed uint64, nodes, groups int) *world {
	w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 0)), silent: map[string]time.Duration{}, named: nodes}
	w.zones, w.clutter = []int{0, 0, 2, 3, 3, 5}[w.rng.IntN(6)], map[string]int64{}
	w.l = Spread(numbered(nodes, w.zones), groups)
	w.l.RepairAfter = 10 * tick
	for _, g := range w.l.Groups {
		w.groups = append(w.groups, modelGroup{voters: g.Voters, whole: g.Voters})
	}
	return w
}

func (w *world) up(name string) bool { return w.silent[name] == 0 }

func (w *world) quorum(voters []string) bool {
	return len(slices.DeleteFunc(slices.Clone(voters), w.up)) <= (len(voters)-1)/2
}

func (w *world) view() *View {
	v, used := &View{Nodes: map[string]Seen{}}, map[string]int64{}
	for id, g := range w.groups {
		size := modelGroupBytes * int64(bit(id > 0))
		seen := GroupSeen{w.quorum(g.voters), g.voters, g.learners, size, map[string]Replica{}}
		for _, name := range g.whole {
			if used[name] += seen.Bytes; w.up(name) && seen.Confirmed {
				seen.Replicas[name] = Replica{true, slices.Contains(g.voters, name)}
			}
		}
		v.Groups = append(v.Groups, seen)
	}
	for _, n := range w.l.Nodes {
		free := max(modelDiskBytes-used[n.Name]-w.clutter[n.Name], 0)
		v.Nodes[n.Name] = Seen{
			Answers: w.up(n.Name), SilentFor: w.silent[n.Name], DiskBytes: modelDiskBytes, FreeBytes: free,
			Full: free < modelDiskBytes/10, Wiped: n.State == storage.NodeWiping && w.up(n.Name),
		}
	}
	return v
}

// follow lets a group with a quorum approach its placement. Like a real one, it never gives up its quorum.
func (w *world) follow(g *modelGroup, p Placement) {
	if !w.quorum(g.voters) {
		return
	}
	for _, name := range slices.Concat(p.Voters, p.Learners) {
		switch {
		case !w.up(name) || slices.Contains(g.voters, name) || w.rng.IntN(3) == 0:
		case !slices.Contains(g.learners, name):
			g.learners = with(g.learners, name)
		case !slices.Contains(g.whole, name):
			g.whole = with(g.whole, name)
		case slices.Contains(p.Voters, name):
			g.voters, g.learners = with(g.voters, name), without(g.learners, name)
		}
	}
	for _, name := range g.voters {
		rest := without(g.voters, name)
		if !slices.Contains(p.Voters, name) && len(rest) >= len(p.Voters) && w.quorum(rest) {
			g.voters, g.learners = rest, with(g.learners, name)
		}
	}
	for _, name := range g.learners {
		if !p.Has(name) {
			g.learners, g.whole = without(g.learners, name), without(g.whole, name)
		}
	}
}

// step lets one tick pass, and reports whether the layout has changed.
func (w *world) step() bool {
	for name := range w.silent {
		w.silent[name] += tick
	}
	for id := range w.groups {
		w.follow(&w.groups[id], w.l.Groups[id])
	}
	if !w.quorum(w.groups[0].voters) {
		return false
	}
	before, v := w.l, w.view()
	if w.l = Plan(before, v); Equal(before, w.l) {
		return false
	}
	w.check(newPlanner(before, v), newPlanner(w.l, v))
	return true
}

// check verifies the invariants of one change by the planner.
func (w *world) check(old, now *planner) {
	var stored Layout
	if err := stored.Decode(now.Append(nil)); err != nil || !Equal(&stored, now.Layout) {
		w.t.Fatalf("the layout cannot be stored: %v", err)
	}
	begun := map[string]int{}
	for id, g := range now.Groups {
		was := old.Groups[id]
		must := func(holds bool, rule string) {
			if !holds {
				w.t.Fatalf("group %d goes from %+v to %+v, but %s\nit is %+v, and silent are %v", id, was, g, rule,
					w.groups[id], w.silent)
			}
		}
		all := slices.Concat(g.Voters, g.Learners)
		must(len(slices.Compact(slices.Sorted(slices.Values(all)))) == len(all), "no node is listed twice")
		for _, name := range slices.Concat(all, g.Leaving) {
			must((Serves(now.nodes[name]) || now.isForced(name)) && g.Has(name), "only serving nodes hold a group")
		}
		for _, name := range g.Voters {
			must(slices.Contains(was.Voters, name) || old.isComplete(id, name), "only a complete node gets a vote")
		}
		forced := slices.ContainsFunc(was.Voters, old.isForced)
		must(len(g.Voters) >= min(len(was.Voters), int(now.Copies)) || forced, "only copies and force take voters away")
		must(len(g.Voters) <= len(was.Voters) || len(g.Voters)%2 == 1 || len(g.Voters) == int(now.Copies),
			"voters grow to odd numbers")
		must(!old.survivesZoneLoss(was.Voters) || now.survivesZoneLoss(g.Voters) || forced ||
			len(g.Voters) < len(was.Voters),
			"no zone gains a majority")
		if id == 0 {
			must(countNodes(now.Layout, func(n *Node) bool { return Serves(n) && !g.Has(n.Name) }) == 0,
				"all serving nodes hold the control group")
			continue
		}
		for _, name := range slices.Concat(was.Voters, was.Learners) {
			must(g.Has(name) || old.isForced(name) || !slices.Contains(w.groups[id].voters, name) &&
				slices.ContainsFunc(g.Voters, func(voter string) bool { return old.isComplete(id, voter) }),
				"a copy is given up only if it has no vote and a voter has everything")
		}
		for _, name := range Targets(g) {
			if !was.Has(name) && !slices.Contains(w.groups[id].whole, name) {
				begun[name]++
				s := old.view.Nodes[name]
				must(begun[name] == 1, "one group moves into a node at a time")
				must(s.Answers && s.FreeBytes-modelGroupBytes >= modelDiskBytes/5, "a target responds and has room")
			}
		}
	}
	for _, n := range now.Nodes {
		for id, g := range w.groups {
			if !isPresent(&n) && (slices.Contains(g.voters, n.Name) || id > 0 && slices.Contains(g.learners, n.Name)) {
				w.t.Fatalf("%s is removed, but group %d is %+v", n.Name, id, g)
			}
		}
	}
}

// disturb lets an operator or a fault change something.
func (w *world) disturb(most int) {
	var next *Layout
	n := w.l.Nodes[w.rng.IntN(len(w.l.Nodes))]
	zone := ""
	if w.zones > 0 {
		zone = fmt.Sprint("z", w.rng.IntN(w.zones))
	}
	switch w.rng.IntN(13) {
	case 0, 1, 2:
		if w.named++; countNodes(w.l, isPresent) < most {
			name := fmt.Sprintf("n%03d", w.named)
			next, _ = Add(w.l, name, name+":2", name+":1", zone)
		}
	case 3, 4:
		next, _ = Remove(w.l, w.view(), n.Name)
	case 5:
		next, _ = Cancel(w.l, n.Name)
	case 6:
		next, _ = SetCopies(w.l, w.view(), 3+2*w.rng.IntN(2))
	case 7:
		w.silent[n.Name] += tick
	case 8:
		clear(w.silent)
	case 9:
		w.clutter[n.Name] = w.rng.Int64N(modelDiskBytes)
	case 10:
		next, _ = Move(w.l, n.Name, n.Peer, n.Client, zone)
	case 11:
		next, _ = Force(w.l, n.Name, w.up(n.Name))
	case 12:
		next, _ = SetLeaderZone(w.l, []string{"", zone}[w.rng.IntN(2)])
	}
	if next != nil {
		w.l = next
	}
}

// rest ends all faults, and waits until the layout no longer changes.
func (w *world) rest() {
	clear(w.silent)
	clear(w.clutter)
	for ticks, calm := 0, 0; calm < 25; ticks++ {
		if calm++; w.step() {
			calm = 0
		}
		if ticks > 5000 {
			w.t.Fatalf("the planner does not come to rest: %+v", w.l)
		}
	}
}

// checkRest verifies that a layout at rest is as good as the nodes allow.
func (w *world) checkRest() {
	p, progress := newPlanner(w.l, w.view()), Explain(w.l, w.view())
	members := slices.DeleteFunc(slices.Clone(p.Nodes), func(n Node) bool { return n.State != storage.NodeMember })
	var names []string
	for _, n := range members {
		names = append(names, n.Name)
	}
	for _, n := range p.Nodes {
		// Only the lack of a successor, which an operator can cause after the removal has begun, may keep a node.
		if waits := progress.Nodes[n.Name]; n.State != storage.NodeMember && isPresent(&n) {
			if !strings.Contains(waits, "no node can replace") {
				w.t.Fatalf("%+v stays, and waits for: %s", n, waits)
			}
			return
		} else if waits != "" {
			w.t.Fatalf("%s waits for: %s", n.Name, waits)
		}
	}
	if !Idle(w.l, w.view()) || progress.MovesLeft > 0 || strings.Join(progress.Groups, "") != "" {
		w.t.Fatalf("the planner rests, but is not idle: %+v", progress)
	}
	for id, g := range p.Groups {
		if slices.IndexFunc(g.Voters, p.inLeaderZone) > 0 {
			w.t.Fatalf("%+v has its leader outside zone %s", g, p.LeaderZone)
		}
		size := len(g.Voters)
		tooFew := size < targetVoterCount(size, len(members)-size, int(p.Copies)) &&
			(!p.survivesZoneLoss(g.Voters) || p.zonesCanTake(names, int(p.Copies)))
		if tooFew || id > 0 && (size > int(p.Copies) || len(g.Learners) > 0) ||
			p.zoneExcess(g.Voters, size) > 0 && p.zonesCanTake(names, size) {
			w.t.Fatalf("with %d copies on %+v, group %d rests at %+v", p.Copies, members, id, g)
		}
	}
	for _, a := range members {
		for _, b := range members {
			if len(members) >= minCopies && a.Zone == b.Zone && p.load[a.Name].groups-p.load[b.Name].groups > 1 {
				w.t.Fatalf("%s holds %+v, but %s holds %+v", a.Name, p.load[a.Name], b.Name, p.load[b.Name])
			}
		}
	}
	leads := map[string]int{}
	for _, g := range p.Groups[1:] {
		leads[g.Voters[0]]++
	}
	for _, g := range p.Groups[1:] {
		better := func(name string) bool {
			return leads[g.Voters[0]]-leads[name] > 1 && p.inLeaderZone(name) == p.inLeaderZone(g.Voters[0])
		}
		if slices.ContainsFunc(g.Voters, better) {
			w.t.Fatalf("%+v has the wrong leader, as the nodes lead %v", g, leads)
		}
	}
}

// After any changes and faults, the planner keeps its invariants at each step, and comes to rest at a balanced layout.
func TestSimulatedClusters(t *testing.T) {
	for _, c := range []struct{ first, most, groups, seeds int }{
		{1, 5, 2, testkit.Size(t, 10, 100, 5000)},
		{3, 9, 4, testkit.Size(t, 10, 100, 5000)},
		{12, 20, 12, testkit.Size(t, 2, 10, 1000)},
		{90, MaxNodes, 63, testkit.Size(t, 0, 1, 50)},
	} {
		for seed := range uint64(c.seeds) {
			t.Run(fmt.Sprintf("%d nodes, seed %d", c.first, seed), func(t *testing.T) {
				w := newWorld(t, seed, c.first, c.groups)
				for range 60 {
					w.disturb(c.most)
					for range w.rng.IntN(6) {
						w.step()
					}
				}
				w.rest()
				w.checkRest()
			})
		}
	}
}

func TestFromThreeToAHundredNodes(t *testing.T) {
	l := First(numbered(3, 0), 63)
	for _, n := range numbered(MaxNodes, 0)[3:] {
		l, _ = Add(l, n.Name, n.Peer, n.Client, "")
	}
	v := viewOf(l, "")
	for id := range v.Groups {
		v.Groups[id].Bytes = 1
	}
	p := forecast(l, v)
	for _, n := range p.Nodes {
		if held := p.load[n.Name].groups; held < 1 || held > 2 {
			t.Errorf("%s holds %d groups", n.Name, held)
		}
	}
}
