package node

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/release"
)

// A node applies the entries of every feature level, but proposes commands only from [release.FloorLevel] on. Below it,
// a group runs Raft and transfers snapshots, and the only command that its leader proposes is the one that raises it.
// Nothing outside the state machine therefore needs rules for the lower levels.

// firstReportsWait is how long a node that has just started waits for the reports of all others, before it takes the
// silent ones for stopped.
const firstReportsWait = 2 * reportInterval

// ownLevel returns the highest feature level that this node supports.
func (n *Node) ownLevel() uint8 { return cmp.Or(n.o.Testing.Level, machine.Level) }

// isBelowFloor reports whether the replica has yet to apply the entry that raises its group to the floor.
func (g *Group) isBelowFloor() bool { return g.rules.Level() < release.FloorLevel }

// checkFloor returns [ErrBelowFloor] if the group is below the floor, or the control group, whose grants and audit log
// it needs.
func (g *Group) checkFloor() error {
	if g.isBelowFloor() || g.node.control.isBelowFloor() {
		return ErrBelowFloor
	}
	return nil
}

// BelowFloor reports whether a group that this node holds is below the floor.
func (n *Node) BelowFloor() bool { return n.anyGroup((*Group).isBelowFloor) }

// raiseGroups raises the groups below the floor that this node leads, or logs the nodes that prevent it. It reports
// whether any group of this node is below the floor.
func (n *Node) raiseGroups(reports map[string]report, running time.Duration) (waiting bool) {
	if !n.BelowFloor() {
		return false
	}
	levels := map[string]uint8{n.o.Node: n.ownLevel()}
	for node, r := range reports {
		levels[node] = r.level
	}
	if outdated := listOutdated(levels); len(outdated) > 0 {
		n.repeated.Warn("this node serves no mail until the nodes that run an older version are upgraded",
			"nodes", strings.Join(outdated, ","), "needs_level", release.FloorLevel)
		return true
	}
	if len(levels) < len(n.Members()) && running < firstReportsWait {
		return true
	}
	for g := range n.heldGroups() {
		if g.isBelowFloor() {
			g.raiseIfLeading(levels)
		}
	}
	return true
}

// listOutdated returns the nodes that would exit if their groups were raised to the floor.
func listOutdated(levels map[string]uint8) []string {
	isCurrent := func(node string) bool { return levels[node] >= release.FloorLevel }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(levels)), isCurrent)
}

// raiseIfLeading proposes to raise the group, at most once in a report interval. levels has the answering nodes, none
// of which is outdated.
func (g *Group) raiseIfLeading(levels map[string]uint8) {
	n := g.node
	if err := g.checkElected(); err != nil {
		if leader := g.Leader(); leader != "" && leader != n.o.Node && time.Since(n.opened) > silentAfter {
			n.repeated.Warn("this node serves no mail until the leader of a group is upgraded too",
				"group", g.id, "leader", leader)
		}
		return
	}
	voters, _ := g.configuredNodes()
	level, ok := chooseLevel(levels, voters, g.isNew())
	if !ok || time.Since(g.raisedAt) < reportInterval {
		return
	}
	if !g.isNew() {
		n.log.Info("raising the feature level; older versions can no longer open the data", "group", g.id,
			"from", g.Level(), "to", level)
	}
	g.raisedAt = time.Now()
	g.proposer.addNow(Command{(&machine.Raise{Level: level}).Append, Nobody{}})
}

// isNew reports whether the group has never applied a command.
func (g *Group) isNew() bool { return g.rules.TimeMillis() == 0 }

// chooseLevel returns the level to which a group below the floor is raised. ok is false until a majority of its voters
// has answered. A new group takes the highest level that all answering nodes support. Any other takes the floor, so
// that its nodes can return to the previous release until an operator finishes the upgrade.
func chooseLevel(levels map[string]uint8, voters []string, isNew bool) (level uint8, ok bool) {
	answering := 0
	for _, voter := range voters {
		if levels[voter] >= release.FloorLevel {
			answering++
		}
	}
	level = release.FloorLevel
	if isNew {
		level = slices.Min(slices.Collect(maps.Values(levels)))
	}
	return level, 2*answering > len(voters)
}
