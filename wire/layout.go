package wire

// NodeList asks any node for the nodes of the cluster. It replies with [NodeListReply].
type NodeList struct{ Options Options }

// NodeListReply lists the present and the removed nodes, sorted by name.
type NodeListReply struct {
	Copies uint8 // the number of voters that each group should have
	Nodes  []ListedNode
	// Settings are those that a new node should copy from the replying node.
	Settings []NodeSetting
	Options  Options
}

// ListedNode is a node of a [NodeListReply].
type ListedNode struct {
	Node          string
	Address, Peer string // for clients, and for other nodes
	// State is added, joining, member, leaving, wiping, forced or removed. Later versions may have more.
	State     string
	Voter     bool // it should vote
	Responds  bool
	Destroyed bool   // the disk of a removed node can no longer be read
	WaitsFor  string // why its state or its votes are not final; empty if they are
	// DoneBytes and TotalBytes are its progress in copying a snapshot, or after that the message bodies.
	DoneBytes, TotalBytes uint64
	Options               Options
}

// NodeChange adds or removes a node. The leader of the control group replies with [Done] once it has recorded the
// change, which the cluster then carries out. Repeating a request changes nothing.
type NodeChange struct {
	Action        NodeAction
	Node          string
	Address, Peer string // only for [NodeAdd]
	Options       Options
}

// NodeAction is what a [NodeChange] does.
type NodeAction uint8

// The actions of a [NodeChange].
const (
	NodeAdd       NodeAction = 1
	NodeRemove    NodeAction = 2
	NodeForce     NodeAction = 3 // remove a dead node
	NodeDestroyed NodeAction = 4 // record that the disk of a node that was forced out is destroyed
	NodeCancel    NodeAction = 5 // take back a removal
)

// ClusterSet changes the settings of the cluster. The leader of the control group replies with [Done].
type ClusterSet struct {
	Copies  uint8 // the number of voters of each group; 0 leaves it unchanged
	Options Options
}
