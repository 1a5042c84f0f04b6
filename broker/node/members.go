package node

import (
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

// Members returns the nodes that may have data and clients: members, and nodes that are joining or leaving. It
// is safe for concurrent use and does not allocate. The caller must not modify the slice.
//
// Members is the only source of the membership in a running node. Call it when the list or its length is needed, and do
// not store the result. [Options.Members] counts only until the cluster has a layout.
func (n *Node) Members() []Member { return n.roster.current.Load().members }

// Voters returns the names of the control group's voters, in ascending order, without those that a recovery has given
// up. The caller must not modify the slice.
func (n *Node) Voters() []string { return n.roster.current.Load().voters }

// Placement returns the nodes that should hold a group. Before the cluster has a layout, all members are voters. The
// result is empty for a group that does not exist. The caller must not modify its slices.
func (n *Node) Placement(group uint16) storage.Placement {
	if groups := n.roster.current.Load().Groups; int(group) < len(groups) {
		return groups[group]
	}
	return storage.Placement{}
}

// LayoutVersion returns the version of the layout, or 0 if the cluster has none yet. Once it has, [Options.Members] may
// differ between nodes.
func (n *Node) LayoutVersion() uint64 { return n.roster.current.Load().Version }

// Outstanding returns the names of the present and former nodes whose disks may have readable data, in ascending order.
func (n *Node) Outstanding() (names []string) {
	for _, node := range n.roster.current.Load().Nodes {
		if layout.Outstanding(&node) {
			names = append(names, node.Name)
		}
	}
	return names
}

// IsFormerKey reports whether a peer key belongs to a removed node whose name has been added again.
func (n *Node) IsFormerKey(node string, hash [32]byte) bool {
	added := layout.Find(n.roster.current.Load().Layout, node)
	return added != nil && added.State != storage.NodeRemoved && added.FormerKey == hash
}

func (n *Node) zoneOf(node string) string {
	if listed := layout.Find(n.roster.current.Load().Layout, node); listed != nil {
		return listed.Zone
	}
	return ""
}

func membersOf(l *storage.Layout) (members []Member) {
	for _, n := range l.Nodes {
		if layout.Serves(&n) {
			members = append(members, Member{n.Name, n.Peer, n.Client})
		}
	}
	return members
}

// memberNames returns the names of members in ascending order, which is how the NODE file stores them.
func memberNames(members []Member) []string {
	names := make([]string, 0, len(members))
	for _, m := range members {
		names = append(names, m.Node)
	}
	slices.Sort(names)
	return names
}

// logMembers converts members to the voters of a Raft configuration.
func logMembers(members []Member) (voters []raftlog.Member) {
	for _, m := range members {
		voters = append(voters, raftlog.Member{Node: m.Node, Address: m.Peer, Voter: true})
	}
	return voters
}
