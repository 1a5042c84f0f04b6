package wire

import (
	"math"
	"strconv"

	"github.com/sealmq/sealmq/internal/codec"
)

// SlotMap asks which group each slot belongs to, and which node leads each group.
type SlotMap struct {
	Options Options
}

// Type returns TypeSlotMap.
func (m *SlotMap) Type() Type { return TypeSlotMap }

// Append appends the payload.
func (m *SlotMap) Append(dst []byte) []byte { return appendOptions(dst, m.Options) }

// Decode decodes a payload.
func (m *SlotMap) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeSlotMap)
}

// SlotMapReply answers a [SlotMap]. [SlotOf] gives the slot of a mailbox name; a slot belongs to a group, and a node
// leads each group.
type SlotMapReply struct {
	Version uint64
	Groups  uint16      // number of groups, including the control group, which is group 0
	Ranges  []SlotRange // covers every slot, in ascending order
	Nodes   []NodeAddress
	Leaders []GroupLeader // leaders that the answering node knows
	Options Options
}

// SlotRange says that the slots from First to Last belong to Group.
type SlotRange struct {
	First, Last, Group uint16
}

// NodeAddress is the address at which clients reach a node.
type NodeAddress struct {
	Node, Address string
	Options       Options
}

// GroupLeader names the node that leads a group.
type GroupLeader struct {
	Group uint16
	Node  string
	Term  uint64
}

// GroupOf returns the group that a slot belongs to.
func (m *SlotMapReply) GroupOf(slot uint16) (group uint16, ok bool) {
	for _, s := range m.Ranges {
		if s.First <= slot && slot <= s.Last {
			return s.Group, true
		}
	}
	return 0, false
}

// Type returns TypeSlotMapReply.
func (m *SlotMapReply) Type() Type { return TypeSlotMapReply }

// Append appends the payload.
func (m *SlotMapReply) Append(dst []byte) []byte {
	dst = codec.AppendU64(dst, m.Version)
	dst = codec.AppendU16(dst, m.Groups)
	dst = codec.AppendUvarint(dst, uint64(len(m.Ranges)))
	for _, s := range m.Ranges {
		dst = codec.AppendU16(dst, s.Last)
		dst = codec.AppendU16(dst, s.Group)
	}
	dst = codec.AppendUvarint(dst, uint64(len(m.Nodes)))
	for i := range m.Nodes {
		dst = appendString(dst, m.Nodes[i].Node)
		dst = appendString(dst, m.Nodes[i].Address)
		dst = appendOptions(dst, m.Nodes[i].Options)
	}
	dst = codec.AppendUvarint(dst, uint64(len(m.Leaders)))
	for i := range m.Leaders {
		dst = codec.AppendU16(dst, m.Leaders[i].Group)
		dst = appendString(dst, m.Leaders[i].Node)
		dst = codec.AppendUvarint(dst, m.Leaders[i].Term)
	}
	return appendOptions(dst, m.Options)
}

// Decode decodes a payload. It refuses a map that leaves out a slot or names a group that does not exist.
func (m *SlotMapReply) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Version = r.U64()
	if m.Groups = r.U16(); r.Err() == nil && (m.Groups == 0 || m.Groups > Groups) {
		r.Fail(&FieldError{"groups", ErrRange})
	}
	m.readRanges(&r)
	m.Nodes = readList(&r, m.Nodes, Nodes, 3, func(r *codec.Reader, n *NodeAddress) {
		n.Node = readNode(r)
		n.Address = readAddress(r)
		n.Options = readOptions(r, n.Options)
	})
	m.Leaders = readList(&r, m.Leaders, Groups, 4, func(r *codec.Reader, l *GroupLeader) {
		l.Group = readGroup(r)
		l.Node = readNode(r)
		l.Term = r.Uvarint()
	})
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeSlotMapReply)
}

func (m *SlotMapReply) readRanges(r *codec.Reader) {
	first := 0
	m.Ranges = readList(r, m.Ranges, Slots, 4, func(r *codec.Reader, s *SlotRange) {
		*s = SlotRange{uint16(first), readSlot(r), r.U16()}
		if r.Err() == nil && (int(s.Last) < first || s.Group >= m.Groups) {
			r.Fail(&FieldError{"ranges", ErrRange})
		}
		first = int(s.Last) + 1
	})
	if r.Err() == nil && first != Slots {
		r.Fail(&FieldError{"ranges", ErrRange})
	}
}

// ClusterStatus asks for the state of the cluster as one node sees it.
type ClusterStatus struct {
	Options Options
}

// Type returns TypeClusterStatus.
func (m *ClusterStatus) Type() Type { return TypeClusterStatus }

// Append appends the payload.
func (m *ClusterStatus) Append(dst []byte) []byte { return appendOptions(dst, m.Options) }

// Decode decodes a payload.
func (m *ClusterStatus) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeClusterStatus)
}

// Health is the state of a cluster in one word. Newer nodes may send unknown values.
type Health uint8

// The states of a cluster.
const (
	HealthOK       Health = 1
	HealthDegraded Health = 2
	HealthNoQuorum Health = 3
)

