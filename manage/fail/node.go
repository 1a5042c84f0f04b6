package fail

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/internal/nodeerr"
)

// ConfigProblem is one error in a configuration, with its location.
type ConfigProblem struct {
	File   string
	Line   int
	Key    string
	Reason string
	Locked bool // only the root key is missing or wrong, and not the configuration itself
}

func (p ConfigProblem) Error() string {
	where := p.File
	if p.Line > 0 {
		where += ":" + strconv.Itoa(p.Line)
	}
	if p.Key != "" {
		return fmt.Sprintf("%s: %s: %s", where, p.Key, p.Reason)
	}
	return fmt.Sprintf("%s: %s", where, p.Reason)
}

// ConfigErrors lists all errors in a configuration, so that they can be fixed together.
type ConfigErrors []ConfigProblem

func (e ConfigErrors) Error() string {
	lines := make([]string, len(e))
	for i, p := range e {
		lines[i] = p.Error()
	}
	return strings.Join(lines, "\n")
}

// isOnlyLocked reports whether the only problem is that the root key is missing or wrong.
func (e ConfigErrors) isOnlyLocked() bool {
	return !slices.ContainsFunc(e, func(p ConfigProblem) bool { return !p.Locked })
}

// Sort puts the problems in the order of their lines. Those without a line come last.
func (e ConfigErrors) Sort() {
	slices.SortStableFunc(e, func(a, b ConfigProblem) int { return cmp.Compare(uint(a.Line-1), uint(b.Line-1)) })
}

// Disk returns the error of a node whose disk can no longer be trusted.
func Disk(err error) error {
	return &Error{
		Exit: ExitFailure, Code: "disk_failed", Message: "a write or fsync failed: " + err.Error(), Err: err,
		Hint: "check the disk before you restart this node. Acknowledged messages are safe on the other nodes",
	}
}

// Listen returns the error of a node that cannot bind its port. The cause may be temporary, so the systemd unit
// restarts the node.
func Listen(p ConfigProblem) error {
	return &Error{
		Exit: ExitFailure, Code: "listen", Message: p.Error(), Again: true,
		Hint: "find the program that uses the port with: ss -ltnp. Stop that program, or choose another port. " +
			"Nothing was changed",
	}
}

// KeyService returns the error of a node whose key service does not respond. After a power cut the service may just
// start later than the node, so the systemd unit restarts the node.
func KeyService(p ConfigProblem) error {
	return &Error{
		Exit: ExitUnreachable, Code: "key_service", Message: p.Error(), Again: true,
		Hint: "try again when the key service is available. Nothing was changed",
	}
}

// keyHint is the advice for a missing or wrong root key.
const keyHint = "the data can be decrypted only with this node's own root key: restore that key. " +
	"If you are replacing the key, set old_root_key to the previous one. Nothing was changed"

// NodeEnded returns the error of a node that stopped because of a failure. After corruption or a failed write or fsync,
// its state cannot be trusted, so the node is not shut down gracefully.
func NodeEnded(why error) error {
	if errors.As(why, new(*nodeerr.DataError)) || errors.As(why, new(*nodeerr.SystemError)) {
		return why
	}
	return Disk(why)
}

// cures are the advice for data that a node cannot use.
var cures = map[nodeerr.Cure]string{
	nodeerr.CureNone: "nothing was changed",
	nodeerr.CureReseed: "to replace this node's state with a copy from the other nodes, run sealmq reseed --config " +
		"FILE, and start it again",
	nodeerr.CureReplace: "restore this node's most recent data directory. If it is lost, move the current directory " +
		"aside. To replace it with a copy from the other nodes, run sealmq reseed --config FILE, and start the node",
	nodeerr.CureCopy: "no other node has this data: restore the data directory from a copy. If the cluster has " +
		"grown, list one more of its nodes in cluster.members and start this node again",
}
