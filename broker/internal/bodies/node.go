package bodies

import (
	"context"
	"io"
	"iter"
	"time"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// Node is what the service needs from the node that it runs on.
type Node interface {
	// Groups iterates over the mail groups that the node holds, and Logs over their logs and that of the control group.
	// A replica keeps running while the body of the loop has it.
	Groups() iter.Seq[*Group]
	Logs() iter.Seq[Log]
	// PinGroup returns a mail group, whose replica runs until unpin is called, or nil if the node does not hold it.
	PinGroup(id uint16) (g *Group, unpin func())
	// FlushStores makes everything that was applied durable in the stores.
	FlushStores(context.Context) error

	Layout() *storage.Layout
	// Placement returns the nodes that should hold a group.
	Placement(group uint16) storage.Placement
	MemberStatuses() []membership.MemberStatus
	// LastHealthyAt returns when another node was last known to run with a disk that responds, or when this node was
	// opened if that is later.
	LastHealthyAt(node string) time.Time
	// ClusterClosed reports whether the cluster was restored and has not been opened to clients yet.
	ClusterClosed() bool

	DiskFull() bool
	// FreeBytes measures the free disk space, including the reserve. MissingBytes measures how much more a disk that is
	// nearly full needs until sends resume.
	FreeBytes() int64
	MissingBytes() int64
	// MinFreeBytes returns the free space below which sends are refused.
	MinFreeBytes() int64
	// ReleaseReserveFor releases the disk's reserve if so many bytes cannot be written safely without it.
	ReleaseReserveFor(bytes int64)
	// Idle reports whether hardly anything has been written for a while.
	Idle() bool
	Stopping() bool
	// OutdatedSegment returns the newest segment whose data key is to be retired, or 0 if there is none.
	OutdatedSegment() uint64
}

// Placer starts and stops the node's replicas: see [membership.Placer].
type Placer interface {
	LockReplicas(context.Context) (unlock func(), err error)
	Changes() uint64
}

// Log is the Raft log of any group that the node holds.
type Log interface {
	ID() uint16
	AppliedIndex() uint64
	// Needed is [raftlog.Group.Needed].
	Needed(ctx context.Context, waitFor func(node string) bool) (index uint64, node string)
	// Compact removes the entries below first.
	Compact(first uint64) error
}

// Replica is the node's replica of a mail group.
type Replica interface {
	// WriteOut writes all applied changes to the stores. Messages does that too, and returns a snapshot of the rows.
	WriteOut() error
	Messages() (storage.Reader, io.Closer, error)
	// LiveBytes returns the size of the live bodies without the shared ones, which SharedBytes describes.
	LiveBytes() uint64
	SharedBytes() machine.SharedBytes
	// HeldPoint returns the rows at the point of a running backup, or nil if there is none.
	HeldPoint() *storage.Hold

	Leader() string
	Voters() []string // the caller may modify the slice
	// Fetch is [raftlog.Group.Fetch].
	Fetch(ctx context.Context, index, term uint64, off, size int, good func([]byte) bool) ([]byte, error)

	// IsMovingHere reports whether the group is still moving to this node, so that nobody relies on the replica yet.
	IsMovingHere() bool
	// IsStopping reports whether the node wants to stop the replica. WithLifetime returns a context that ends then.
	IsStopping() bool
	WithLifetime(context.Context) (_ context.Context, release func())
}
