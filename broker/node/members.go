package node

import (
	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/storage"
)

// These types appear in the methods of [Node]. Package membership documents them.
type (
	Member       = membership.Member
	MemberStatus = membership.MemberStatus
	Lack         = membership.Lack
	PeerKey      = membership.PeerKey
	Layouts      = membership.Layouts
	Edit         = membership.Edit
	Overview     = membership.Overview
	Transfer     = membership.Transfer
)

// The values of [Lack].
const (
	LacksNothing = membership.LacksNothing
	LacksState   = membership.LacksState
	LacksBodies  = membership.LacksBodies
)

// Holding is what a node reports about a group that it holds.
type Holding = peerrpc.Holding

// Layouts returns the service that reads and changes the cluster's layout.
func (n *Node) Layouts() *Layouts { return n.membership.Layouts }

// Holdings is [membership.Holdings.Of].
func (n *Node) Holdings(member string) []Holding { return n.membership.Holdings.Of(member) }

// Members returns the nodes that may have data and clients: members, and nodes that are joining or leaving. It
// is safe for concurrent use and does not allocate. The caller must not modify the slice.
//
// Members is the only source of the membership in a running node. Call it when the list or its length is needed, and do
// not store the result. [Options.Members] counts only until the cluster has a layout.
func (n *Node) Members() []Member { return n.membership.Roster.Members() }

// Voters returns the names of the control group's voters, in ascending order, without those that a recovery has given
// up. The caller must not modify the slice.
func (n *Node) Voters() []string { return n.membership.Roster.Voters() }

// Placement returns the nodes that should hold a group. Before the cluster has a layout, all members are voters. The
// result is empty for a group that does not exist. The caller must not modify its slices.
func (n *Node) Placement(group uint16) storage.Placement { return n.membership.Roster.Placement(group) }

// LayoutVersion returns the version of the layout, or 0 if the cluster has none yet. Once it has, [Options.Members] may
// differ between nodes.
func (n *Node) LayoutVersion() uint64 { return n.membership.Roster.Layout().Version }

// Outstanding returns the names of the present and former nodes whose disks may have readable data, in ascending order.
func (n *Node) Outstanding() (names []string) {
	for _, node := range n.membership.Roster.Layout().Nodes {
		if layout.Outstanding(&node) {
			names = append(names, node.Name)
		}
	}
	return names
}

// IsFormerKey reports whether a peer key belongs to a removed node whose name has been added again.
func (n *Node) IsFormerKey(node string, hash [32]byte) bool {
	added := layout.Find(n.membership.Roster.Layout(), node)
	return added != nil && added.State != storage.NodeRemoved && added.FormerKey == hash
}

// zoneOf returns a node's zone in the layout, or "" if it has none.
func (n *Node) zoneOf(node string) string {
	if listed := layout.Find(n.membership.Roster.Layout(), node); listed != nil {
		return listed.Zone
	}
	return ""
}

// PeerKeys returns the stored keys of the other nodes.
func (n *Node) PeerKeys() *datadir.PeerKeys { return n.peers }
