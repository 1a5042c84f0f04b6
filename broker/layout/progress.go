package layout

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/storage"
)

// installTimeout is how long a new node may be silent while it installs its snapshot, before it seems to have failed.
const installTimeout = 15 * time.Second

const addNodeCommand = "sealmq node add NAME=HOST:PORT"

// forecastSteps bounds a forecast. Moving every copy of every group, one after the other, takes fewer steps.
const forecastSteps = 2000

// forecast runs the planner until it rests, assuming that every move between nodes that respond succeeds.
func forecast(from *Layout, v *View) *planner {
	l, assumed := from, v.predictAfter(from, from)
	for range forecastSteps {
		next := Plan(l, assumed)
		if Equal(l, next) {
			break
		}
		l, assumed = next, v.predictAfter(from, next)
	}
	return newPlanner(l, assumed)
}

// explainObstacle explains why a group has no successor for a voter, or no further voter if voter is "".
func (p *planner) explainObstacle(id int, voter string) string {
	g := p.Groups[id]
	size, staying := len(g.Voters), without(g.Voters, voter)
	if voter == "" {
		size = int(p.Copies)
	}
	var disk, zone, other string
	for _, n := range p.Nodes {
		switch s := p.view.Nodes[n.Name]; {
		case !isStaying(&n) || n.Lost || slices.Contains(g.Voters, n.Name):
		case p.survivesZoneLoss(g.Voters) && p.zoneExcess(with(staying, n.Name), size) > 0:
			zone = n.Zone
		case s.Full:
			disk = fmt.Sprintf("the disk of %s is nearly full", n.Name)
		case !p.hasRoom(id, n.Name):
			disk = fmt.Sprintf("with its %s, the disk of %s would have %s of %s in use, which is more than %d %%",
				human.Bytes(p.view.Groups[id].Bytes), n.Name, human.Bytes(p.usedBytesWith(id, n.Name)),
				human.Bytes(s.DiskBytes), fillPercent)
		case n.State != storage.NodeMember || !s.Answers:
			other = n.Name
		default:
			if voter == "" && n.Zone != "" { // it fits, but one more is needed, and that would crowd its zone
				zone = cmp.Or(zone, n.Zone)
			}
		}
	}
	switch {
	case other != "":
		return fmt.Sprintf("it waits for %s to respond and to become a member", other)
	case disk != "":
		return disk + ". Free some space, or add a node: " + addNodeCommand
	case zone != "":
		return fmt.Sprintf("zone %s would have more than %d of its %d voters, so the group would not survive the loss "+
			"of that zone. Add a node in another zone: %s --zone ZONE", zone, maxPerZone(size), size, addNodeCommand)
	}
	return "no other node is left to take it. Add a node: " + addNodeCommand
}

// Progress explains what the nodes and the groups are waiting for. An empty text means that nothing is to come.
type Progress struct {
	Nodes  map[string]string
	Groups []string
	// MovesLeft is the number of copies that are still to be made, and BytesLeft is their size.
	MovesLeft int
	BytesLeft int64
}

// Explain returns what separates a cluster from the layout at which the planner will rest.
func Explain(l *Layout, v *View) Progress {
	p := newPlanner(l, v)
	// A node that is restarting delays the moves, but does not change their outcome.
	end := forecast(l, v.assumeResponding(l, func(n *Node) bool {
		return Serves(n) && isStaying(n) && !p.isLost(n.Name)
	}))
	progress := Progress{Nodes: map[string]string{}}
	coming := map[string][]int{}
	for id, g := range l.Groups {
		var newcomers []string
		for _, name := range end.Groups[id].Voters {
			if !slices.Contains(g.Voters, name) {
				newcomers = append(newcomers, name)
				coming[name] = append(coming[name], id)
				if !p.isComplete(id, name) && id > 0 {
					progress.MovesLeft++
					progress.BytesLeft += v.Groups[id].Bytes
				}
			}
		}
		changes := len(newcomers) > 0 || len(end.Groups[id].Voters) != len(g.Voters)
		progress.Groups = append(progress.Groups, p.explainGroup(id, newcomers, changes))
	}
	for _, n := range l.Nodes {
		progress.Nodes[n.Name] = p.explainNode(&n, coming[n.Name], progress.Groups)
	}
	return progress
}

