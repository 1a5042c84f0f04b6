package wire

import (
	"strconv"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// SlotMap requests the mapping from slots to groups, and the leader of each group. The reply is a [SlotMapReply].
type SlotMap struct {
	Options Options
}

// SlotMapReply is the reply to a [SlotMap]. To find the node that serves a mailbox, get its slot from [SlotOf], the
// slot's group from [SlotMapReply.GroupOf], and the group's leader from Leaders. Decode refuses a map that omits a slot
// or refers to a group that does not exist.
type SlotMapReply struct {
	Version uint64
	Groups  uint16      // number of groups, including the control group, which is group 0
	Ranges  []SlotRange // covers every slot, in ascending order
	Nodes   []NodeAddress
	Leaders []GroupLeader // the leaders that are known to the replying node
	Options Options
}

func (m *SlotMapReply) checkGroups(r *codec.Reader) {
	require(r, m.Groups != 0 && m.Groups <= Groups, "groups", ErrRange)
}

// SlotRange assigns the slots from First to Last, inclusive, to Group.
type SlotRange struct {
	First, Last, Group uint16
}

func appendSlotRanges(dst []byte, ranges []SlotRange) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(ranges)))
	for _, s := range ranges {
		dst = codec.AppendU16(codec.AppendU16(dst, s.Last), s.Group)
	}
	return dst
}

