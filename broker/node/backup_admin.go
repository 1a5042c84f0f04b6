package node

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// What operators ask about backups. All changes are made on the leader of the control group.

// BackupRefusal is an error that explains why an operator's backup request is not possible in the current state.
type BackupRefusal string

func (r BackupRefusal) Error() string { return string(r) }

const errNoDestination = BackupRefusal("backups are not set up; run sealmq backup init first")

// BackupStatus is the state of the cluster's backups.
type BackupStatus struct {
	*machine.Backups
	Signer     [32]byte
	NextMillis int64 // when the next backup is due, or 0 if none is
	// DoneBytes and TotalBytes are the progress of the running backup, as last seen by this node. TotalBytes is 0 until
	// the rows have been written.
	DoneBytes, TotalBytes int64
	Nodes                 []BackupNode // this node; on the leader of the control group, all nodes
}

// Closed reports whether the cluster was restored and has not yet been opened by an operator.
func (b *Backups) Closed() bool { return b.node.control.Backups().Closed }

// Status returns the state of the cluster's backups.
func (b *Backups) Status() BackupStatus {
	shown := *b.node.control.Backups()
	s := BackupStatus{Backups: &shown}
	if s.ToDo = b.toDo(&shown.Backups); s.Destination != "" {
		s.Signer, s.Nodes = backup.SignerOf(s.Secret), b.checker.nodes(s.Destination)
	} else { // a schedule that was restored is not in force yet
		s.EveryMillis, s.RateBytes = 0, 0
	}
	if next := nextBackup(&s.Backups.Backups); next != 0 {
		s.NextMillis = max(next, b.node.NowMillis())
	}
	if said, _ := b.lastHeard(); said.point == s.Run.Point {
		s.DoneBytes, s.TotalBytes = said.doneBytes, said.totalBytes
	}
	return s
}

func newSecret() (secret [32]byte) {
	rand.Read(secret[:])
	return secret
}

// Init tests a destination from all nodes and then configures backups to that destination, encrypted to recipients. It
// returns notes for the operator about the test. An existing signer is kept, and a running backup is restarted.
func (b *Backups) Init(ctx context.Context, address string, recipients []string) (notes []string, err error) {
	if err := backup.CheckRecipients(recipients); err != nil {
		return nil, BackupRefusal(err.Error())
	}
	b.setUp <- struct{}{}
	defer func() { <-b.setUp }()
	before := b.node.control.Backups().Backups
	if before.Destination == "" {
		before.Secret = newSecret()
	}
	found, newest, err := b.tryEverywhere(ctx, address, backup.SignerOf(before.Secret))
	if err != nil {
		return nil, err
	}
	err = b.change(ctx, func(row *storage.Backups) error {
		if row.Destination != "" && row.Secret != before.Secret {
			return BackupRefusal("backups were set up concurrently by another request; see sealmq backup status")
		}
		// Addresses do not tell: one place has many. And a backup may have ended there since the trial began.
		moved := newest < before.Newest.Number || found.Address != row.Destination && newest < row.Newest.Number
		if notes = append(found.Notes, formerSchedule(row)...); moved {
			notes = append(notes, "The newest backup is not at this destination. If it is at another destination, "+
				"that one no longer receives erasures and keeps its mailbox secrets. Empty it once there is a "+
				"verified backup here.")
			row.Newest, row.Verified, row.VerifiedMillis = storage.Backup{Number: row.Newest.Number}, 0, 0
			row.Damage = storage.BackupDamage{}
		}
		row.Secret, row.Destination, row.Recipients, row.LedgerShipped = before.Secret, found.Address, recipients, 0
		if row.Run.Node != "" {
			b.begin(row, row.Run)
		}
		return nil
	})
	return notes, err
}

// changeSetUp is change for what needs a destination.
func (b *Backups) changeSetUp(ctx context.Context, edit func(*storage.Backups)) error {
	return b.change(ctx, func(row *storage.Backups) error {
		if row.Destination == "" {
			return errNoDestination
		}
		edit(row)
		return nil
	})
}

// Schedule sets the interval between backups and their rate limit in bytes per second. An interval of 0 disables
// scheduled backups, and a rate of 0 means no limit.
func (b *Backups) Schedule(ctx context.Context, everyMillis, rateBytes int64) error {
	return b.changeSetUp(ctx, func(row *storage.Backups) { row.EveryMillis, row.RateBytes = everyMillis, rateBytes })
}

// Ask requests a backup that starts after this call. If full is true, the backup reuses nothing from earlier backups.
func (b *Backups) Ask(ctx context.Context, full bool, rateBytes int64) error {
	return b.changeSetUp(ctx, func(row *storage.Backups) {
		row.AskedMillis, row.AskedRateBytes = max(b.node.control.NowMillis(), row.StartedMillis+1), rateBytes
		if full {
			row.FreshMillis = row.AskedMillis
		}
	})
}