// explainGroup explains the state of a group. changes says whether its voters will change, and newcomers are the nodes
// that will then be new among them.
func (p *planner) explainGroup(id int, newcomers []string, changes bool) string {
	g, seen, needy := p.Groups[id], p.view.Groups[id], p.voterToReplace(id)
	var targets []string
	if id > 0 {
		targets = Targets(g)
	}
	copying := slices.IndexFunc(targets, func(name string) bool { return !p.isComplete(id, name) })
	from := cmp.Or(moveSource(g), needy)
	unready := p.unreadyVoters(id, from)
	extra := except(seen.Voters, g.Voters)
	shrinks := changes && len(newcomers) == 0
	ending := len(extra) > 0 || len(g.Leaving) > bit(moveSource(g) != "")
	switch {
	case p.view.lacksQuorum(p.Layout, id):
		return "it has no leader: " + p.view.whyNoQuorum(p.Layout, id)
	case !changes && !ending && len(targets) == 0 && needy == "":
		return ""
	case !seen.Confirmed:
		return "it is electing a leader"
	case copying >= 0 && !p.view.Nodes[targets[copying]].Answers:
		return fmt.Sprintf("%s should copy it, but does not respond", targets[copying])
	case copying >= 0 && from != "":
		return fmt.Sprintf("%s is copying it, to replace %s", targets[copying], from)
	case copying >= 0:
		return fmt.Sprintf("%s is copying it", targets[copying])
	case needy != "" && !shrinks && len(targets) == 0 && p.chooseSuccessor(id, needy) == "":
		return fmt.Sprintf("no node can replace %s: %s", needy, p.explainObstacle(id, needy))
	case len(unready) > 0 && (ending || from != "" && !p.canReplaceNow(id, from)):
		return "all voters must respond and have their data and votes, and these do not: " + strings.Join(unready, ", ")
	case ending || !changes:
		return "its votes are being passed on"
	case from == "" && len(p.silentMembers()) > 0:
		return "it does not move while these nodes do not respond: " + strings.Join(p.silentMembers(), ", ")
	case len(newcomers) > 0:
		return "it waits for its turn to move to " + strings.Join(newcomers, ", ")
	}
	return "it is giving up voters"
}

// explainNode explains why a node has not reached its final state, or lacks the groups that are coming to it.
func (p *planner) explainNode(n *Node, coming []int, groups []string) string {
	s := p.view.Nodes[n.Name]
	about := func(id int) string {
		return fmt.Sprintf("group %d: %s", id, cmp.Or(groups[id], "it has not confirmed its configuration yet"))
	}
	var held, unready []int // held has the groups with running moves first
	for id, g := range p.Groups {
		if slices.Contains(g.Leaving, n.Name) {
			held = slices.Insert(held, 0, id)
		} else if id > 0 && g.Has(n.Name) {
			held = append(held, id)
		}
		if slices.Contains(p.unreadyVoters(id, ""), n.Name) && p.view.Groups[id].Confirmed {
			unready = append(unready, id)
		}
	}
	switch {
	case !isPresent(n):
		return ""
	case n.State == storage.NodeAdded && s.Outdated:
		return "it runs an older version: upgrade it"
	case n.State == storage.NodeAdded:
		return fmt.Sprintf("it has not connected: start it, and check that the other nodes can reach %s. If it is "+
			"running, their logs say why they refuse it, for example because it belongs to another cluster", n.Peer)
	case !s.Answers && n.Lost && n.State != storage.NodeForced:
		return fmt.Sprintf("a recovery has given up its data: reseed it, or remove it: sealmq node rm %s "+
			"--force", n.Name)
	case !s.Answers && n.State == storage.NodeMember && len(coming) == 0:
		return ""
	case !s.Answers && n.State == storage.NodeJoining && s.Seeding && s.SilentFor < installTimeout:
		return "it is copying the control group"
	case !s.Answers && n.State != storage.NodeForced && (isStaying(n) || len(held) == 0):
		return fmt.Sprintf("it does not respond: start it, or if it is dead, remove it: sealmq node rm %s "+
			"--force", n.Name)
	case n.State == storage.NodeJoining && s.Full:
		return "its disk is too small or nearly full: free some space, or remove the node"
	case n.State == storage.NodeJoining:
		return "it is copying the control group"
	case !isStaying(n) && len(held) > 0:
		return fmt.Sprintf("it has %s to pass on; %s", groupCount(len(held)), about(held[0]))
	case !isStaying(n) && p.findGroupNeeding(n.Name) >= 0:
		return "all groups must confirm that they do not need it; " + about(p.findGroupNeeding(n.Name))
	case n.State == storage.NodeLeaving && s.Seeding:
		return fmt.Sprintf("it cannot destroy its keys before it has copied the control group. If that does not "+
			"finish, stop it and remove it: sealmq node rm %s --force", n.Name)
	case n.State == storage.NodeForced:
		return "its removal is being recorded"
	case !isStaying(n):
		return "it is destroying its keys"
	case len(coming) > 0:
		running := slices.IndexFunc(coming, func(id int) bool {
			return id > 0 && p.Groups[id].Has(n.Name) && !p.isComplete(id, n.Name)
		})
		return fmt.Sprintf("it has %s to take; %s", groupCount(len(coming)), about(coming[max(running, 0)]))
	case len(unready) > 0:
		return fmt.Sprintf("it is catching up and getting its vote in group %d", unready[0])
	}
	return ""
}

// groupCount returns a number of groups as text, such as "1 group" or "3 groups".
func groupCount(n int) string {
	if n == 1 {
		return "1 group"
	}
	return fmt.Sprintf("%d groups", n)
}
