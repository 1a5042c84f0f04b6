package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/backups"
	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
)

// ledgerPreviewTimeout limits how long a recovery waits for the destination.
const ledgerPreviewTimeout = 10 * time.Second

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
	ctx, cancel := context.WithTimeoutCause(ctx, ledgerPreviewTimeout, errors.New("the destination does not respond"))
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
		later, err := missedEntries(rows, entries)
		missed = MissedLedger{true, len(later), unread, 1+len(raised) >= machine.LevelLedgerReplay}
		return err
	})
	return missed, err
}

// missedEntries is laterEntries for a running cluster. It leaves out those that a later one replaces, because a
// repeated entry gets the present time, and would make that one look outdated if the replay were interrupted.
func missedEntries(rows storage.Reader, ledger [][]byte) (missed []storage.LedgerEntry, err error) {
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

// RepeatEntries applies those entries of a ledger that the control group lacks, and waits for their effects on the mail
// groups. It can be repeated after a failure.
func (n backupNode) RepeatEntries(ctx context.Context, ledger [][]byte) error {
	missed, err := missedEntries(n.control.rows, ledger)
	if err != nil {
		return err
	}
	var refused error
	for _, e := range missed {
		code, err := n.control.Commit(ctx, n.commandToRepeat(&e))
		if err != nil {
			return err
		}
		if neverGranted := e.Kind == storage.LedgerGrant; code != machine.CodeOK && !neverGranted {
			refused = fmt.Errorf("the control group has refused entry %d: %v", e.Number, code)
		}
	}
	for group := uint16(1); int(group) <= n.o.Groups; group++ {
		for n.rpc.Call(ctx, n.Leader(group), &peerrpc.FollowLedger{Group: group}) != nil {
			if beat.Sleep(ctx, erasurePoll) != nil {
				return fmt.Errorf("no leader of group %d has confirmed the entries", group)
			}
		}
	}
	return refused
}

// commandToRepeat gives an erasure the name of its mailbox, if this node has that.
func (n *Node) commandToRepeat(e *storage.LedgerEntry) appender {
	if e.Kind != storage.LedgerErasure {
		return repeatCommand(e, n.control.Grants())
	}
	erase := machine.Erase{Principal: e.Principal, Group: e.Group, Mailbox: e.Mailbox}
	mb, err := n.stores.Reader(e.Group).MailboxByID(e.Mailbox)
	if err != nil {
		return &erase
	}
	return &machine.EraseNamed{
		Erase: erase, NameHash: storage.ErasedNameOf(mb.ID, mb.Name), Audited: audit.NameHash(mb.Name),
	}
}

// handleFollowLedger brings a mail group that this node leads in line with the ledger.
func (n *Node) handleFollowLedger(_ string, call *peerrpc.FollowLedger) error {
	if n.joined.Load() == nil {
		return peerrpc.ErrRefused
	}
	g, unpin := n.pinMail(call.Group)
	defer unpin()
	if g == nil || g.MustLead() != nil {
		return peerrpc.ErrRefused
	}
	ctx, cancel := context.WithTimeout(g.life, 2*n.o.RaftTimeout)
	defer cancel()
	if err := n.control.CatchUp(ctx); err != nil {
		return err
	}
	if err := (backupReplica{&g.Group, g}).AwaitErasures(ctx); err != nil {
		return err
	}
	return g.resumeRecordings(ctx)
}

// resumeRecordings turns on the access records that the ledger has as on.
func (g *Mail) resumeRecordings(ctx context.Context) error {
	recorded, err := readRecordings(g.node.control.rows)
	if err != nil {
		return err
	}
	for of := range recorded {
		mb, err := g.rows.MailboxByID(of.Mailbox)
		if err == nil && recorded.needsTurningOn(&mb) {
			_, err = g.Commit(ctx, startRecording(&mb))
		}
		if err != nil && !errors.Is(err, storage.ErrNotFound) {
			return err
		}
	}
	return nil
}
