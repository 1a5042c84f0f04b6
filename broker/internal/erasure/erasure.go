// Package erasure makes deleted data unreadable on a node's disk. It removes erased mailboxes from the logs and the
// stores, purges the keys of other deleted mailboxes once a day, and rotates the data keys and the root key.
//
// # Flow
//
// A node takes erased mailboxes off its disk in rounds, each for all erasures that it knows by then:
//
//  1. It waits until it has applied their deletion, and cuts the log behind that. For a group that the node does not
//     hold, it waits until the leader has applied the deletion, and nothing of the group is left here.
//  2. It scrubs its stores and its history.
//  3. It rotates the data keys, and waits until the old ones are retired. Older segments go with them.
//  4. It writes ERASED.
//
// Rotating any earlier would copy secrets under the new keys: in tables, and in the entries of a quiet group, which the
// journal writes again into each new segment. After a crash, a round begins anew.
//
// An operator can also start a rotation, with [Keys.Rotate]. The files of the stores are then encrypted again, and the
// node gives up the journal segments up to [Keys.OutdatedSegment].
//
// # Locks
//
// Keys.ringsMu is held while the key rings change, and is taken before Keys.mu, which guards the status, and before the
// locks of the data directory. [Service] has no lock: it replaces its list of erasures and its progress atomically.
//
// # Invariants
//
//   - A data key is retired only when no file of the journal or the stores needs it.
//   - An erasure counts as done only after every data key that has covered its mailbox is retired.
package erasure

import (
	"context"
	"log/slog"
	"time"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// Node is what erasures and key rotations need from the node that they run on.
type Node interface {
	Journal() Journal
	Stores() Stores
	Control() Control
	MailGroup(id uint16) MailGroup
	// PinReplica returns the node's replica of a mail group, which runs until unpin is called, or nil if it has none.
	PinReplica(group uint16) (r Replica, unpin func())
	// KeysDestroyed returns how many mailbox keys the node's present replicas have destroyed.
	KeysDestroyed() uint64

	MemberStatuses() []membership.MemberStatus
	DiskFull() bool
	FreeBytes() int64
	NowMillis() int64
	// ElapsedSince is like [time.Since], but includes the time for which the computer was suspended.
	ElapsedSince(time.Time) time.Duration
}

// Journal is the part of [journal.Journal] that a rotation needs.
type Journal interface {
	Roll()
	Outdated() (journal.Outdated, error)
}

// Stores is the part of [storage.Stores] that rewrites files.
type Stores interface {
	Outdated(storage.Kind) (sizes map[string]int64, err error)
	Reseal(ctx context.Context, kind storage.Kind, path string) error
	Scrub(ctx context.Context, groups int, wait func() error) error
	Erase(ctx context.Context, groups int, wait func() error) error
}

// Control is the node's replica of the control group, whose ledger lists the erasures.
type Control interface {
	Backups() *machine.Backups
	Rows() storage.Reader
}

// MailGroup is a mail group, whether the node holds it or not. If it does not, reads fail with [storage.ErrAbsent].
type MailGroup interface {
	Lookup(id [16]byte) (*storage.Mailbox, error)
	Rows() storage.Reader
}

// Replica is the node's running replica of a mail group.
type Replica interface {
	ID() uint16
	// CatchUp waits briefly until the replica has applied all entries that were committed before the call.
	CatchUp(context.Context) error
	// ForgetKey removes the key of a deleted mailbox from memory.
	ForgetKey(mailbox [16]byte)
	// LastApplied returns the index of the last applied entry, and its data unless that cannot be read.
	LastApplied() (index uint64, data []byte, err error)
	// CompactLog removes the entries below first, unless a node still needs them. It reports whether they are gone.
	CompactLog(ctx context.Context, first uint64) (done bool, err error)

	// IsStopping reports whether the node wants to stop the replica. WithLifetime returns a context that ends then.
	IsStopping() bool
	WithLifetime(context.Context) (_ context.Context, release func())
}

// Placer moves groups to and from the node: see [membership.Placer].
type Placer interface {
	AskLeader(ctx context.Context, group uint16, erased [][16]byte) (peerrpc.Confirmation, error)
	IsClear(group uint16) bool
	Changes() uint64
}

// Options is the configuration of [Keys] and of a [Service].
type Options struct {
	RootSource string // of the root key that has opened Dir

	Dir    *datadir.Dir
	Groups int // the number of mail groups
	Placer Placer
	Log    *slog.Logger
	// RootKeys returns the present values of root_key and old_root_key.
	RootKeys func() (root, old string, err error)
	// YieldToErasure is called while a backup may be delaying a scrub of the stores that began at a time.
	YieldToErasure func(scrubBegan time.Time)
}
