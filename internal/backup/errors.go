package backup

import (
	"errors"
	"fmt"
)

var (
	// ErrDamaged means that an object is not what was written, however often it is read.
	ErrDamaged = errors.New("damaged")
	// ErrMissing means that the destination says clearly that an object is not there.
	ErrMissing = errors.New("missing")
	// ErrUnread means that the destination did not answer. It says nothing about the backup.
	ErrUnread = errors.New("could not be read now")
	// ErrForeign means that the destination has nothing of the signer that is expected.
	ErrForeign = errors.New("the destination has nothing that this signer wrote")
	// ErrOlder means that the destination has less than it is known to have had.
	ErrOlder = errors.New("the destination is older than expected")
	// ErrNoBackup means that the backup that was asked for does not exist.
	ErrNoBackup = errors.New("no such backup")
	// ErrVersion means that a newer program made the backup.
	ErrVersion = errors.New("only a newer version of SealMQ reads this backup")
	// ErrRecipient means that a key is not that of any recipient of the backup.
	ErrRecipient = errors.New("the key does not open this backup")
	// ErrLedger means that a restore might undo an erasure, a block or the removal of a grant.
	ErrLedger = errors.New("the ledger is not whole")
)

// Fault is what is wrong with one object.
type Fault struct {
	Name  string
	State error // ErrDamaged, ErrMissing or ErrUnread
	Cause error // may be nil
}

func (f *Fault) Error() string {
	if f.Cause == nil {
		return fmt.Sprintf("%s: %v", f.Name, f.State)
	}
	return fmt.Sprintf("%s: %v: %v", f.Name, f.State, f.Cause)
}

func (f *Fault) Unwrap() error { return f.State }
