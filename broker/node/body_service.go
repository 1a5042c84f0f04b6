package node

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"time"

	"github.com/sealmq/sealmq/broker/internal/bodies"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// BodyCheck is the result of verifying the message bodies on a node's disk.
type BodyCheck = bodies.Check

// ErrStarting means that the node has not started its groups yet.
var ErrStarting = errors.New("the node is starting")

// CheckBodies is [bodies.Service.CheckDisk]. It returns [ErrStarting] if the node has not started yet.
func (n *Node) CheckBodies(ctx context.Context) (*BodyCheck, error) {
	if n.joined.Load() == nil {
		return nil, ErrStarting
	}
	return n.bodies.CheckDisk(ctx)
}

// newBodies creates the service that looks after a node's message bodies.
func newBodies(n *Node) *bodies.Service {
	return bodies.New(bodyNode{n}, bodies.Options{
		Self: n.o.Node, Groups: n.o.Groups, RaftTimeout: n.o.RaftTimeout, SegmentBytes: n.o.JournalSegmentBytes,
		SegmentAge: n.o.Testing.SegmentAge, JournalGrace: n.o.JournalGrace, Placer: n.membership.Placer, Peers: n.rpc,
		FetchedBytes: &n.snapshots.Progress.DoneBytes, Log: n.log, Repeated: n.repeated, Fatal: n.fatal,
		LosesBody: n.o.Testing.LosesBody,
	})
}

// bodyNode implements [bodies.Node].
type bodyNode struct{ *Node }

func (n bodyNode) FlushStores(ctx context.Context) error { return n.flushStores(ctx) }
func (n bodyNode) Layout() *storage.Layout               { return n.membership.Roster.Layout() }
func (n bodyNode) ClusterClosed() bool                   { return n.backups.Closed() }
func (n bodyNode) DiskFull() bool                        { return n.disks.Space.OwnIsFull() }
func (n bodyNode) FreeBytes() int64                      { return n.disks.Space.FreshUsage().Free }
func (n bodyNode) MissingBytes() int64                   { return n.disks.Space.FreshUsage().MissingBytes() }
func (n bodyNode) MinFreeBytes() int64                   { return n.disks.Space.Usage().MinFreeBytes() }
func (n bodyNode) ReleaseReserveFor(bytes int64)         { n.disks.Space.ReleaseReserveFor(bytes) }
func (n bodyNode) Idle() bool                            { return n.idle.Load() }
func (n bodyNode) OutdatedSegment() uint64               { return n.keys.OutdatedSegment() }

func (n bodyNode) Groups() iter.Seq[*bodies.Group] {
	return func(yield func(*bodies.Group) bool) {
		n.heldReplicas()(func(g *Mail) bool { return yield(g.bodies) })
	}
}

func (n bodyNode) Logs() iter.Seq[bodies.Log] {
	return func(yield func(bodies.Log) bool) {
		n.heldGroups()(func(g *Group) bool { return yield(groupLog{g}) })
	}
}

func (n bodyNode) PinGroup(id uint16) (*bodies.Group, func()) {
	g, unpin := n.pinMail(id)
	if g == nil {
		return nil, unpin
	}
	return g.bodies, unpin
}

func (n bodyNode) LastHealthyAt(node string) time.Time {
	_, heard := n.host.Report(node)
	healthy := cmp.Or(n.disks.Stalls.HangsSince(node), heard)
	if healthy.Before(n.opened) {
		return n.opened
	}
	return healthy
}

// groupLog implements [bodies.Log].
type groupLog struct{ *Group }

func (g groupLog) AppliedIndex() uint64       { return g.rules.Applied().Index }
func (g groupLog) Compact(first uint64) error { return g.compactLog(first) }

func (g groupLog) Needed(ctx context.Context, waitFor func(node string) bool) (index uint64, node string) {
	return g.log.Needed(ctx, waitFor)
}

// bodyReplica implements [bodies.Replica].
type bodyReplica struct{ *Mail }

func (g bodyReplica) LiveBytes() uint64                { return g.machine.LiveBytes() }
func (g bodyReplica) SharedBytes() machine.SharedBytes { return g.machine.SharedBytes() }
func (g bodyReplica) HeldPoint() *storage.Hold         { return g.node.backups.HeldPoint(g.id, g.rules) }
func (g bodyReplica) IsMovingHere() bool               { return g.isMovingHere() }

func (g bodyReplica) Voters() []string {
	voters, _ := g.configuredNodes()
	return voters
}

func (g bodyReplica) Fetch(ctx context.Context, index, term uint64, off, size int, good func([]byte) bool,
) ([]byte, error) {
	return g.log.Fetch(ctx, index, term, off, size, good)
}
