package node

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/broker/internal/erasure"
)

// These types appear in the methods of [Node]. Package erasure documents them.
type (
	Erasures      = erasure.Service
	Erasure       = erasure.Erasure
	ErasureStatus = erasure.ErasureStatus
	Keys          = erasure.Keys
	KeyStatus     = erasure.KeyStatus
)

// Erasures returns the erasures of the cluster.
func (n *Node) Erasures() *Erasures { return n.erasures }

// Keys returns the node's encryption-at-rest keys.
func (n *Node) Keys() *Keys { return n.keys }

// newErasures creates the encryption-at-rest keys of a node, and the service that removes erased mailboxes.
func newErasures(n *Node) (*Keys, *Erasures) {
	o := erasure.Options{
		Dir: n.dir, Groups: n.o.Groups, Placer: n.membership.Placer, Log: n.log, RootKeys: n.o.NextRootKey,
		YieldToErasure: n.backups.YieldToErasure, RootSource: n.o.RootKey,
	}
	if n.dir.OldRoot {
		o.RootSource = n.o.OldRootKey
	}
	if o.RootKeys == nil {
		o.RootKeys = func() (root, old string, err error) { return n.o.RootKey, n.o.OldRootKey, nil }
	}
	keys := erasure.NewKeys(erasureNode{n}, o)
	return keys, erasure.New(erasureNode{n}, keys, o)
}

// erasureNode implements [erasure.Node].
type erasureNode struct{ *Node }

func (n erasureNode) Journal() erasure.Journal               { return n.journal }
func (n erasureNode) Stores() erasure.Stores                 { return n.stores }
func (n erasureNode) Control() erasure.Control               { return n.control }
func (n erasureNode) MailGroup(id uint16) erasure.MailGroup  { return n.mail[id-1] }
func (n erasureNode) DiskFull() bool                         { return n.disks.Space.OwnIsFull() }
func (n erasureNode) FreeBytes() int64                       { return n.disks.Space.Usage().Free }
func (n erasureNode) ElapsedSince(t time.Time) time.Duration { return elapsedSince(t) }

func (n erasureNode) PinReplica(group uint16) (erasure.Replica, func()) {
	g, unpin := n.pinMail(group)
	if g == nil {
		return nil, unpin
	}
	return erasureReplica{g}, unpin
}

func (n erasureNode) KeysDestroyed() (sum uint64) {
	for g := range n.heldReplicas() {
		sum += g.machine.KeysDestroyed()
	}
	return sum
}

// erasureReplica implements [erasure.Replica].
type erasureReplica struct{ *Mail }

func (g erasureReplica) LastApplied() (index uint64, data []byte, err error) {
	index = g.rules.Applied().Index
	entry, err := g.node.journal.Group(g.id).Entry(index)
	return index, entry.Data, err
}

func (g erasureReplica) CompactLog(ctx context.Context, first uint64) (done bool, err error) {
	return g.node.bodies.CompactLog(ctx, groupLog{&g.Group}, first)
}
