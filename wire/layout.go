package wire

// NodeList asks any node for the nodes of the cluster. It replies with [NodeListReply].
type NodeList struct{ Options Options }

// NodeListReply lists the present and the removed nodes, sorted by name, and the nodes of each group.
type NodeListReply struct {
	Copies uint8 // the number of voters that each mail group should have
	// RepairAfterMillis is how long a node may be silent before other nodes get its groups. MoveRate limits each move,
	// in bytes per second. For both, 0 means off.
	RepairAfterMillis, MoveRate uint64
	// MovesLeft is the number of copies of groups that are still to be made, and BytesLeft is their size.
	MovesLeft, BytesLeft uint64
	Nodes                []ListedNode
	Groups               []ListedGroup // in the order of their numbers, starting with the control group
	// Settings are those that a new node should copy from the replying node.
	Settings []NodeSetting
	Options  Options
}

// ListedNode is a node of a [NodeListReply].
type ListedNode struct {
	Node          string
	Address, Peer string // for clients, and for other nodes
	Zone          string
	// State is added, joining, member, leaving, wiping, forced or removed. Later versions may have more.
	State        string
	Responds     bool
	Destroyed    bool   // the disk of a removed node can no longer be read
	SilentMillis uint64 // how long it has not responded to the leader of the control group; only that node knows
	WaitsFor     string // why its state or its groups are not final; empty if they are
	Transfer     Transfer
	Options      Options
}

// ListedGroup is a group of a [NodeListReply].
type ListedGroup struct {
	Voters   []string // the nodes that should vote, with the preferred leader first
	Learners []string // the nodes that should hold the group without a vote
	Leaving  []string // those of both from which the group is moving away
	Leader   string   // empty if the replying node knows none
	Bytes    uint64   // the size of its messages
	WaitsFor string   // why its nodes are not final; empty if they are
	Transfer Transfer
	Options  Options
}

// Transfer is the progress in copying a snapshot, or after that the message bodies. It is zero if nothing is copied.
type Transfer struct {
	DoneBytes, TotalBytes uint64
	LeftMillis            uint64 // an estimate; 0 if there is none
}

// NodeChange adds or removes a node. The leader of the control group replies with [Done] once it has recorded the
// change, which the cluster then carries out. Repeating a request changes nothing.
type NodeChange struct {
	Action        NodeAction
	Node          string
	Address, Peer string // only for [NodeAdd]
	Zone          string // only for [NodeAdd]; may be empty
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
	Copies uint8 // the number of voters of each mail group; 0 leaves it unchanged
	// For RepairAfterMillis and MoveRate, see [NodeListReply]. 0 leaves one unchanged, and a negative value turns it
	// off.
	RepairAfterMillis, MoveRate int64
	Options                     Options
}
