package node

import (
	"errors"
	"io/fs"
	"syscall"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// Errors of proposals and queries. The state machine reports its own rejections as codes instead.
var (
	ErrNotLeader = raftlog.ErrNotLeader
	// ErrNotYet means that this node was elected but is not ready to lead. It has not yet applied all entries of
	// earlier terms, or has not compared its clock with the other nodes. The client should retry on the same node.
	ErrNotYet = errors.New("this node was elected but is not ready to lead the group yet")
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
	// ErrBody means that a body does not match the digest that was stored with it.
	ErrBody = errors.New("the message body does not match its stored digest")
)

// Errors that prevent a node from starting, or that stop it. Package nodeerr documents them.
type (
	ConfigError = nodeerr.ConfigError
	DataError   = nodeerr.DataError
	KeyError    = nodeerr.KeyError
	SystemError = nodeerr.SystemError
	Cure        = nodeerr.Cure
)

// The values of [Cure].
const (
	CureNone    = nodeerr.CureNone
	CureReseed  = nodeerr.CureReseed
	CureReplace = nodeerr.CureReplace
	CureCopy    = nodeerr.CureCopy
)

// ErrInUse means that another process is using the data directory.
var ErrInUse = nodeerr.ErrInUse

// advice says what to do about errors of the operating system.
var advice = []struct {
	err  error
	does string
}{
	{syscall.ENOSPC, "free some space on that disk and start the node again"},
	{syscall.EDQUOT, "raise the disk quota or free some space, and start the node again"},
	{syscall.EMFILE, "raise the open file limit to 4096 or more (ulimit -n, or LimitNOFILE= in the systemd unit)"},
	{syscall.ENFILE, "raise the system-wide open file limit"},
	{syscall.EROFS, "remount that file system read-write"},
	{syscall.ENOMEM, "give the node more memory, or lower limits.memory"},
	{syscall.EIO, "the disk is failing; check the system log. The other nodes have copies of this node's data"},
	{fs.ErrPermission, "make the user that runs the node the owner of the directory and its contents: chown -R"},
}

// unusableError wraps an error from a node's files in one that says what is wrong and what to do. begun says whether
// the node has begun to write to them.
func unusableError(path string, err error, begun bool) error {
	for _, a := range advice {
		if errors.Is(err, a.err) {
			return &SystemError{Path: path, Advice: a.does, Err: err}
		}
	}
	switch {
	case errors.Is(err, machine.ErrLevel):
		return &DataError{Path: path, Err: err, Begun: begun,
			Reason: "requires a newer version of sealmq; upgrade this node"}
	case errors.Is(err, storage.ErrFormat), errors.Is(err, journal.ErrVersion):
		return &DataError{Path: path, Err: err, Begun: begun,
			Reason: "was written by another version of sealmq; install that version"}
	}
	return &DataError{Path: path, Err: err, Begun: begun, Reason: "cannot be used", Cure: CureReplace}
}

// storesError is unusableError for errors of the stores alone, whose rows the node can get from other nodes.
func storesError(path string, err error, begun bool) error {
	err = unusableError(path, err, begun)
	var data *DataError
	if errors.As(err, &data) && !errors.Is(err, storage.ErrFormat) && !errors.Is(err, machine.ErrLevel) {
		data.Reason, data.Cure = "has damaged stores", CureReseed
	}
	return err
}

// explainFatal wraps an error that stops a node in a diagnosis of the data directory or the system. It returns other
// errors unchanged.
func explainFatal(path string, err error) error {
	switch {
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return unusableError(path, err, true)
	case storage.IsDamage(err), errors.Is(err, machine.ErrLevel):
		return storesError(path, err, true)
	case errors.As(err, new(*journal.DamagedError)):
		return unusableError(path, err, true)
	case errors.Is(err, raftlog.ErrForgotten):
		return &DataError{Path: path, Err: err, Cure: CureReplace, Reason: "is an outdated copy of this node's data"}
	case errors.Is(err, raftlog.ErrRemoved):
		return &DataError{Path: path, Err: err, Reason: "is no longer needed, and you can delete it"}
	case errors.Is(err, raftlog.ErrReplaced):
		return &DataError{Path: path, Err: err, Cure: CureReplace,
			Reason: "belongs to a replica that has been replaced"}
	}
	return err
}

// CorrectCure corrects the cure in the error of a node that has not started. The configuration of a cluster's first
// node may list only that node, so the layout in the data directory counts if it can be read.
func CorrectCure(err error, o Options) {
	if !errors.As(err, new(*DataError)) {
		return
	}
	members := o.Members
	if d, err := readDataDir(&o); err == nil {
		members = membership.MembersOf(d.layout)
	}
	correctCure(err, len(members))
}

// correctCure changes the cure of a [DataError] to [CureCopy] if the cluster has a single member, because there is no
// other node to copy a snapshot from.
func correctCure(err error, members int) {
	var data *DataError
	if errors.As(err, &data) && data.Cure != CureNone && members == 1 {
		data.Cure = CureCopy
	}
}