// String returns the name of the state.
func (h Health) String() string {
	return nameOf("health_", uint8(h), "", "ok", "degraded", "no_quorum")
}

// NodeState is the state of a node. Newer nodes may send unknown values.
type NodeState uint8

// The states of a node.
const (
	NodeOK          NodeState = 1
	NodeStarting    NodeState = 2
	NodeUnreachable NodeState = 3
	NodeQuarantined NodeState = 4
	NodeLocked      NodeState = 5
	NodeFull        NodeState = 6 // its disk is nearly full, so the cluster accepts no sends
	NodeSeeding     NodeState = 7 // it is fetching state or messages that it lacks from other nodes
	NodeStalled     NodeState = 8 // a write to its disk does not return
)

// String returns the name of the state.
func (s NodeState) String() string {
	return nameOf("state_", uint8(s), "", "ok", "starting", "unreachable", "quarantined", "locked", "full", "seeding",
		"stalled")
}

func nameOf(unknown string, v uint8, names ...string) string {
	if v != 0 && int(v) < len(names) {
		return names[v]
	}
	return unknown + strconv.Itoa(int(v))
}

// ClusterStatusReply answers a [ClusterStatus].
type ClusterStatusReply struct {
	Cluster     [16]byte
	Incarnation uint64
	Node        string // the node that answered
	TimeMillis  int64
	Health      Health
	CanLose     uint32 // how many more nodes may fail before the majority is lost
	Nodes       []NodeStatus
	Groups      []GroupStatus
	Options     Options
}

// NodeStatus is the state of one node, as the answering node sees it.
type NodeStatus struct {
	Node, Address string
	State         NodeState
	Version       string // version of its software
	Options       Options
}

// GroupStatus is the state of a group.
type GroupStatus struct {
	Group   uint16
	Leader  string // empty if the answering node knows none
	Term    uint64
	Commit  uint64
	Applied []NodeApplied
	Options Options
}

// NodeApplied is the index up to which a node has applied a group's log.
type NodeApplied struct {
	Node  string
	Index uint64
}

// Type returns TypeClusterStatusReply.
func (m *ClusterStatusReply) Type() Type { return TypeClusterStatusReply }

// Append appends the payload.
func (m *ClusterStatusReply) Append(dst []byte) []byte {
	dst = append(dst, m.Cluster[:]...)
	dst = codec.AppendU64(dst, m.Incarnation)
	dst = appendString(dst, m.Node)
	dst = codec.AppendU64(dst, uint64(m.TimeMillis))
	dst = append(dst, byte(m.Health))
	dst = codec.AppendUvarint(dst, uint64(m.CanLose))
	dst = codec.AppendUvarint(dst, uint64(len(m.Nodes)))
	for i := range m.Nodes {
		n := &m.Nodes[i]
		dst = appendString(dst, n.Node)
		dst = appendString(dst, n.Address)
		dst = append(dst, byte(n.State))
		dst = appendString(dst, n.Version)
		dst = appendOptions(dst, n.Options)
	}
	dst = codec.AppendUvarint(dst, uint64(len(m.Groups)))
	for i := range m.Groups {
		dst = m.Groups[i].append(dst)
	}
	return appendOptions(dst, m.Options)
}

func (g *GroupStatus) append(dst []byte) []byte {
	dst = codec.AppendU16(dst, g.Group)
	dst = appendString(dst, g.Leader)
	dst = codec.AppendUvarint(dst, g.Term)
	dst = codec.AppendUvarint(dst, g.Commit)
	dst = codec.AppendUvarint(dst, uint64(len(g.Applied)))
	for i := range g.Applied {
		dst = appendString(dst, g.Applied[i].Node)
		dst = codec.AppendUvarint(dst, g.Applied[i].Index)
	}
	return appendOptions(dst, g.Options)
}

func (g *GroupStatus) read(r *codec.Reader) {
	g.Group = readGroup(r)
	g.Leader = readNode(r)
	g.Term = r.Uvarint()
	g.Commit = r.Uvarint()
	g.Applied = readList(r, g.Applied, Nodes, 2, func(r *codec.Reader, a *NodeApplied) {
		a.Node = readNode(r)
		a.Index = r.Uvarint()
	})
	g.Options = readOptions(r, g.Options)
}

// Decode decodes a payload.
func (m *ClusterStatusReply) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Cluster = r.Array16()
	m.Incarnation = r.U64()
	m.Node = readNode(&r)
	m.TimeMillis = int64(r.U64())
	m.Health = Health(r.U8())
	m.CanLose = readU32(&r, "can_lose", 0, math.MaxUint32)
	m.Nodes = readList(&r, m.Nodes, Nodes, 5, func(r *codec.Reader, n *NodeStatus) {
		n.Node = readNode(r)
		n.Address = readAddress(r)
		n.State = NodeState(r.U8())
		n.Version = readText(r, "version")
		n.Options = readOptions(r, n.Options)
	})
	m.Groups = readList(&r, m.Groups, Groups, 7, func(r *codec.Reader, g *GroupStatus) { g.read(r) })
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeClusterStatusReply)
}
