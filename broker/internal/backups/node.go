package backups

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// Node is what backups need from the node that they run on.
type Node interface {
	Control() Control
	// PinReplica returns the node's replica of a group, which runs until unpin is called, or nil if it has none.
	PinReplica(group uint16) (r Replica, unpin func())

	// These methods describe the cluster. They decide which node writes a backup, and where it reads each group.
	Layout() *storage.Layout
	Leader(group uint16) string
	MemberStatuses() []membership.MemberStatus
	Holdings(node string) []peerrpc.Holding

	// RepeatEntries applies those entries of a ledger that the cluster lacks. The node must lead the control group.
	RepeatEntries(ctx context.Context, ledger [][]byte) error

	Setup() backup.NodeSetup
	NowMillis() int64
	Stopping() bool
	// StateBytes is the size of the store of rows, and FreeBytes is the free space on its disk.
	StateBytes() uint64
	FreeBytes() int64
}

// Control is a node's replica of the control group.
type Control interface {
	Backups() *machine.Backups
	Rows() storage.Reader
	Level() uint8
	// Fresh reports whether the replica was recently up to date.
	Fresh() bool
	MustLead() error
	// Commit proposes a command, and waits until it is applied.
	Commit(ctx context.Context, command interface{ Append([]byte) []byte }) (machine.Code, error)

	// These methods describe the group's replicated time.
	NowMillis() int64
	Clock() *storage.Clock
	TimeState() peerrpc.TimeState
}

// Replica is a node's running replica of any group.
type Replica interface {
	ID() uint16
	Machine() Machine
	Rows() storage.Reader
	// Lifetime ends when the node wants to stop the replica, which must then be unpinned soon.
	Lifetime() context.Context
	MustLead() error
	CommitPoint(ctx context.Context, point [16]byte) error
	// PauseCommands makes a leader hold new commands back, for at most limit.
	PauseCommands(limit time.Duration) (Pause, error)

	// EachBody calls fn with the bodies of the entries in [from, to) of a mail group that were live at a point. If
	// whole is false, it may have left out some whose messages are no longer live.
	EachBody(ctx context.Context, at *storage.Hold, from, to uint64, fn func(backup.Body) error) (whole bool, _ error)
	// EachSecret calls fn with the secret of each mailbox in the rows of a mail group, unless it was erased since.
	EachSecret(rows storage.Reader, fn func(backup.Secret) error) error
	// AwaitErasures waits until a mail group has no mailbox that the node knows to be erased.
	AwaitErasures(context.Context) error
}

// Pause is a time in which the leader of a group holds new commands back. Either method ends it.
type Pause interface {
	// CommitPoint commits a point, and returns its index. If it succeeds, all commands before the point were proposed
	// before the pause began.
	CommitPoint(ctx context.Context, point [16]byte) (index uint64, err error)
	Resume()
}

// Machine is the state machine of a replica. Its identity distinguishes successive replicas of one group.
type Machine interface{ Applied() machine.Applied }
