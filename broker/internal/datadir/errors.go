package datadir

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

// ErrNearlyFull means that a write was not tried, because the disk has too little free space.
var ErrNearlyFull = errors.New("the disk is nearly full; free some space")

// advice says what to do about errors of the operating system.
var advice = []struct {
	err  error
	text string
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

// UnusableError wraps an error from a node's files in one that says what is wrong and what to do. begun says whether
// the node has begun to write to them.
func UnusableError(path string, err error, begun bool) error {
	for _, a := range advice {
		if errors.Is(err, a.err) {
			return &nodeerr.SystemError{Path: path, Advice: a.text, Err: err}
		}
	}
	switch {
	case errors.Is(err, machine.ErrLevel):
		return &nodeerr.DataError{Path: path, Err: err, Begun: begun,
			Reason: "requires a newer version of sealmq; upgrade this node"}
	case errors.Is(err, storage.ErrFormat), errors.Is(err, journal.ErrVersion):
		return &nodeerr.DataError{Path: path, Err: err, Begun: begun,
			Reason: "was written by another version of sealmq; install that version"}
	}
	return &nodeerr.DataError{Path: path, Err: err, Begun: begun, Reason: "cannot be used", Cure: nodeerr.CureReplace}
}

// StoresError is [UnusableError] for errors of the stores alone, whose rows the node can get from other nodes.
func StoresError(path string, err error, begun bool) error {
	err = UnusableError(path, err, begun)
	var data *nodeerr.DataError
	if errors.As(err, &data) && !errors.Is(err, storage.ErrFormat) && !errors.Is(err, machine.ErrLevel) {
		data.Reason, data.Cure = "has damaged stores", nodeerr.CureReseed
	}
	return err
}

// ExplainFatal wraps an error that stops a node in a diagnosis of the data directory or the system. It returns other
// errors unchanged.
func ExplainFatal(path string, err error) error {
	switch {
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return UnusableError(path, err, true)
	case storage.IsDamage(err), errors.Is(err, machine.ErrLevel):
		return StoresError(path, err, true)
	case errors.As(err, new(*journal.DamagedError)):
		return UnusableError(path, err, true)
	case errors.Is(err, raftlog.ErrForgotten):
		return &nodeerr.DataError{Path: path, Err: err, Cure: nodeerr.CureReplace,
			Reason: "is an outdated copy of this node's data"}
	case errors.Is(err, raftlog.ErrRemoved):
		return &nodeerr.DataError{Path: path, Err: err, Reason: "is no longer needed, and you can delete it"}
	case errors.Is(err, raftlog.ErrReplaced):
		return &nodeerr.DataError{Path: path, Err: err, Cure: nodeerr.CureReplace,
			Reason: "belongs to a replica that has been replaced"}
	}
	return err
}

// CorrectCure corrects the cure in the error of a node that has not started. The configuration of a cluster's first
// node may list only that node, so the layout in the data directory counts if it can be read.
func CorrectCure(err error, o Config) {
	if !errors.As(err, new(*nodeerr.DataError)) {
		return
	}
	members := o.Members
	if d, err := read(&o); err == nil {
		members = membership.MembersOf(d.Layout)
	}
	CorrectCureFor(err, len(members))
}

// CorrectCureFor changes the cure of a [nodeerr.DataError] to [nodeerr.CureCopy] if the cluster has a single member,
// because there is no other node to copy a snapshot from.
func CorrectCureFor(err error, members int) {
	var data *nodeerr.DataError
	if errors.As(err, &data) && data.Cure != nodeerr.CureNone && members == 1 {
		data.Cure = nodeerr.CureCopy
	}
}
