package node

import (
	"context"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// MaxGroups is the maximum number of mail groups in a cluster. The journal supports one more group, which is the
// control group.
const MaxGroups = journal.MaxGroups - 1

// Options is the configuration of a node. Package broker validates the options and documents each setting.
type Options struct {
	datadir.Config
	Zone string

	// NextRootKey, if set, reads RootKey and OldRootKey from the configuration again.
	NextRootKey func() (root, old string, err error)

	RaftTimeout    time.Duration
	JournalBytes   int64 // if 0, JournalPercent applies
	JournalPercent int   // percentage of the data directory's disk
	JournalGrace   time.Duration
	Memory         Memory
	Alike          []Setting // settings that must be identical on all nodes
	// Setup, if set, returns the part of the node's configuration that backups include. root is the ID of the root key.
	Setup func(root string) backup.NodeSetup

	// Listener accepts connections from other nodes. Each connection must have a PeerNode method that returns the name
	// of the remote node. After a successful Open, the node owns the listener. Dial connects to a node and verifies its
	// identity.
	Listener net.Listener
	Dial     func(ctx context.Context, node, address string) (net.Conn, error)
	// Lobby limits the unauthenticated connections of Listener. It has a default.
	Lobby *share.Lobby

	Metrics prometheus.Registerer
	// Fatal is called once, with the error that stops the node. It should exit the process.
	Fatal   func(error)
	Testing Testing
}

// Memory contains a node's memory limits, in bytes.
type Memory struct {
	Entries   int64 // cache of log entries, for followers and receivers
	Mailboxes int64 // cache of mailboxes, per group
	Proposals int64 // commands that are proposed but not yet applied, per group
	KeyedIDs  int64 // remembered idempotency keys

	KeyedShare share.Percent // quota of one sender within KeyedIDs
}

// Testing contains hooks for tests. No configuration sets them. A zero field has no effect.
type Testing struct {
	Wall func() time.Time // replaces the wall clock
	// These fields override intervals and timeouts.
	ChecksumEvery, TickEvery, LeadAfter, TrendEvery, SegmentAge, PointPatience, IdleAfter, ConfirmAfter time.Duration
	// LosesBody simulates that no other node can supply the bodies of the entries for which it returns true. LosesPage
	// simulates the loss of the reply to a request for a snapshot page.
	LosesBody func(index uint64) bool
	LosesPage func(question []byte) bool
	// DiskBytes replaces the query for the size and the free space of a directory's disk.
	DiskBytes func(dir string) (total, free int64, err error)
	// Destination wraps the backup destination.
	Destination func(destination.Store) destination.Store
	// AtPoint is called when a group reaches the snapshot point of a backup. It may block the group.
	AtPoint func(group uint16)
	// BeforeCutStep is called before a leader takes a step towards the point of a backup: 0 checks, 1 pauses, 2 commits
	// the point and 3 resumes. It may block.
	BeforeCutStep func(step uint8)
	// ErasureDelay overrides how long a backup may delay an erasure.
	ErasureDelay time.Duration
	// Dropping is called when a replica has stopped, before its leader is asked whether it may be deleted.
	Dropping func(group uint16)
	// Joining is called after the node has connected to its peers and before its groups start. It may block.
	Joining func()
	// Level is the highest feature level that the node reports, as an older version would.
	Level uint8
	// Opened is filled in when the node has opened its journal and stores.
	Opened *Opened
}

// Opened gives tests access to a node's journal and stores.
type Opened struct {
	Journal *journal.Journal
	Stores  *storage.Stores
}
