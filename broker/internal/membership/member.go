package membership

import (
	"crypto/sha256"
	"slices"

	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// Member is one node of the cluster, with its addresses.
type Member struct {
	Node   string // name of the node
	Peer   string // host:port of its peer listener
	Client string // host:port that clients connect to
}

// MemberStatus is the state of a cluster member as seen by this node.
type MemberStatus struct {
	Member
	Reachable bool
	Full      bool // its disk is nearly full
	Lacks     Lack
	Level     uint8  // highest feature level that it supports; 0 without a recent report
	Zone      string // according to the layout
	NoVote    bool   // it should vote, but is not yet a voter in every group
	Stalled   bool   // a write to its journal is hanging
	SlowDisk  bool   // its disk is far slower than those of the other nodes
	// HeardMillis is when the member's last report arrived, in Unix milliseconds, or 0 if none has.
	HeardMillis int64
}

// Lack identifies the data that a node still has to copy from other nodes.
type Lack uint8

// The values of [Lack]. A node that lacks the state does not participate in any group.
const (
	LacksNothing Lack = 0
	LacksState   Lack = 1
	LacksBodies  Lack = 2
)

// PeerKey is a public key with which a node has authenticated.
type PeerKey struct {
	Hash   [sha256.Size]byte
	Issued int64 // when the key's certificate was issued, in Unix seconds
}

// MembersOf returns the nodes of a layout that may have data and clients.
func MembersOf(l *storage.Layout) (members []Member) {
	for _, n := range l.Nodes {
		if layout.Serves(&n) {
			members = append(members, Member{n.Name, n.Peer, n.Client})
		}
	}
	return members
}

// MayHoldGroups reports whether a node may still be in the configuration of a group.
func MayHoldGroups(n *layout.Node) bool { return layout.Serves(n) || n.State == storage.NodeForced }

// ConfiguredLayout returns the layout of version 0, which applies until the cluster has stored one.
func ConfiguredLayout(members []Member, groups int) *storage.Layout {
	var nodes []layout.Node
	for _, m := range members {
		nodes = append(nodes, layout.Node{Name: m.Node, Peer: m.Peer, Client: m.Client})
	}
	return layout.First(nodes, groups)
}

// PeerAddresses returns a node's peer addresses in the configuration and in the layout. Either may be out of date: the
// first if the node has moved, and the second if all nodes have moved at once.
func PeerAddresses(configured []Member, l *storage.Layout, node string) (addresses []string) {
	for _, m := range configured {
		if m.Node == node {
			addresses = append(addresses, m.Peer)
		}
	}
	if n := layout.Find(l, node); n != nil && !slices.Contains(addresses, n.Peer) {
		addresses = append(addresses, n.Peer)
	}
	return addresses
}

// Names returns the names of members in ascending order.
func Names(members []Member) []string {
	names := make([]string, 0, len(members))
	for _, m := range members {
		names = append(names, m.Node)
	}
	slices.Sort(names)
	return names
}

// RaftVoters converts members to the voters of a Raft configuration.
func RaftVoters(members []Member) (voters []raftlog.Member) {
	for _, m := range members {
		voters = append(voters, raftlog.Member{Node: m.Node, Address: m.Peer, Voter: true})
	}
	return voters
}
