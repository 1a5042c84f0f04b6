// Package layout has the rules by which nodes join and leave a cluster. Its functions are pure: they take a
// [storage.Layout] and return the next one, and never modify their arguments.
//
// An operator only changes the state of one node, or the number of copies. [Plan] does the rest, in steps that each
// depend only on the layout and on what the nodes report, so a crash only delays them. Every node holds every group.
// The nodes that do not vote are spares.
//
// A layout is a goal. The leader of each group moves towards it only by safe changes: see package raftlog.
package layout

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/storage"
)

// Layout, Node and Placement are the stored types.
type (
	Layout    = storage.Layout
	Node      = storage.LayoutNode
	Placement = storage.Placement
)

const (
	// MaxNodes limits the nodes that are not removed. Each of them gets every message from the leaders.
	MaxNodes = 16
	// leastCopies and mostCopies are the numbers of voters that an operator can ask for.
	leastCopies, mostCopies = 3, 5

	// DefaultRepairAfter and DefaultMoveRate are the settings of the first layout.
	DefaultRepairAfter = 30 * time.Minute
	DefaultMoveRate    = 50 << 20
)

// Refusal explains why an operator's change is not allowed, and what to do instead.
type Refusal string

func (r Refusal) Error() string { return string(r) }

func refuse(format string, args ...any) (*Layout, error) {
	return nil, Refusal(fmt.Sprintf(format, args...))
}

// First returns the layout that describes a cluster with these nodes and this many mail groups. All nodes vote in all
// groups.
func First(nodes []Node, groups int) *Layout {
	l := &Layout{
		Copies: uint8(max(len(nodes), leastCopies)), RepairAfter: DefaultRepairAfter, MoveRate: DefaultMoveRate,
		Nodes: slices.Clone(nodes), Groups: make([]Placement, groups+1),
	}
	sortNodes(l)
	var names []string
	for i := range l.Nodes {
		l.Nodes[i].State, names = storage.NodeMember, append(names, l.Nodes[i].Name)
	}
	placeAll(l, names)
	return l
}

// placeAll gives every group to every serving node. The voters take turns as preferred leaders.
func placeAll(l *Layout, voters []string) {
	slices.Sort(voters)
	var learners []string
	for _, n := range l.Nodes {
		if Serves(&n) && !slices.Contains(voters, n.Name) {
			learners = append(learners, n.Name)
		}
	}
	for id := range l.Groups {
		first := id % max(len(voters), 1)
		l.Groups[id] = Placement{Voters: slices.Concat(voters[first:], voters[:first]), Learners: learners}
	}
}

