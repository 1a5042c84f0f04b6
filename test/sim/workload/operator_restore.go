package workload

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	clusterRestored = world.Declare("cluster restored from a backup")
	clientRestored  = world.Declare("client carried on through a restore")
	groupsDivided   = world.DeclareRare(world.NodesPrefix + "restore into more groups")
	cutBeforeOpen   = world.DeclareRare("power cut before a restored cluster was opened")
)

// minBackupAge is how long traffic goes on between the latest backup and a disaster, at least.
const minBackupAge = 5 * time.Second

// restore destroys all nodes and follows docs/operating/disaster-recovery.md with the latest confirmed backup. The
// clients of all services stay open, and the messaging operations go on throughout.
func (t *turn) restore() {
	b := &t.operator.backups
	if b.latest == nil && !t.backUp() {
		return
	}
	latest := b.latest
	world.Sleep(t.ctx, time.Until(latest.made.Add(minBackupAge)))
	defer t.holdNodes()()
	t.fleet.removals.Wait()
	// Until the other nodes have copied the restored data, the first node has the only copy.
	release, ok := t.world.Exclude(t.ctx, world.AllFaults)
	if !ok {
		return
	}
	defer release()
	if !t.world.AwaitHealthy(t.ctx) { // Otherwise the status of the ledger could be out of date.
		return
	}
	t.pollEffects()
	status, head, ok := t.backupStatus()
	if !ok {
		return
	}
	if t.chance(33) {
		t.startBackup()
	}
	t.world.Destroy()
	t.restored(latest.call)
	t.operator.effects, t.operator.epochs = nil, nil
	t.operator.audit = auditState{}
	world.Sleep(t.ctx, t.between(0, 10*time.Second))
	if !t.must("backup restore", t.installBackup(head)) || !t.openRestored() {
		return
	}
	t.reopened()
	ledgerComplete := status.LedgerShipped == status.LedgerEntries
	t.checkClientsRestored()
	t.checkErasuresRestored(ledgerComplete)
	t.checkAccessRestored(latest.access, ledgerComplete)
	t.checkAccountRestored(ledgerComplete)
	t.adoptPrivate()
	t.checkLabelsRestored(latest.made)
	t.world.AwaitHealthy(t.ctx)
	release()

	signer, err := backup.ParseSigner(b.signer)
	b.former, b.signer, b.latest = append(b.former, formerSigner{signer, time.Now()}), "", nil
	if t.must("reading the former signer", err) && t.backUp() && t.renew(tree.CADir(t.world.Dir)) {
		t.world.Count(clusterRestored)
	}
}

// openBackup unlocks the latest confirmed backup, and reads the ledgers of all signers.
func (t *turn) openBackup(series *backup.Series, head backup.Head) (from restore.Restoration, err error) {
	b := &t.operator.backups
	list, err := series.Backup(t.ctx, b.latest.number, head)
	if err != nil {
		return from, err
	}
	if from.Backup, err = series.Open(t.ctx, list, []*backup.Key{b.key}); err != nil {
		return from, err
	}
	from.Ledger, err = from.Backup.Ledger(t.ctx, head)
	return from, err
}

// installBackup restores the latest confirmed backup.
func (t *turn) installBackup(head backup.Head) error {
	return t.withSeries(func(_ destination.Store, series *backup.Series) error {
		from, err := t.openBackup(series, head)
		if err != nil {
			return err
		}
		if from.Groups = t.config.RestoredGroups; from.Groups > t.world.Groups() {
			t.world.Count(groupsDivided)
		}
		return t.world.Restore(t.ctx, from)
	})
}

// openRestored is "sealmq backup open" and "sealmq clock confirm". Sometimes a node loses power first, while it starts
// or copies the restored data.
func (t *turn) openRestored() bool {
	for range t.rng.IntN(3) {
		n := pick(t, t.world.Nodes())
		world.Sleep(t.ctx, t.between(0, time.Millisecond<<t.rng.IntN(13)))
		n.CutPower()
		n.Start()
		t.world.Count(cutBeforeOpen)
	}
	t.audited("backup_restore")
	t.audited("backup_open")
	return t.repeat("backup open", func(ctx context.Context) error {
		_, err := t.admin().OpenRestored(ctx)
		return err
	}) && t.confirmClock()
}

func (t *turn) confirmClock() bool {
	return t.repeat("clock confirm", func(ctx context.Context) error { return t.admin().ConfirmClock(ctx) })
}

// checkClientsRestored requires that the clients of the standing services, which were not restarted, reach the restored
// cluster and can use their mailboxes.
func (t *turn) checkClientsRestored() {
	incarnation := t.world.Nodes()[0].Options().Incarnation
	for _, s := range slices.Concat(t.senders, t.owners) {
		if t.repeat("waiting for "+s.name+" to reach the restored cluster", func(ctx context.Context) error {
			c := s.client()
			if _, err := c.ShowMailbox(ctx, t.anyMailbox().name); err != nil {
				return err
			}
			if c.Incarnation() != incarnation {
				t.world.Failf("%s reports the incarnation %d instead of %d", s.name, c.Incarnation(), incarnation)
			}
			return nil
		}) {
			t.world.Count(clientRestored)
		}
	}
}

// adoptPrivate forgets the private mailboxes that the restore has not brought back. The owners then take back the
// mailboxes that they do not receive from, in case they have been rekeyed since the backup.
func (t *turn) adoptPrivate() {
	t.operator.private = slices.DeleteFunc(t.operator.private, func(b *mailbox) bool {
		_, exists := t.show(b.name)
		return !exists
	})
	for _, s := range t.owners {
		t.renewKeys(s)
	}
}

// show returns the state of a mailbox, and whether it exists.
func (t *turn) show(name string) (m client.Mailbox, exists bool) {
	t.repeat("mailbox show", func(ctx context.Context) (err error) {
		m, err = t.world.Admin().ShowMailbox(ctx, name)
		if exists = err == nil; errors.Is(err, client.CodeNotFound) {
			return nil
		}
		return err
	})
	return m, exists
}
