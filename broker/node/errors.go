package node

import (
	"errors"

	"github.com/sealmq/sealmq/raftlog"
)

// Errors of proposals and queries. The state machine reports its own rejections as codes instead.
var (
	ErrNotLeader = raftlog.ErrNotLeader
	// ErrNotYet means that this node was elected but is not ready to lead. It has not yet applied all entries of
	// earlier terms, or has not compared its clock with the other nodes. The client should retry on the same node.
	ErrNotYet = errors.New("this node was elected but is not ready to lead the group yet")
	// ErrBelowFloor means that a group has not reached the feature level from which this version serves mail.
	ErrBelowFloor = errors.New("the cluster is starting, or some of its nodes must be upgraded: see sealmq status")
	// ErrLeadershipLost and ErrOutcomeLost mean that the outcome is unknown: the command may have been applied.
	ErrLeadershipLost = raftlog.ErrLeadershipLost
	ErrOutcomeLost    = errors.New("the outcome is unknown because the leader changed")
	ErrBusy           = raftlog.ErrUnavailable // too many proposals are in flight
	ErrTooLarge       = raftlog.ErrTooLarge
	ErrStopping       = raftlog.ErrShutdown
	ErrMoved          = errors.New("a precondition of the command has changed")
	// ErrRemoved ends a node that has been removed from its cluster.
	ErrRemoved = raftlog.ErrRemoved
	// ErrOldKey means that another node has authenticated with one of its former keys.
	ErrOldKey = raftlog.ErrOldKey
)
