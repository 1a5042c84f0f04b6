package storage

import (
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// Layout lists the nodes of a cluster, and says which of them should hold each group. Package layout has the rules for
// changing it.
type Layout struct {
	Version uint64 // rises by one with each change; 0 if the cluster has no layout yet
	Copies  uint8  // the number of voters that each group should have
	// RepairAfter is how long a node may be silent before other nodes get its groups. If it is 0, they never do.
	RepairAfter time.Duration
	MoveRate    int64        // bytes per second at which a node copies a group; 0 means no limit
	Nodes       []LayoutNode // sorted by name; removed nodes stay
	Groups      []Placement  // indexed by group; 0 is the control group
	// WantedVoters is how many voters a group needs to count as healthy. It is 0, and absent from the row, until a
	// node is removed at feature level 5.
	WantedVoters uint8
	// LeaderZone is the zone whose nodes should lead the groups. If it is empty, it is absent from the row.
	LeaderZone string
}

// Placement names the nodes that should hold a group.
type Placement struct {
	Voters   []string // the preferred leader comes first
	Learners []string // get all entries, but do not vote
	Leaving  []string // those voters and learners from which the group is moving away
}

// Has reports whether a node should hold the group.
func (p Placement) Has(node string) bool {
	return slices.Contains(p.Voters, node) || slices.Contains(p.Learners, node)
}

// LayoutNode is a node in a [Layout].
type LayoutNode struct {
	Name, Peer, Client string
	Zone               string // nodes in the same zone may fail together; empty if the node has none
	State              NodeState
	// Destroyed is true if the disk of a removed node can no longer be read.
	Destroyed bool
	// Lost is true from when "sealmq recover --lost" names the node until it is removed or returns as a new replica.
	Lost bool
	// Floor is the lowest replica number that may connect, and FormerKey is the hash of the peer key that the node
	// had when it was removed. Both stay when the name is added again.
	Floor     uint64
	FormerKey [32]byte
}

// NodeState is a node's stage between being added and being removed. The numbers are stored.
type NodeState uint8

// The states of a node.
const (
	NodeAdded   NodeState = 1 // it has not connected yet, and counts for nothing
	NodeJoining NodeState = 2 // it is copying the control group
	NodeMember  NodeState = 3
	NodeLeaving NodeState = 4 // it is passing its groups on
	NodeWiping  NodeState = 5 // the cluster no longer needs it, and it is destroying its keys
	NodeForced  NodeState = 6 // it is considered dead, and is losing its votes
	NodeRemoved NodeState = 7
)

// MaxLayoutNodes limits the nodes of a layout, including removed ones.
const MaxLayoutNodes = 1000

// maxLayoutGroups limits the groups of a layout, including the control group.
const maxLayoutGroups = 64

const layoutDestroyed, layoutLost = 1, 2

// Append appends the encoded row. All names in its placements must be those of its nodes.
func (l *Layout) Append(dst []byte) []byte {
	dst = append(codec.AppendUvarint(append(dst, rowVersion), l.Version), l.Copies)
	dst = codec.AppendUvarint(codec.AppendUvarint(dst, uint64(l.RepairAfter)), uint64(l.MoveRate))
	dst = codec.AppendUvarint(dst, uint64(len(l.Nodes)))
	position := make(map[string]uint64, len(l.Nodes))
	for i, n := range l.Nodes {
		position[n.Name] = uint64(i) + 1
		for _, text := range [...]string{n.Name, n.Peer, n.Client, n.Zone} {
			dst = codec.AppendBytes8(dst, []byte(text))
		}
		flags := byte(0)
		if n.Destroyed {
			flags |= layoutDestroyed
		}
		if n.Lost {
			flags |= layoutLost
		}
		dst = append(codec.AppendUvarint(append(dst, byte(n.State), flags), n.Floor), n.FormerKey[:]...)
	}
	dst = codec.AppendUvarint(dst, uint64(len(l.Groups)))
	for _, p := range l.Groups {
		for _, names := range [...][]string{p.Voters, p.Learners, p.Leaving} {
			dst = codec.AppendUvarint(dst, uint64(len(names)))
			for _, name := range names {
				dst = codec.AppendUvarint(dst, position[name])
			}
		}
	}
	if l.WantedVoters != 0 || l.LeaderZone != "" {
		dst = append(dst, l.WantedVoters)
	}
	if l.LeaderZone != "" {
		dst = codec.AppendBytes8(dst, []byte(l.LeaderZone))
	}
	return dst
}

var (
	errLayoutNode    = errors.New("a node is out of order, or has an unknown state or flag")
	errLayoutSetting = errors.New("a setting is out of range")
	errPlacement     = errors.New("a group is missing, has no voter, or names an unknown node")
)

// Decode decodes a row.
func (l *Layout) Decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	*l = Layout{Version: r.Uvarint(), Copies: r.U8()}
	l.RepairAfter = time.Duration(r.Uvarint())
	l.MoveRate = int64(r.Uvarint())
	if l.RepairAfter < 0 || l.MoveRate < 0 {
		r.Fail(errLayoutSetting)
	}
	before := ""
	for range r.Count(MaxLayoutNodes, 39) {
		n := LayoutNode{Name: string(r.Bytes8()), Peer: string(r.Bytes8()), Client: string(r.Bytes8())}
		n.Zone = string(r.Bytes8())
		n.State = NodeState(r.U8())
		flags := r.U8()
		n.Destroyed = flags&layoutDestroyed != 0
		n.Lost = flags&layoutLost != 0
		n.Floor = r.Uvarint()
		n.FormerKey = r.Array32()
		if n.Name <= before || n.State < NodeAdded || n.State > NodeRemoved || flags > layoutDestroyed|layoutLost {
			r.Fail(errLayoutNode)
		}
		l.Nodes = append(l.Nodes, n)
		before = n.Name
	}
	for range r.Count(maxLayoutGroups, 3) {
		p := Placement{l.readNames(&r), l.readNames(&r), l.readNames(&r)}
		if len(p.Voters) == 0 {
			r.Fail(errPlacement)
		}
		l.Groups = append(l.Groups, p)
	}
	if len(l.Groups) == 0 {
		r.Fail(errPlacement)
	}
	if r.Len() > 0 {
		l.WantedVoters = r.U8()
		if l.WantedVoters == 0 && r.Len() == 0 {
			r.Fail(errLayoutSetting)
		}
	}
	if r.Len() > 0 {
		l.LeaderZone = string(r.Bytes8())
		if l.LeaderZone == "" {
			r.Fail(errLayoutSetting)
		}
	}
	return wrapDamaged("layout", r.Done())
}

// readNames reads a list of nodes, each given by its position among the nodes of the layout.
func (l *Layout) readNames(r *codec.Reader) (names []string) {
	for range r.Count(MaxLayoutNodes, 1) {
		position := r.Uvarint()
		if position == 0 || position > uint64(len(l.Nodes)) {
			r.Fail(errPlacement)
			return nil
		}
		names = append(names, l.Nodes[position-1].Name)
	}
	return names
}

// PutLayout writes the [Layout] row.
func (b *Batch) PutLayout(row *Layout) {
	b.v = row.Append(b.v[:0])
	b.set(b.key(tableLayout))
}

// Layout returns the [Layout] row, or the zero value if there is none.
func (r Reader) Layout() (row Layout, err error) {
	err = ignoreNotFound(getRow(r.state, r.key(nil, tableLayout), row.Decode))
	return row, err
}
