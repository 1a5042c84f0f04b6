package storage

import (
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
)

// Layout lists the nodes of a cluster, and says which of them should vote. Package layout has the rules for changing
// it.
type Layout struct {
	Version uint64       // rises by one with each change; 0 if the cluster has no layout yet
	Copies  uint8        // the number of voters that each group should have
	Nodes   []LayoutNode // sorted by name; removed nodes stay
}

// LayoutNode is a node in a [Layout].
type LayoutNode struct {
	Name, Peer, Client string
	State              NodeState
	Voter              bool // it should vote in every group
	// Destroyed is true if the disk of a removed node can no longer be read.
	Destroyed bool
	// Floor is the lowest replica number that is not removed, and FormerKey is the hash of the peer key that the node
	// had when it was removed. Both stay when the name is added again.
	Floor     uint64
	FormerKey [32]byte
}

// NodeState is a node's stage between being added and being removed. The numbers are stored.
type NodeState uint8

// The states of a node.
const (
	NodeAdded   NodeState = 1 // it has not connected yet, and counts for nothing
	NodeJoining NodeState = 2 // it is copying the data
	NodeMember  NodeState = 3
	NodeLeaving NodeState = 4 // it is passing its votes on
	NodeWiping  NodeState = 5 // the cluster no longer needs it, and it is destroying its keys
	NodeForced  NodeState = 6 // it is considered dead, and is losing its votes
	NodeRemoved NodeState = 7
)

// MaxLayoutNodes limits the nodes of a layout, including removed ones.
const MaxLayoutNodes = 1000

const layoutVoter, layoutDestroyed = 1, 2

// Append appends the encoded row.
func (l *Layout) Append(dst []byte) []byte {
	dst = append(codec.AppendUvarint(append(dst, rowVersion), l.Version), l.Copies)
	dst = codec.AppendUvarint(dst, uint64(len(l.Nodes)))
	for _, n := range l.Nodes {
		for _, text := range [...]string{n.Name, n.Peer, n.Client} {
			dst = codec.AppendBytes8(dst, []byte(text))
		}
		flags := byte(0)
		if n.Voter {
			flags |= layoutVoter
		}
		if n.Destroyed {
			flags |= layoutDestroyed
		}
		dst = append(codec.AppendUvarint(append(dst, byte(n.State), flags), n.Floor), n.FormerKey[:]...)
	}
	return dst
}

var errLayoutNode = errors.New("a node is out of order, or has an unknown state or flag")

// Decode decodes a row.
func (l *Layout) Decode(row []byte) error {
	r := codec.NewReader(row)
	version(&r)
	*l = Layout{Version: r.Uvarint(), Copies: r.U8()}
	before := ""
	for range r.Count(MaxLayoutNodes, 38) {
		n := LayoutNode{Name: string(r.Bytes8()), Peer: string(r.Bytes8()), Client: string(r.Bytes8())}
		n.State = NodeState(r.U8())
		flags := r.U8()
		n.Voter, n.Destroyed = flags&layoutVoter != 0, flags&layoutDestroyed != 0
		n.Floor, n.FormerKey = r.Uvarint(), r.Array32()
		if n.Name <= before || n.State < NodeAdded || n.State > NodeRemoved || flags > layoutVoter|layoutDestroyed {
			r.Fail(errLayoutNode)
		}
		l.Nodes, before = append(l.Nodes, n), n.Name
	}
	return damaged("layout", r.Done())
}

// PutLayout writes the [Layout] row.
func (b *Batch) PutLayout(row *Layout) {
	b.v = row.Append(b.v[:0])
	b.set(b.key(tableLayout))
}

// Layout returns the [Layout] row, or the zero value if there is none.
func (r Reader) Layout() (row Layout, err error) {
	err = optional(get(r.state, r.key(nil, tableLayout), row.Decode))
	return row, err
}
