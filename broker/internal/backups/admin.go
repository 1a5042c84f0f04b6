package backups

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// This file has the requests of operators. Those that change anything work only on the leader of the control group.

// Refusal is an error that explains why an operator's backup request is not possible in the current state.
type Refusal string

func (r Refusal) Error() string { return string(r) }

const errNoDestination = Refusal("backups are not set up; run sealmq backup init first, " +
	"or sealmq backup finish after a restore")

// Status is the state of the cluster's backups.
type Status struct {
	*machine.Backups
	Signer     [32]byte
	NextMillis int64 // when the next backup is due, or 0 if none is
	// DoneBytes and TotalBytes are the progress of the running backup, as last seen by this node. TotalBytes is 0 until
	// the rows have been written.
	DoneBytes, TotalBytes int64
	Retrying              string       // the error that the running backup is retrying
	Nodes                 []NodeResult // this node; on the leader of the control group, all nodes
}

// Closed reports whether the cluster was restored and has not yet been opened by an operator.
func (b *Service) Closed() bool { return b.node.Control().Backups().Closed }

// Origin returns the backup from which the cluster was restored.
func (b *Service) Origin() storage.BackupOrigin { return b.node.Control().Backups().Origin }

// Status returns the state of the cluster's backups.
func (b *Service) Status() Status {
	shown := *b.node.Control().Backups()
	s := Status{Backups: &shown}
	s.ToDo = b.unfinishedSetup(&shown.Backups)
	if s.Destination != "" {
		s.Signer = backup.SignerOf(s.Secret)
		s.Nodes = b.checker.allResults(s.Destination)
	} else { // a schedule that was restored is not in force yet
		s.EveryMillis = 0
		s.RateBytes = 0
	}
	if next := nextBackup(&s.Backups.Backups); next != 0 {
		s.NextMillis = max(next, b.node.NowMillis())
	}
	if report, _ := b.lastReport(); report.point == s.Run.Point {
		s.DoneBytes = report.DoneBytes
		s.TotalBytes = report.TotalBytes
		s.Retrying = report.Retrying
	}
	return s
}

// statusTimeout limits a look at the destination for which a status waits.
const statusTimeout = 3 * time.Second

// Footprint reads the footprint of the newest backup at the destination.
func (b *Service) Footprint(ctx context.Context) (backup.Footprint, error) {
	row := b.node.Control().Backups()
	if row.Destination == "" || row.Newest.TimeMillis == 0 {
		return backup.Footprint{}, backup.ErrNoBackup
	}
	store, err := b.openDestination(row.Destination)
	if err != nil {
		return backup.Footprint{}, err
	}
	defer store.Close()
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return backup.ReadFootprint(ctx, store, b.o.Cluster, backup.SignerOf(row.Secret), row.Newest.Number)
}

// newSecret returns 32 random bytes.
func newSecret() (secret [32]byte) {
	rand.Read(secret[:])
	return secret
}

// Init tests a destination from all nodes and then configures backups to that destination, encrypted to recipients. It
// returns notes for the operator about the test. An existing signer is kept, and a running backup is restarted.
func (b *Service) Init(ctx context.Context, address string, recipients []string) (notes []string, err error) {
	if err := backup.CheckRecipients(recipients); err != nil {
		return nil, Refusal(err.Error())
	}
	b.initLock <- struct{}{}
	defer func() { <-b.initLock }()
	before := b.node.Control().Backups().Backups
	if before.Destination == "" {
		before.Secret = newSecret()
	}
	found, newest, err := b.tryDestination(ctx, address, backup.SignerOf(before.Secret), before.Newest.Number)
	if err != nil {
		return nil, err
	}
	err = b.updateRow(ctx, func(row *storage.Backups) error {
		if row.Destination != "" && row.Secret != before.Secret {
			return Refusal("backups were set up concurrently by another request; see sealmq backup status")
		}
		// One destination can have several addresses, so its contents decide whether it is a new one. A backup may also
		// have ended since the trial began.
		moved := newest < before.Newest.Number || found.Address != row.Destination && newest < row.Newest.Number
		notes = slices.Concat(found.Notes, formerSchedule(row), abandonedReplay(row),
			abandonedNewerBackup(row, found.Address))
		if moved {
			notes = append(notes, "The newest backup is not at this destination. If it is at another destination, "+
				"that one no longer receives erasures and keeps its mailbox secrets. Empty it once there is a "+
				"verified backup here.")
			row.Newest = storage.Backup{Number: row.Newest.Number}
			row.Verified = 0
			row.VerifiedMillis = 0
			row.Damage = storage.BackupDamage{}
		}
		row.Secret = before.Secret
		row.Destination = found.Address
		row.Recipients = recipients
		row.LedgerShipped = 0
		if row.Run.Node != "" {
			b.assignRun(row, row.Run)
		}
		return nil
	})
	return notes, err
}

// updateConfiguredRow is like updateRow, but refuses unless backups have a destination.
func (b *Service) updateConfiguredRow(ctx context.Context, edit func(*storage.Backups)) error {
	return b.updateRow(ctx, func(row *storage.Backups) error {
		if row.Destination == "" {
			return errNoDestination
		}
		edit(row)
		return nil
	})
}

