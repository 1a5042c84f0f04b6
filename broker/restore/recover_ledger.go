package restore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/backups"
	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/storage"
)

// previewTimeout limits how long a recovery waits for the destination.
const previewTimeout = 10 * time.Second

var errNoResponse = errors.New("the destination does not respond")

// MissedLedger describes what a stopped node lacks of the ledger at the backup destination.
type MissedLedger struct {
	Known   bool  // the stores have a destination; the end of the log may have one even if they do not
	Entries int   // the end of the node's log may have some of them
	Unread  error // why there may be more
	Replays bool  // the feature level lets the node apply them after a recovery
}

// InspectLedger compares the ledger of a stopped node with that at the backup destination, if its stores know of one.
func InspectLedger(ctx context.Context, o Options) (missed MissedLedger, err error) {
	d, err := datadir.Open(&o.Config)
	if err != nil {
		return missed, err
	}
	defer d.Close()
	ctx, cancel := context.WithTimeoutCause(ctx, previewTimeout, errNoResponse)
	defer cancel()
	_, err = storage.InspectRows(d.StoreOptions(nil), 1, func(rows storage.Reader) error {
		if row, err := rows.Backups(); err != nil || row.Destination == "" {
			return err
		}
		raised, err := rows.Levels()
		if err != nil {
			return err
		}
		entries, unread := backups.ReadMissedEntries(ctx, destination.Open, o.Cluster, rows)
		later, err := MissedEntries(rows, entries)
		missed = MissedLedger{true, len(later), unread, 1+len(raised) >= machine.LevelLedgerReplay}
		return err
	})
	return missed, err
}

// MissedEntries returns the entries of a ledger that the rows of a running control group neither have nor omit, the
// oldest first. It leaves out those that a later one replaces, because a repeated entry gets the present time, and
// would make that one look outdated if the replay were interrupted.
func MissedEntries(rows storage.Reader, ledger [][]byte) (missed []storage.LedgerEntry, err error) {
	later, err := laterEntries(rows, ledger)
	replaced := map[storage.LedgerEntry]bool{}
	for _, e := range slices.Backward(later) {
		if setting, sets := settingOf(&e); !sets || !replaced[setting] {
			replaced[setting] = true
			missed = append(missed, e)
		}
	}
	slices.Reverse(missed)
	return missed, err
}

// CommandToRepeat returns the command that repeats a ledger entry in a running cluster with these grants. An erasure
// gets the name of its mailbox, if the stores have that.
func CommandToRepeat(e *storage.LedgerEntry, grants *machine.Grants, stores *storage.Stores) Command {
	if e.Kind != storage.LedgerErasure {
		return repeatCommand(e, grants)
	}
	erase := machine.Erase{Principal: e.Principal, Group: e.Group, Mailbox: e.Mailbox}
	mb, err := stores.Reader(e.Group).MailboxByID(e.Mailbox)
	if err != nil {
		return &erase
	}
	return &machine.EraseNamed{
		Erase: erase, NameHash: storage.ErasedNameOf(mb.ID, mb.Name), Audited: audit.NameHash(mb.Name),
	}
}

// ResumeRecordings calls commit with a command for each mailbox of a mail group whose access records are off, although
// the ledger in the control group has them as on.
func ResumeRecordings(control, mail storage.Reader, commit func(Command) error) error {
	recorded, err := readRecordings(control)
	if err != nil {
		return err
	}
	for of := range recorded {
		mb, err := mail.MailboxByID(of.Mailbox)
		if err == nil && recorded.needsTurningOn(&mb) {
			err = commit(startRecording(&mb))
		}
		if err != nil && !errors.Is(err, storage.ErrNotFound) {
			return err
		}
	}
	return nil
}
