package node

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// Errors of commands and questions, apart from refusals by the machine.
var (
	ErrNotLeader = raftlog.ErrNotLeader
	// ErrNotYet means that this node was elected, but cannot lead yet: it has not applied all entries of earlier terms,
	// or has not compared its clock. There is no other node to send the client to.
	ErrNotYet = errors.New("this node is about to lead the group")
	// ErrLeadershipLost and ErrOutcomeLost are unknown outcomes: the command may have been applied.
	ErrLeadershipLost = raftlog.ErrLeadershipLost
	ErrOutcomeLost    = errors.New("the outcome was lost in a change of leaders")
	ErrBusy           = raftlog.ErrUnavailable // too much is on its way
	ErrTooLarge       = raftlog.ErrTooLarge
	ErrStopping       = raftlog.ErrShutdown
	ErrMoved          = errors.New("what the command rests on has changed")
	// ErrBody means that a body is not the one that was stored.
	ErrBody = errors.New("the body is not the one that was stored")
)

// ConfigError says which option is wrong. The command line exits with 2.
type ConfigError struct {
	Option string
	Reason string
}

func (e *ConfigError) Error() string { return fmt.Sprintf("%s: %s", e.Option, e.Reason) }

// DataError says why a data directory cannot be used: it is damaged, belongs to another node, or has an unknown format.
// Nothing in it was changed, unless Begun is true. The command line exits with 7.
type DataError struct {
	Path   string
	Reason string
	Err    error
	Begun  bool // recovery had begun, and has written files again with the same content
	Cure   Cure
}

// Cure says what brings back a node whose data cannot be used.
type Cure uint8

const (
	CureNone    Cure = iota // nothing but the right data directory or the right version of the program
	CureReseed              // only the stores are damaged
	CureReplace             // [Reseed] with an empty directory in place of this one
	CureCopy                // an older copy of the directory, because there is no other node
)

func (e *DataError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("%s: %s: %v", e.Path, e.Reason, e.Err)
	}
	return fmt.Sprintf("%s: %s", e.Path, e.Reason)
}

func (e *DataError) Unwrap() error { return e.Err }

// ErrInUse means that another process uses the data directory. Nothing was changed. The command line exits with 6.
var ErrInUse = errors.New("another node runs on it")

// KeyError says that the root key cannot be read or does not open the data directory. The command line exits with 8.
type KeyError struct {
	Path string
	Err  error
}

func (e *KeyError) Error() string { return fmt.Sprintf("root key %s: %v", e.Path, e.Err) }

func (e *KeyError) Unwrap() error { return e.Err }

// SystemError says that the operating system refused an operation on a node's files. As far as the node can tell,
// nothing is wrong with what the files hold. The command line exits with 1.
type SystemError struct {
	Path   string
	Advice string // what to do
	Err    error
}

func (e *SystemError) Error() string { return e.Path + ": " + e.Err.Error() }

func (e *SystemError) Unwrap() error { return e.Err }

// advice says what to do about errors of the operating system.
var advice = []struct {
	err  error
	does string
}{
	{syscall.ENOSPC, "make room on that disk and start the node again"},
	{syscall.EDQUOT, "raise the quota, or make room, and start the node again"},
	{syscall.EMFILE, "raise the limit of open files (ulimit -n; LimitNOFILE= in a unit) to 4096 or more"},
	{syscall.ENFILE, "raise the system's limit of open files"},
	{syscall.EROFS, "mount that file system for writing"},
	{syscall.ENOMEM, "give the node more memory, or lower limits.memory"},
	{syscall.EIO, "the disk fails: look into the system's log; the other nodes have what this one held"},
	{fs.ErrPermission, "give the directory and all in it to the user that the node runs as: chown -R"},
}

// unusable returns an error that says why a node's files cannot be used, and what to do about it. begun says whether
// the node has begun to write to them.
func unusable(path string, err error, begun bool) error {
	for _, a := range advice {
		if errors.Is(err, a.err) {
			return &SystemError{Path: path, Advice: a.does, Err: err}
		}
	}
	switch {
	case errors.Is(err, machine.ErrLevel):
		return &DataError{Path: path, Err: err, Begun: begun, Reason: "needs a newer sealmq; install that"}
	case errors.Is(err, storage.ErrFormat), errors.Is(err, journal.ErrVersion):
		return &DataError{Path: path, Err: err, Begun: begun,
			Reason: "is of another version of sealmq; install the one that wrote it"}
	}
	return &DataError{Path: path, Err: err, Begun: begun, Reason: "cannot be used", Cure: CureReplace}
}

// badStores is unusable for errors of the stores alone, whose rows the node can get from other nodes.
func badStores(path string, err error, begun bool) error {
	err = unusable(path, err, begun)
	var data *DataError
	if errors.As(err, &data) && !errors.Is(err, storage.ErrFormat) && !errors.Is(err, machine.ErrLevel) {
		data.Reason, data.Cure = "has damaged stores", CureReseed
	}
	return err
}

// explain adds to an error that ended a node what is wrong with the data directory or the system, if it can tell.
func explain(path string, err error) error {
	switch {
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return unusable(path, err, true)
	case storage.IsDamage(err), errors.Is(err, machine.ErrLevel):
		return badStores(path, err, true)
	case errors.As(err, new(*journal.DamagedError)):
		return unusable(path, err, true)
	case errors.Is(err, raftlog.ErrForgotten):
		return &DataError{Path: path, Err: err, Cure: CureReplace, Reason: "is older than what this node had"}
	case errors.Is(err, raftlog.ErrReplaced):
		return &DataError{Path: path, Err: err, Cure: CureReplace, Reason: "is not what this node has now"}
	}
	return err
}

// CorrectCure corrects the cure that an error names if the cluster has only one node, which cannot take a seed from any
// other.
func CorrectCure(err error, members int) {
	var data *DataError
	if errors.As(err, &data) && data.Cure != CureNone && members == 1 {
		data.Cure = CureCopy
	}
}