// Cancel stops the running backup and withdraws any pending request for a backup.
func (b *Backups) Cancel(ctx context.Context) error {
	return b.changeSetUp(ctx, func(row *storage.Backups) {
		if row.Run.Node != "" || row.AskedMillis > row.StartedMillis {
			row.StartedMillis, row.AskedRateBytes = max(row.StartedMillis, row.AskedMillis), 0
			endRun(row, "cancelled by an operator")
		}
	})
}

// Verified records that an operator has verified a backup.
func (b *Backups) Verified(ctx context.Context, number uint64, timeMillis int64) error {
	return b.changeSetUp(ctx, func(row *storage.Backups) { noteVerified(row, number, timeMillis) })
}

// NoteKit records that an operator has created a recovery kit.
func (b *Backups) NoteKit(ctx context.Context, madeMillis int64, digest [32]byte) error {
	return b.change(ctx, func(row *storage.Backups) error {
		row.KitMillis, row.KitDigest = madeMillis, digest
		return nil
	})
}

// NoteDone removes items from the list of settings that a restore could not carry over.
func (b *Backups) NoteDone(ctx context.Context, texts []string) error {
	return b.change(ctx, func(row *storage.Backups) error {
		row.ToDo = slices.DeleteFunc(slices.Clone(row.ToDo), func(t string) bool { return slices.Contains(texts, t) })
		return nil
	})
}

// Copies returns the number of nodes that have the votes and the message bodies of all groups that they should hold.
func (b *Backups) Copies(ctx context.Context) int { return len(b.completeNodes(ctx)) }

func (b *Backups) completeNodes(ctx context.Context) (nodes []string) {
	for _, m := range b.node.MemberStatuses() {
		if !m.Reachable {
			continue // the question would wait for its whole timeout
		}
		if err := b.node.rpc.Call(ctx, m.Node, &peerrpc.Complete{}); err == nil {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

// Open admits clients to a restored cluster. It fails unless a majority of the nodes, and of each group's voters, has
// its part of the restored data, because replies to clients would otherwise depend on a single disk.
func (b *Backups) Open(ctx context.Context, principal string) error {
	if !b.Closed() {
		return nil
	}
	complete := b.completeNodes(ctx)
	if copies, members := len(complete), len(b.node.Members()); copies <= members/2 {
		return BackupRefusal(fmt.Sprintf("only %d of %d nodes have all the restored data", copies, members))
	}
	for group := range uint16(b.node.o.Groups + 1) {
		voters := b.node.Placement(group).Voters
		lacking := slices.DeleteFunc(slices.Clone(voters), func(v string) bool { return slices.Contains(complete, v) })
		if 2*len(lacking) >= len(voters) {
			return BackupRefusal(fmt.Sprintf("group %d needs more copies; start these nodes, and wait until they have "+
				"the restored data: %s", group, strings.Join(lacking, ", ")))
		}
	}
	_, err := b.node.control.Commit(ctx, &machine.Open{Principal: principal})
	if err == nil {
		b.node.log.Info("the restored cluster is open")
	}
	return err
}

// observe registers the metrics about backups. All nodes have the same values, but for the last.
func (b *Backups) observe() {
	n := b.node
	gauge := func(name, help string, value func(*machine.Backups) int64) {
		n.metrics.gauge(nil, "backup_"+name, help, func() float64 { return float64(value(n.control.Backups())) })
	}
	gauge("age_seconds", "Age of the newest backup. The value is several decades if there is no backup.",
		func(s *machine.Backups) int64 { return (n.NowMillis() - s.Newest.TimeMillis) / 1000 })
	gauge("verified_age_seconds", "Age of the newest verified backup. The value is several decades if there is none.",
		func(s *machine.Backups) int64 { return (n.NowMillis() - s.VerifiedMillis) / 1000 })
	gauge("every_seconds", "Interval between scheduled backups, or 0 if there is no schedule.",
		func(*machine.Backups) int64 { return b.Status().EveryMillis / 1000 })
	gauge("number", "Number of the newest backup. This is the first part of the backup head.",
		func(s *machine.Backups) int64 { return int64(s.Newest.Number) })
	gauge("ledger_shipped",
		"Number of ledger entries written to the destination. This is the second part of the backup head.",
		func(s *machine.Backups) int64 { return int64(s.LedgerShipped) })
	gauge("ledger_entries", "Number of ledger entries in the cluster.",
		func(s *machine.Backups) int64 { return int64(s.Ledger.Entries) })
	gauge("lost_messages", "Number of messages missing from the newest backup because no node could read them.",
		func(s *machine.Backups) int64 { return s.Newest.Lost })
	gauge("damaged_objects", "Number of damaged or missing files at the destination that have not been replaced yet.",
		func(s *machine.Backups) int64 { return int64(s.Damage.Objects) })
	gauge("damage_found_timestamp_seconds",
		"Time at which damage was last found, in Unix seconds. Reset to 0 when an intact backup is verified.",
		func(s *machine.Backups) int64 { return s.Damage.FoundMillis / 1000 })
	gauge("destination_usable", "0 if this node's last check of the destination failed, otherwise 1.",
		func(s *machine.Backups) int64 {
			if b.checker.own(s.Destination).fails() {
				return 0
			}
			return 1
		})
}