// Schedule sets the interval between backups and their rate limit in bytes per second. An interval of 0 disables
// scheduled backups, and a rate of 0 means no limit.
func (b *Service) Schedule(ctx context.Context, everyMillis, rateBytes int64) error {
	return b.updateConfiguredRow(ctx, func(row *storage.Backups) {
		row.EveryMillis = everyMillis
		row.RateBytes = rateBytes
	})
}

// Ask requests a backup that starts after this call. If full is true, the backup reuses nothing from earlier backups.
func (b *Service) Ask(ctx context.Context, full bool, rateBytes int64) error {
	return b.updateConfiguredRow(ctx, func(row *storage.Backups) {
		row.AskedMillis = max(b.node.Control().NowMillis(), row.StartedMillis+1)
		row.AskedRateBytes = rateBytes
		if full {
			row.FreshMillis = row.AskedMillis
		}
	})
}

// Cancel stops the running backup and withdraws any pending request for a backup.
func (b *Service) Cancel(ctx context.Context) error {
	return b.updateConfiguredRow(ctx, func(row *storage.Backups) {
		if row.Run.Node != "" || row.AskedMillis > row.StartedMillis {
			row.StartedMillis = max(row.StartedMillis, row.AskedMillis)
			row.AskedRateBytes = 0
			endRun(row, "cancelled by an operator")
		}
	})
}

// Verified records that an operator has verified a backup.
func (b *Service) Verified(ctx context.Context, number uint64, timeMillis int64) error {
	return b.updateConfiguredRow(ctx, func(row *storage.Backups) { recordVerified(row, number, timeMillis) })
}

// NoteKit records that an operator has created a recovery kit.
func (b *Service) NoteKit(ctx context.Context, madeMillis int64, digest [32]byte) error {
	return b.updateRow(ctx, func(row *storage.Backups) error {
		row.KitMillis = madeMillis
		row.KitDigest = digest
		return nil
	})
}

// NoteDrill records the result of a restore drill, if backups are set up.
func (b *Service) NoteDrill(ctx context.Context, number uint64, failed bool) error {
	control := b.node.Control()
	if control.Backups().Destination == "" {
		return nil
	}
	return b.updateConfiguredRow(ctx, func(row *storage.Backups) {
		recordDrill(row, storage.BackupDrill{AtMillis: b.node.NowMillis(), Backup: number, Failed: failed})
	})
}

// recordDrill records a drill, unless one of a later backup has failed. A failure without a number concerns the newest
// backup.
func recordDrill(row *storage.Backups, drill storage.BackupDrill) {
	if drill.Failed && (drill.Backup == 0 || drill.Backup > row.Newest.Number) {
		drill.Backup = row.Newest.Number
	}
	if !row.Drill.Failed || drill.Backup >= row.Drill.Backup {
		row.Drill = drill
	}
}

// DismissNewer forgets the backups that are newer than recovered groups, and stops looking for one.
func (b *Service) DismissNewer(ctx context.Context) error {
	return b.updateRow(ctx, func(row *storage.Backups) error {
		row.Comparison = storage.BackupComparison{}
		row.Newer = nil
		return nil
	})
}

// NoteDone removes items from the list of settings that a restore could not carry over.
func (b *Service) NoteDone(ctx context.Context, texts []string) error {
	return b.updateRow(ctx, func(row *storage.Backups) error {
		row.ToDo = slices.DeleteFunc(slices.Clone(row.ToDo), func(t string) bool { return slices.Contains(texts, t) })
		return nil
	})
}

// Copies returns the number of nodes that have the votes and the message bodies of all groups that they should hold.
func (b *Service) Copies(ctx context.Context) int { return len(b.completeNodes(ctx)) }

// completeNodes returns the reachable nodes that confirm that they have all their votes and bodies.
func (b *Service) completeNodes(ctx context.Context) (nodes []string) {
	for _, m := range b.node.MemberStatuses() {
		if !m.Reachable {
			continue // the request would wait for its whole timeout
		}
		if err := b.o.Peers.Call(ctx, m.Node, &peerrpc.Complete{}); err == nil {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

// Open admits clients to a restored cluster. It fails unless a majority of the nodes, and of each group's voters, has
// its part of the restored data, because replies to clients would otherwise depend on a single disk.
func (b *Service) Open(ctx context.Context, principal string) error {
	if !b.Closed() {
		return nil
	}
	complete := b.completeNodes(ctx)
	if copies, members := len(complete), len(b.node.MemberStatuses()); copies <= members/2 {
		return Refusal(fmt.Sprintf("only %d of %d nodes have all the restored data", copies, members))
	}
	for group := range uint16(b.o.Groups + 1) {
		voters := b.node.Layout().Groups[group].Voters
		lacking := slices.DeleteFunc(slices.Clone(voters), func(v string) bool { return slices.Contains(complete, v) })
		if 2*len(lacking) >= len(voters) {
			return Refusal(fmt.Sprintf("group %d needs more copies; start these nodes, and wait until they have "+
				"the restored data: %s", group, strings.Join(lacking, ", ")))
		}
	}
	_, err := b.node.Control().Commit(ctx, &machine.Open{Principal: principal})
	if err == nil {
		b.o.Log.Info("the restored cluster is open")
	}
	return err
}
