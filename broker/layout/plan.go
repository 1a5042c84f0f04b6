package layout

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/storage"
)

// Seen is what the planner knows about a node.
type Seen struct {
	Answers  bool // it has responded just now
	Outdated bool // it does not support the cluster's feature level
	Seeding  bool // it is copying a snapshot, and so does not follow the layout
	Full     bool // its disk is nearly full
	// Complete means that it has all entries and all bodies, and its votes if it should have any.
	Complete bool
	Wiped    bool // it has destroyed its keys
	// Votes is true if it votes in the committed configuration of any group, and Replica is its highest replica number
	// in these configurations.
	Votes   bool
	Replica uint64
	Key     [32]byte // the hash of its peer key; zero if that is unknown
}

// Settled reports whether [Plan] has nothing to do, whatever the nodes report.
func Settled(l *Layout) bool {
	for _, n := range l.Nodes {
		if n.State != storage.NodeMember && n.State != storage.NodeRemoved {
			return false
		}
	}
	voters := len(l.Groups[0].Voters)
	return voters == wantedVoters(l, voters, count(l, present)-voters)
}

// wantedVoters returns how many voters a layout should have, given its voters and the spares that could vote. Voters
// are added only up to an odd number, because an even number tolerates no more failures and has more that can fail.
func wantedVoters(l *Layout, voters, spares int) int {
	wanted := min(voters+spares, int(l.Copies))
	if wanted > voters && wanted%2 == 0 && wanted < int(l.Copies) {
		wanted--
	}
	return wanted
}

// Plan returns the next layout. It equals l if nothing can be done at present.
func Plan(l *Layout, seen map[string]Seen) *Layout {
	next := clone(l)
	for i := range next.Nodes {
		advance(l, &next.Nodes[i], seen)
	}
	chooseVoters(next, seen)
	return next
}

// advance moves a node to its next state, if it is ready for that.
func advance(l *Layout, n *Node, seen map[string]Seen) {
	s := seen[n.Name]
	voters, lacking := len(l.Groups[0].Voters), len(incompleteVoters(l, seen))
	switch relieved := !votes(l, n) && !s.Votes; {
	case n.State == storage.NodeAdded && s.Answers && !s.Outdated:
		n.State = storage.NodeJoining
	case n.State == storage.NodeJoining && s.Complete && !s.Full:
		n.State = storage.NodeMember
	case n.State == storage.NodeLeaving && relieved && s.Answers && !s.Seeding && lacking == 0:
		n.State = storage.NodeWiping
	case n.State == storage.NodeWiping && s.Votes && !s.Wiped: // the cluster was recovered from this node
		n.State = storage.NodeLeaving
	case n.State == storage.NodeWiping && relieved && s.Wiped,
		n.State == storage.NodeForced && relieved && voters-lacking > voters/2:
		n.State, n.Destroyed = storage.NodeRemoved, n.Destroyed || s.Wiped
		n.Floor, n.FormerKey = max(n.Floor, s.Replica+1), s.Key
	}
}

func incompleteVoters(l *Layout, seen map[string]Seen) (names []string) {
	for _, n := range l.Nodes {
		if votes(l, &n) && !seen[n.Name].Complete {
			names = append(names, n.Name)
		}
	}
	return names
}

// chooseVoters passes votes from nodes that leave to spares, and approaches the number of copies. Silence alone takes
// no vote away.
func chooseVoters(l *Layout, seen map[string]Seen) {
	var voters, spares []*Node
	voter := map[string]bool{}
	for _, name := range l.Groups[0].Voters {
		voter[name] = true
	}
	defer func() { placeAll(l, slices.Collect(maps.Keys(voter))) }()
	for i := range l.Nodes {
		switch n := &l.Nodes[i]; {
		case voter[n.Name] && n.State == storage.NodeForced && len(voter) > 1:
			delete(voter, n.Name)
		case voter[n.Name]:
			voters = append(voters, n)
		case n.State == storage.NodeMember && seen[n.Name].Complete && !seen[n.Name].Full:
			spares = append(spares, n)
		}
	}
	dispensable := func(n *Node) int {
		switch {
		case !stays(n):
			return 2
		case !seen[n.Name].Complete:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(voters, func(a, b *Node) int { return dispensable(a) - dispensable(b) })
	for ; len(voters) > int(l.Copies); voters = voters[:len(voters)-1] {
		delete(voter, voters[len(voters)-1].Name)
	}
	for _, n := range voters {
		if !stays(n) && len(spares) > 0 {
			delete(voter, n.Name)
			voter[spares[0].Name], spares = true, spares[1:]
		}
	}
	for _, n := range spares[:wantedVoters(l, len(voters), len(spares))-len(voters)] {
		voter[n.Name] = true
	}
}

// WaitsFor explains why a node has not reached its final state and role. It returns "" if the node has.
func WaitsFor(l *Layout, n *Node, seen map[string]Seen) string {
	s, lacking := seen[n.Name], incompleteVoters(l, seen)
	switch {
	case !present(n):
		return ""
	case n.State == storage.NodeAdded && s.Outdated:
		return "it runs an older version: upgrade it"
	case n.State == storage.NodeAdded:
		return fmt.Sprintf("it has not connected: start it, and check that the other nodes can reach %s", n.Peer)
	case n.State == storage.NodeForced && (votes(l, n) || s.Votes):
		return "the groups are taking its votes away, which needs a quorum"
	case n.State == storage.NodeForced:
		return "a majority of the voters must have all data, and these do not: " + strings.Join(lacking, ", ")
	case !s.Answers && n.State == storage.NodeMember && votes(l, n) == s.Votes:
		return ""
	case !s.Answers:
		return fmt.Sprintf("it does not respond: start it, or if it is dead, run: sealmq node rm %s --force", n.Name)
	case !stays(n) && !votes(l, n) && s.Seeding:
		return fmt.Sprintf("it cannot destroy its keys before it has copied a snapshot. If that does not finish, stop "+
			"it and run: sealmq node rm %s --force", n.Name)
	case n.State == storage.NodeWiping:
		return "it is destroying its keys"
	case n.State == storage.NodeJoining && s.Full:
		return "its disk is too small or nearly full: free some space, or remove the node"
	case n.State == storage.NodeJoining:
		return "it is copying the data"
	case n.State == storage.NodeLeaving && votes(l, n):
		return "no spare with all data can take its votes yet: see the other nodes, or add one"
	case votes(l, n) && !s.Complete:
		return "it is catching up and getting its votes"
	case votes(l, n):
		return ""
	case (s.Votes || n.State == storage.NodeLeaving) && len(lacking) > 0:
		return "all voters must respond and have their data and votes, and these do not: " + strings.Join(lacking, ", ")
	case s.Votes || n.State == storage.NodeLeaving:
		return "it is passing its votes on"
	}
	return ""
}
