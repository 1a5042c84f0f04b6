package raftlog

import (
	"errors"

	"github.com/sealmq/sealmq/internal/nodeerr"
)

// Errors of proposals. All except [ErrLeadershipLost] are definite: the entry is not in the log and never will be, so
// the caller may propose it again on any node.
var (
	// ErrNotLeader means that this node does not lead the group.
	ErrNotLeader = errors.New("this node does not lead the group")
	// ErrUnavailable means that too many bytes are in flight in the group, or that the disk is full. Retry later.
	ErrUnavailable = errors.New("the group is temporarily not accepting entries")
	// ErrTooLarge means that the entry exceeds [MaxEntryBytes]. Retrying the same entry cannot succeed.
	ErrTooLarge = errors.New("entry exceeds the size limit")
	// ErrShutdown means that the group is closing and the entry was not passed to Raft.
	ErrShutdown = errors.New("group is closing")
	// ErrLeadershipLost means that this node lost its leadership or shut down before the entry was committed. The
	// outcome is unknown: a later leader may or may not commit the entry.
	ErrLeadershipLost = errors.New("leadership lost before the outcome was known")
)

// ErrNotFound means that the log has no entry with this index and term.
var ErrNotFound = errors.New("no such entry in the log")

// ErrDenied means that all other members of a group have responded, and none has the data.
var ErrDenied = errors.New("no other member has the data")

// ErrUnconfirmed means that this node knows no leader, or that no majority has confirmed the known leader.
var ErrUnconfirmed = errors.New("no leader is confirmed by a majority")

// ErrReplaced is passed to [Options.Fatal] when another replica has replaced this one.
var ErrReplaced = errors.New("another replica has replaced this one")

// ErrRemoved is passed to [Options.Fatal] when another node's roster says that this replica was removed.
var ErrRemoved = nodeerr.ErrRemoved

// ErrOldKey can be returned by [Options.PeerName] with the name of a node that has authenticated with one of its former
// keys. The connection is refused. If its replica was removed, it is told so first.
var ErrOldKey = errors.New("the key is no longer accepted")

// ErrForgotten is passed to [Options.Fatal] when the log ends before a position that this node has reported as durable.
// The data directory is then an outdated copy.
var ErrForgotten = errors.New("the log ends before a position that this node has reported as durable")

// ErrDamaged means that a log and a state machine are inconsistent. The log ends before the applied index or has a
// different term at that index, or the state machine has applied entries but no configuration. The node must not start.
var ErrDamaged = errors.New("the log is inconsistent with the applied state")

// Why two nodes do not talk to each other. The links log these errors and try again.
var (
	errFrame     = errors.New("malformed peer frame")
	errVersion   = errors.New("no common version of the peer protocol")
	errCluster   = errors.New("peer belongs to another cluster")
	errWrongNode = errors.New("the address belongs to another node")
	errIdentity  = errors.New("the certificate belongs to another node")
	errNotMember = errors.New("node is not a member")
	errNoAddress = errors.New("the address of the node is unknown")
	errDuplicate = errors.New("another process is running with the same node id")
	errSilent    = errors.New("peer stopped responding")
	errClosed    = errors.New("connection closed")
	errStopped   = errors.New("group is stopped")
	errTimeout   = errors.New("peer did not respond in time")
	errRefused   = errors.New("peer refused the request")
	errNoGroup   = errors.New("group is not running on this node")
	errStalled   = errors.New("the local log is stalled")
	errOther     = errors.New("the peer is a different replica of the node")
	errLacking   = errors.New("node needs log entries that were compacted")
)
