package node

import (
	"context"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/snapshot"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// newSnapshots creates the snapshot service of a node.
func newSnapshots(n *Node) *snapshot.Service {
	return snapshot.New(snapshotNode{n}, snapshot.Options{
		Self: n.o.Node, Groups: n.o.Groups, Log: n.log, Repeated: n.repeated, LosesPage: n.o.Testing.LosesPage,
	})
}

// snapshotNode implements [snapshot.Node].
type snapshotNode struct{ *Node }

func (n snapshotNode) Log(group uint16) raftlog.Log { return n.journal.Group(group) }
func (n snapshotNode) MeasureDisk() error           { return n.disks.Space.Measure() }
func (n snapshotNode) FreeBytes() int64             { return n.disks.Space.Usage().Free }

func (n snapshotNode) TakeSnapshot(ctx context.Context) (*storage.NodeSnapshot, error) {
	if n.joined.Load() == nil {
		return nil, peerrpc.ErrRefused
	}
	if err := n.flushStores(ctx); err != nil { // Only a flush records the applied index in the store of keys.
		return nil, err
	}
	return n.stores.SnapshotNode(), nil
}
