// Package layout decides which nodes hold which groups. Its functions are pure: they take a [storage.Layout] and a
// [View] of the cluster, return the next layout, and never modify their arguments.
//
// An operator only changes the state of one node, or a setting. [Plan] does the rest, in steps that each depend only on
// the layout and on what the nodes report, so a crash only delays them. Every node holds the control group, and each
// mail group lives on as many nodes as the cluster keeps copies.
//
// A layout is a goal. The leader of each group moves towards it only by safe changes: see package raftlog.
package layout

import (
	"bytes"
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
	// MaxNodes limits the nodes that are not removed. Each of them is connected to all others.
	MaxNodes = 100
	// minCopies and maxCopies are the numbers of voters that an operator can ask for.
	minCopies, maxCopies = 3, 5

	// DefaultRepairAfter and DefaultMoveRate are the settings of the first layout.
	DefaultRepairAfter = 30 * time.Minute
	DefaultMoveRate    = 50 << 20
	minRepairAfter     = 10 * time.Second
	minMoveRate        = 64 << 10
)

// First returns the layout that describes a cluster with these nodes and this many mail groups. All nodes vote in all
// groups, and take turns as preferred leaders.
func First(nodes []Node, groups int) *Layout {
	l := &Layout{
		Copies: uint8(max(len(nodes), minCopies)), RepairAfter: DefaultRepairAfter, MoveRate: DefaultMoveRate,
		Nodes: slices.Clone(nodes), Groups: make([]Placement, groups+1),
	}
	sortNodes(l)
	var names []string
	for i := range l.Nodes {
		l.Nodes[i].State = storage.NodeMember
		names = append(names, l.Nodes[i].Name)
	}
	for id := range l.Groups {
		first := id % max(len(names), 1)
		l.Groups[id].Voters = slices.Concat(names[first:], names[:first])
	}
	return l
}

// Spread returns the layout at which a new cluster with these nodes and this many mail groups comes to rest.
func Spread(nodes []Node, groups int) *Layout {
	l := First(nodes, groups)
	l.Copies = NewCopies(len(nodes))
	v := &View{map[string]Seen{}, make([]GroupSeen, len(l.Groups))}
	return forecast(l, v.assumeResponding(l, isStaying)).Layout
}

// NewCopies returns the number of copies that a new cluster with this many nodes keeps.
func NewCopies(nodes int) uint8 {
	if nodes > maxCopies {
		return minCopies
	}
	return uint8(max(nodes, minCopies))
}

// CopySettings gives a layout those values of "sealmq cluster set" that a new or restored cluster starts with.
func CopySettings(to, from *Layout) {
	to.Copies = from.Copies
	to.RepairAfter = from.RepairAfter
	to.MoveRate = from.MoveRate
}

// Restore returns the first layout of a restored cluster with the settings of the former one, which had formerNodes
// nodes. It skips invalid values. A cluster of another size gets the former copies only if an operator had chosen them.
func Restore(first, former *Layout, formerNodes int) *Layout {
	l := clone(first)
	l.Copies = NewCopies(len(l.Nodes))
	chosen := former.Copies != NewCopies(formerNodes) && int(former.Copies) <= min(len(l.Nodes), maxCopies)
	sameSize := formerNodes == len(l.Nodes) && int(former.Copies) <= max(formerNodes, maxCopies)
	if former.Copies >= minCopies && (chosen || sameSize) {
		l.Copies = former.Copies
	}
	if next, err := SetRepairAfter(l, former.RepairAfter); err == nil {
		l = next
	}
	if next, err := SetMoveRate(l, former.MoveRate); err == nil {
		l = next
	}
	return l
}

// sortNodes sorts a layout's nodes by name, which [Find] relies on.
func sortNodes(l *Layout) {
	slices.SortFunc(l.Nodes, func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
}

// clone copies a layout. The lists of names stay shared, so they must be replaced instead of modified.
func clone(l *Layout) *Layout {
	c := *l
	c.Nodes, c.Groups = slices.Clone(l.Nodes), slices.Clone(l.Groups)
	return &c
}

// with returns a copy of names that has name once, at its end.
func with(names []string, name string) []string { return append(without(names, name), name) }

// without returns a copy of names that lacks name.
func without(names []string, name string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(other string) bool { return other == name })
}

// except returns a copy of names that lacks all of others.
func except(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

// Equal reports whether two layouts have the same version and content.
func Equal(a, b *Layout) bool { return bytes.Equal(a.Append(nil), b.Append(nil)) }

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

// isPresent reports whether a node has not been removed yet.
func isPresent(n *Node) bool { return n.State != storage.NodeRemoved }

// isStaying reports whether a node is added, joining or a member, and so is not on its way out.
func isStaying(n *Node) bool { return n.State <= storage.NodeMember }

// countNodes returns the number of nodes for which a condition holds.
func countNodes(l *Layout, which func(*Node) bool) (n int) {
	for i := range l.Nodes {
		if which(&l.Nodes[i]) {
			n++
		}
	}
	return n
}
