package layout

import (
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// WantedVoters returns how many voters each group needs to count as healthy. That is 0 if no node was ever removed, so
// a cluster that has always been small is healthy, and so is one that is growing.
func WantedVoters(l *Layout) int {
	if l.WantedVoters != 0 {
		return int(l.WantedVoters)
	}
	// A removal below feature level 5 has left no number, but the names of all nodes.
	departed := countNodes(l, hasDeparted)
	if departed == 0 || departed+countNodes(l, hasJoined) < minCopies || wasAlwaysSingle(l) {
		return 0
	}
	return int(l.Copies)
}

// hasJoined reports whether a node has finished joining, and may still have data and clients.
func hasJoined(n *Node) bool { return Serves(n) && n.State != storage.NodeJoining }

// hasDeparted reports whether a node was removed or forced out. It is false for one that was removed before it ever
// connected.
func hasDeparted(n *Node) bool {
	return n.State == storage.NodeForced || !isPresent(n) && (!n.Destroyed || n.FormerKey != [32]byte{})
}

// wasAlwaysSingle reports whether one voter has only ever been replaced by another. Such a cluster had one founder,
// which left with the floor 1, and its former nodes have wiped their disks. Several voters become one only by a
// recovery, after which no survivor has the floor 1 of an added node.
func wasAlwaysSingle(l *Layout) bool {
	isFormerFounder := func(n *Node) bool { return hasDeparted(n) && n.Floor == 1 }
	showsLoss := func(n *Node) bool { return hasDeparted(n) && !n.Destroyed || hasJoined(n) && n.Floor != 1 }
	return countNodes(l, isFormerFounder) == 1 && countNodes(l, showsLoss) == 0 && len(l.Groups[0].Voters) == 1
}

// recordWantedVoters records the size of a node's groups before the node leaves them.
func recordWantedVoters(l *Layout, name string) {
	wanted := max(WantedVoters(l), 1)
	for _, g := range l.Groups {
		if slices.Contains(g.Voters, name) {
			wanted = max(wanted, len(g.Voters))
		}
	}
	l.WantedVoters = min(uint8(wanted), l.Copies)
}

// AcceptVoters makes groups with this many voters count as healthy. They still grow when nodes are added, and the next
// loss of a voter counts again.
func AcceptVoters(l *Layout, voters int) (*Layout, error) {
	if voters < 1 || voters > int(l.Copies) {
		return refuse("accept-voters must be from 1 to %d, which is the number of copies", l.Copies)
	}
	l = clone(l)
	l.WantedVoters = uint8(voters)
	return l, nil
}