// readSlotRanges refuses ranges that leave out a slot or name a group that does not exist.
func readSlotRanges(r *codec.Reader, reuse []SlotRange, groups uint16) []SlotRange {
	first := 0
	reuse = readList(r, reuse, Slots, 4, func(r *codec.Reader, s *SlotRange) {
		*s = SlotRange{uint16(first), readSlot(r), r.U16()}
		require(r, int(s.Last) >= first && s.Group < groups, "ranges", ErrRange)
		first = int(s.Last) + 1
	})
	require(r, first == Slots, "ranges", ErrRange)
	return reuse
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

// GroupOf returns the group that a slot belongs to. ok is false if no range contains the slot.
func (m *SlotMapReply) GroupOf(slot uint16) (group uint16, ok bool) {
	for _, s := range m.Ranges {
		if s.First <= slot && slot <= s.Last {
			return s.Group, true
		}
	}
	return 0, false
}

// ClusterStatus requests one node's view of the cluster. The reply is a [ClusterStatusReply].
type ClusterStatus struct {
	Options Options
}

// Health summarizes the state of a cluster. Newer nodes may send values that this package does not define.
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

// NodeState is the state of a node. Newer nodes may send values that this package does not define.
type NodeState uint8

// The states of a node.
const (
	NodeOK          NodeState = 1
	NodeStarting    NodeState = 2
	NodeUnreachable NodeState = 3
	NodeQuarantined NodeState = 4
	NodeLocked      NodeState = 5
	NodeFull        NodeState = 6 // the node's disk is nearly full, so the cluster refuses sends
	NodeSeeding     NodeState = 7 // the node is fetching missing state or messages from other nodes
	NodeStalled     NodeState = 8 // a write to the node's disk is hanging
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

// ClusterStatusReply is the reply to a [ClusterStatus].
type ClusterStatusReply struct {
	Cluster     [16]byte
	Incarnation uint64
	Node        string // the replying node
	TimeMillis  int64
	Health      Health
	CanLose     uint32 // how many more nodes can fail without a loss of quorum
	Nodes       []NodeStatus
	Groups      []GroupStatus
	Options     Options
}

// NodeStatus is the replying node's view of one node.
type NodeStatus struct {
	Node, Address string
	State         NodeState
	Version       string // software version
	Options       Options
}

// GroupStatus is the state of a Raft group.
type GroupStatus struct {
	Group   uint16
	Leader  string // empty if no leader is known to the replying node
	Term    uint64
	Commit  uint64 // index of the last committed log entry
	Applied []NodeApplied
	Options Options
}

// NodeApplied is the index up to which a node has applied a group's log.
type NodeApplied struct {
	Node  string
	Index uint64
}

// ClockConfirm confirms that the nodes' clocks are correct. The group adopts their time, even if that is earlier than
// the group's time, and ends the clock hold that follows a forward jump. The group's leader replies with [Done].
type ClockConfirm struct {
	Group      uint16
	TimeMillis int64 // the client's clock, which must agree with the leader's clock
	Options    Options
}

// statusZone is the option of a node in a ClusterStatusReply that has its zone.
const statusZone = 3

// SetZone sets the node's zone.
func (n *NodeStatus) SetZone(zone string) { n.Options = n.Options.Set(statusZone, []byte(zone)) }

// Zone returns the node's zone, or "" if the reply does not include a valid one.
func (n *NodeStatus) Zone() string {
	if value, _ := n.Options.Get(statusZone); CheckPrincipal(string(value)) == nil {
		return string(value)
	}
	return ""
}

// statusVoters is the option of a group in a ClusterStatusReply that describes its quorum: u8, then bytes8 each.
const statusVoters = 3

// SetVoters sets the nodes that vote in the group, and how many more of them can fail without a loss of its quorum.
func (g *GroupStatus) SetVoters(voters []string, canLose uint8) {
	value := []byte{canLose}
	for _, name := range voters {
		value = codec.AppendBytes8(value, []byte(name))
	}
	if len(value) <= OptionBytes { // only a large new cluster has more, while all of its nodes still vote
		g.Options = g.Options.Set(statusVoters, value)
	}
}

// Voters returns the values that [GroupStatus.SetVoters] added. It returns nil if there are none, and then all nodes
// vote.
func (g *GroupStatus) Voters() (voters []string, canLose uint8) {
	value, _ := g.Options.Get(statusVoters)
	r := codec.NewReader(value)
	for canLose = r.U8(); r.Len() > 0 && r.Err() == nil; {
		if voters = append(voters, string(r.Bytes8())); CheckPrincipal(voters[len(voters)-1]) != nil {
			return nil, 0
		}
	}
	return voters, canLose
}

// statusTime is the option of a group in a ClusterStatusReply that says what is unusual about its time: u64, u64.
const statusTime = 2

// SetTime reports two clock anomalies. heldMillis is the size of an unconfirmed forward jump of the group's time.
// aheadMillis is how far the group's time is ahead of the node's clock.
func (g *GroupStatus) SetTime(heldMillis, aheadMillis int64) {
	value := codec.AppendU64(codec.AppendU64(nil, uint64(heldMillis)), uint64(aheadMillis))
	g.Options = g.Options.Set(statusTime, value)
}

// Time returns the values that [GroupStatus.SetTime] added, or zeros if there are none.
func (g *GroupStatus) Time() (heldMillis, aheadMillis int64) {
	value, ok := g.Options.Get(statusTime)
	if !ok || len(value) != 16 {
		return 0, 0
	}
	r := codec.NewReader(value)
	return int64(r.U64()), int64(r.U64())
}

// UpgradeFinish raises a group's feature level to the highest level that all nodes support, but not above Level.
// Afterwards, the nodes cannot be downgraded to a version that does not support the new level. The group's leader
// replies with [Done] when the level is in effect.
type UpgradeFinish struct {
	Group   uint16
	Level   uint8
	Options Options
}

// statusLevel is the option of a node and of a group in a ClusterStatusReply that has a feature level: u8.
const statusLevel = 1

// SetLevel sets the highest feature level that the node supports.
func (n *NodeStatus) SetLevel(level uint8) { n.Options = n.Options.Set(statusLevel, []byte{level}) }

// Level returns the highest feature level that the node supports, or 0 if the reply does not include it.
func (n *NodeStatus) Level() uint8 { return levelIn(n.Options) }

// SetLevel sets the group's current feature level.
func (g *GroupStatus) SetLevel(level uint8) { g.Options = g.Options.Set(statusLevel, []byte{level}) }

// Level returns the group's current feature level, or 0 if the reply does not include it.
func (g *GroupStatus) Level() uint8 { return levelIn(g.Options) }

func levelIn(o Options) uint8 {
	if value, ok := o.Get(statusLevel); ok && len(value) == 1 {
		return value[0]
	}
	return 0
}

// An incarnation is 1 in a cluster that was never restored from a backup. After a restore it is the Unix time of the
// restore in seconds, times incarnationsPerSecond, plus a random number below that.
const incarnationsPerSecond = 1_000_000_000

// RestoredAt returns the time of the restore that started an incarnation. It returns the zero time for a cluster that
// was never restored.
func RestoredAt(incarnation uint64) time.Time {
	if incarnation < incarnationsPerSecond {
		return time.Time{}
	}
	return time.Unix(int64(incarnation/incarnationsPerSecond), 0).UTC()
}

// SeqBase returns the boundary between the sequence numbers of an incarnation and those of earlier incarnations. The
// incarnation's numbers are all above the boundary, and earlier numbers are below it.
func SeqBase(incarnation uint64) uint64 { return incarnation - incarnation%incarnationsPerSecond }