func sortNodes(l *Layout) {
	slices.SortFunc(l.Nodes, func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
}

func clone(l *Layout) *Layout {
	c := *l
	c.Nodes, c.Groups = slices.Clone(l.Nodes), slices.Clone(l.Groups)
	return &c
}

// Equal reports whether two layouts have the same version and content.
func Equal(a, b *Layout) bool {
	return slices.Equal(a.Append(nil), b.Append(nil))
}

// Find returns the node with a name, or nil. The result points into l.
func Find(l *Layout, name string) *Node {
	i, found := slices.BinarySearchFunc(l.Nodes, name, func(n Node, name string) int {
		return strings.Compare(n.Name, name)
	})
	if !found {
		return nil
	}
	return &l.Nodes[i]
}

// Serves reports whether a node may have data and clients, so that the cluster must take it into account.
func Serves(n *Node) bool { return n.State >= storage.NodeJoining && n.State <= storage.NodeWiping }

// Outstanding reports whether a node's disk may have data that can be read.
func Outstanding(n *Node) bool { return n.State != storage.NodeAdded && !n.Destroyed }

func present(n *Node) bool { return n.State != storage.NodeRemoved }

func stays(n *Node) bool { return n.State <= storage.NodeMember }

func votes(l *Layout, n *Node) bool { return slices.Contains(l.Groups[0].Voters, n.Name) }

func count(l *Layout, which func(*Node) bool) (n int) {
	for i := range l.Nodes {
		if which(&l.Nodes[i]) {
			n++
		}
	}
	return n
}

// Add adds a node. Repeating it changes nothing.
func Add(l *Layout, name, peer, client string) (*Layout, error) {
	l = clone(l)
	n := Find(l, name)
	switch {
	case n != nil && stays(n) && n.Peer == peer && n.Client == client:
		return l, nil
	case n != nil && n.State == storage.NodeAdded:
		return refuse("%s was added with the address %s. To correct that, first run: sealmq node rm %[1]s",
			name, n.Client)
	case n != nil && stays(n):
		return refuse("the node at %s already has the name %s: choose another name", n.Client, name)
	case n != nil && present(n):
		return refuse("%s is being removed. To keep it, run: sealmq node cancel %[1]s", name)
	case n != nil && !n.Destroyed:
		return refuse("the disk of the former node %s may still be readable. Choose another name, or destroy the "+
			"disk and run: sealmq node rm %[1]s --destroyed", name)
	case count(l, present) >= MaxNodes:
		return refuse("the cluster has the maximum of %d nodes: remove one first", MaxNodes)
	case n == nil && len(l.Nodes) >= storage.MaxLayoutNodes:
		return refuse("the cluster has had %d node names: use the name of a removed node", len(l.Nodes))
	}
	if err := checkAddresses(l, name, peer, client); err != nil {
		return nil, err
	}
	// Replica 0 belongs to "sealmq init". It would write a first configuration, and so found a cluster of its own.
	added := Node{Name: name, Peer: peer, Client: client, State: storage.NodeAdded, Floor: 1}
	if n != nil {
		added.Floor, added.FormerKey = n.Floor, n.FormerKey
		*n = added
		return l, nil
	}
	l.Nodes = append(l.Nodes, added)
	sortNodes(l)
	return l, nil
}

func checkAddresses(l *Layout, name, peer, client string) error {
	if peer == client {
		return Refusal("a node needs different addresses for clients and for other nodes")
	}
	for _, other := range l.Nodes {
		for _, address := range []string{peer, client} {
			if other.Name != name && present(&other) && (other.Peer == address || other.Client == address) {
				return Refusal(fmt.Sprintf("%s already uses the address %s: choose another one", other.Name, address))
			}
		}
	}
	return nil
}

func unknown(name string) (*Layout, error) {
	return refuse("the cluster has no node %s. To list its nodes, run: sealmq node ls", name)
}

// Move changes the addresses of a node. Another node may still be listed with them, as when two nodes swap theirs.
func Move(l *Layout, name, peer, client string) (*Layout, error) {
	l = clone(l)
	n := Find(l, name)
	if n == nil || !present(n) {
		return unknown(name)
	}
	n.Peer, n.Client = peer, client
	return l, nil
}

// Remove makes a node leave. It refuses if too few nodes would remain for the present voters.
func Remove(l *Layout, name string) (*Layout, error) {
	l = clone(l)
	n := Find(l, name)
	switch {
	case n == nil:
		return unknown(name)
	case !stays(n):
		return l, nil
	case n.State == storage.NodeAdded: // nobody has given it any data
		n.State, n.Destroyed = storage.NodeRemoved, true
		return l, nil
	}
	n.State = storage.NodeLeaving
	needed, left := min(len(l.Groups[0].Voters), int(l.Copies)), count(l, stays)
	if !votes(l, n) || left >= needed {
		return l, nil
	}
	cure := "Add a node first: sealmq node add NAME=HOST:PORT"
	if needed > leastCopies && left >= leastCopies {
		cure += fmt.Sprintf(". Or keep fewer copies: sealmq cluster set copies=%d", leastCopies)
	}
	return refuse("each group has %d voters, but only %d nodes would remain without %s. %s", needed, left, name, cure)
}

// Force removes a dead node without a successor. answers says whether the node has responded recently.
func Force(l *Layout, name string, answers bool) (*Layout, error) {
	l = clone(l)
	n := Find(l, name)
	switch {
	case n == nil:
		return unknown(name)
	case n.State == storage.NodeAdded:
		return Remove(l, name)
	case !Serves(n):
		return l, nil
	case answers:
		return refuse("%s is responding, and --force is for dead nodes. Omit --force, or stop the node first", name)
	}
	n.State = storage.NodeForced
	return l, nil
}

// Destroy records an operator's word that the disk of a removed node cannot be read.
func Destroy(l *Layout, name string) (*Layout, error) {
	l = clone(l)
	n := Find(l, name)
	switch {
	case n == nil:
		return unknown(name)
	case present(n) && n.State != storage.NodeForced:
		return refuse("%s is still a node of the cluster. If it is dead, add --force", name)
	}
	n.Destroyed = true
	return l, nil
}

// Cancel takes back a removal that is not finished.
func Cancel(l *Layout, name string) (*Layout, error) {
	l = clone(l)
	n := Find(l, name)
	switch {
	case n == nil:
		return unknown(name)
	case n.State == storage.NodeAdded:
		return refuse("%s is not being removed. To take back its addition, run: sealmq node rm %[1]s", name)
	case stays(n):
		return l, nil
	case n.State == storage.NodeWiping || !present(n) || n.Destroyed:
		return refuse("it is too late to keep %s. When it is removed, add it again: sealmq node add %[1]s=%s",
			name, n.Client)
	}
	n.State = storage.NodeJoining // it may have been joining before
	return l, nil
}

// SetCopies sets the number of voters of each group.
func SetCopies(l *Layout, copies int) (*Layout, error) {
	l = clone(l)
	switch nodes := count(l, stays); {
	case copies != leastCopies && copies != mostCopies:
		return refuse("copies must be %d or %d", leastCopies, mostCopies)
	case copies > int(l.Copies) && nodes < copies:
		return refuse("%d copies need %[1]d nodes, but the cluster has %d. Add nodes first: sealmq node add "+
			"NAME=HOST:PORT", copies, nodes)
	}
	l.Copies = uint8(copies)
	return l, nil
}
