package admin

import (
	"slices"

	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/wire"
)

// NodesToUpgrade returns the nodes of older versions that keep a group below the feature level from which this version
// serves mail. Such a node either does not support that level, or is ready without it.
func (s *Status) NodesToUpgrade() (nodes []string) {
	isLow := func(level int) bool { return level != 0 && level < release.FloorLevel }
	low := slices.DeleteFunc(slices.Clone(s.Groups), func(g GroupStatus) bool { return !isLow(g.Level) })
	if len(low) == 0 {
		return nil
	}
	for _, n := range s.Nodes {
		votes := func(g GroupStatus) bool { return slices.Contains(g.Voters, n.Node) }
		if isLow(n.Level) || n.State == wire.NodeOK.String() && slices.ContainsFunc(low, votes) {
			nodes = append(nodes, n.Node)
		}
	}
	return nodes
}

// waitsForUpgrade reports whether some nodes refuse mail until others are upgraded.
func (s *Status) waitsForUpgrade() bool {
	isWaiting := func(n NodeStatus) bool { return n.State == wire.NodeStarting.String() }
	return slices.ContainsFunc(s.Nodes, isWaiting) && len(s.NodesToUpgrade()) > 0
}
