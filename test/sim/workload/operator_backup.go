package workload

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	fullBackup        = world.Declare("full backup verified")
	incrementalBackup = world.Declare("incremental backup verified")
	backupInterrupted = world.DeclareRare("backup completed after an interruption")
	backupsPruned     = world.Declare("old backups pruned")
	backupDrilled     = world.DeclareRare("backup drill passed")
	formerPruned      = world.DeclareRare("backups of a former signer pruned")
)

// backupState is what the operator knows about the cluster's backups.
type backupState struct {
	key        *backup.Key // the first recipient's
	recipients []string
	signer     string // empty until "backup init", and again after a restore
	latest     *confirmedBackup
	former     []formerSigner
}

// confirmedBackup is a backup whose completion the cluster has reported.
type confirmedBackup struct {
	number uint64
	call   *model.Call
	made   time.Time // when it was confirmed
	access accessState
}

// formerSigner is the signer of a cluster that a restore has replaced.
type formerSigner struct {
	signer backup.Signer
	lost   time.Time
}

func (t *turn) destination() string { return filepath.Join(t.world.Scratch, "backups") }

// initBackups is "sealmq backup init". A restored cluster inherits the recipients.
func (t *turn) initBackups() bool {
	b := &t.operator.backups
	for len(b.recipients) < backup.LeastRecipients {
		file, recipient, err := backup.NewKey()
		if err == nil && b.key == nil {
			lines := strings.Fields(string(file))
			b.key, err = backup.ParseKey(lines[len(lines)-1])
		}
		if !t.must("creating a backup key", errors.Join(err, files.MkdirAll(t.destination(), 0o700))) {
			return false
		}
		b.recipients = append(b.recipients, recipient)
	}
	recipients := b.recipients
	if len(b.former) > 0 {
		recipients = nil
	}
	defer t.audited("backup_init")
	return t.repeat("backup init", func(ctx context.Context) error {
		status, err := t.admin().InitBackups(ctx, t.destination(), recipients)
		if err == nil {
			b.signer = status.Signer
		}
		return err
	})
}

// backUp creates a backup during traffic and verifies it. Some backups are throttled, so that faults can interrupt
// them.
func (t *turn) backUp() bool {
	b := &t.operator.backups
	if b.signer == "" && !t.initBackups() {
		return false
	}
	writers, attempts := map[string]bool{}, 0
	o := admin.BackupOptions{Full: t.chance(25), Progress: func(r admin.BackupRun) { writers[r.Node] = true }}
	if t.chance(50) {
		o.Rate = 64 << 10
	}
	var status *admin.Backups
	var call *model.Call
	relay, stopRelay := t.startRelay()
	defer stopRelay()
	if !t.repeat("backup create", func(ctx context.Context) (err error) {
		if attempts++; attempts > 1 {
			o.Rate = 0
		}
		call = t.model.Snapshot()
		status, err = t.admin().CreateBackup(ctx, o)
		call.End(outcome(err))
		return err
	}) {
		return false
	}
	newest := status.Newest
	t.world.Logf("operator: created backup %+v", newest)
	if newest.Lost > 0 || b.latest != nil && newest.Number <= b.latest.number {
		t.world.Failf("the cluster confirms a backup that is not new or that lacks messages: %+v", newest)
	}
	b.latest = &confirmedBackup{number: newest.Number, call: call, made: time.Now(), access: t.operator.access}
	if !t.verifyBackups(false) {
		return false
	}
	if status.Inexact != "" {
		t.world.Logf("operator: the backup is inexact: %s", status.Inexact)
	} else if relay != nil {
		t.checkExact(relay)
	}
	if newest.Shipped < newest.Bytes {
		t.world.Count(incrementalBackup)
	} else {
		t.world.Count(fullBackup)
	}
	if attempts > 1 && len(writers) > 0 || len(writers) > 1 {
		t.world.Count(backupInterrupted)
	}
	return true
}

// withSeries lists the destination, and calls f with the backups of the current signer.
func (t *turn) withSeries(f func(destination.Store, *backup.Series) error) error {
	signer, err := backup.ParseSigner(t.operator.backups.signer)
	if err != nil {
		return err
	}
	store, err := destination.Open(t.destination())
	if err != nil {
		return err
	}
	defer store.Close()
	series, err := backup.Find(t.ctx, store, signer)
	if err != nil {
		return err
	}
	return f(store, series)
}

// backupStatus is "sealmq backup status". head is what the destination must have reached. A node answers from its own
// replica, which is behind after a restart, so backupStatus asks until the answer includes the latest backup.
func (t *turn) backupStatus() (status *admin.Backups, head backup.Head, ok bool) {
	ok = t.repeat("backup status", func(ctx context.Context) (err error) {
		if status, err = t.admin().Backups(ctx); err != nil {
			return err
		}
		head = backup.Head{Backup: status.Newest.Number, Ledger: status.LedgerShipped}
		if latest := t.operator.backups.latest.number; head.Backup < latest {
			return fmt.Errorf("the cluster reports backup %d as its newest, not %d", head.Backup, latest)
		}
		return nil
	})
	return status, head, ok
}

// verifyBackups is "sealmq backup verify". The destination never fails, so any fault in a backup is the cluster's.
func (t *turn) verifyBackups(all bool) bool {
	_, head, ok := t.backupStatus()
	var verified admin.Backup
	return ok && t.must("backup verify", t.withSeries(func(_ destination.Store, series *backup.Series) error {
		list, err := series.Backup(t.ctx, t.operator.backups.latest.number, head)
		if err != nil {
			return err
		}
		v, err := series.Verify(t.ctx, list, head, all, new(backup.Progress))
		if err == nil && len(v.Faults)+len(v.Extra) > 0 {
			err = fmt.Errorf("backup %d has the faults %v and the foreign files %v", list.Number, v.Faults, v.Extra)
		}
		verified = admin.Backup{Number: list.Number, Time: list.Time()}
		return err
	})) && t.repeat("reporting a verified backup", func(ctx context.Context) error {
		_, err := t.admin().NoteVerified(ctx, verified)
		return err
	})
}

// prune is "sealmq backup prune" with a retention that keeps few backups, while another backup may be running. The
// backups that remain must be intact.
func (t *turn) prune() {
	b := &t.operator.backups
	for b.latest == nil || b.latest.number < 3 { // The two newest backups are always kept.
		if !t.backUp() {
			return
		}
	}
	if t.chance(50) {
		t.startBackup()
	}
	_, head, ok := t.backupStatus()
	var pruned backup.Pruned
	if !ok || !t.must("backup prune", t.withSeries(func(_ destination.Store, series *backup.Series) (err error) {
		if err := series.ListAll(t.ctx); err != nil {
			return err
		}
		status, _, ok := t.backupStatus() // as it is after the destination was listed
		if !ok {
			return nil
		}
		// The retention stays long enough for the latest confirmed backup, whose recovery point the model knows.
		list, err := series.Backup(t.ctx, b.latest.number, head)
		if err != nil {
			return err
		}
		keep := max(time.Since(list.Time()), 0) + time.Millisecond
		if pruned, err = series.Prune(t.ctx, backup.Retention{Keep: keep}, time.Now(), false); err != nil {
			return err
		}
		idle := status.Run.Node == "" && status.Newest.Number == head.Backup
		_, err = series.RemoveLeftovers(t.ctx, idle, time.Now(), false)
		return errors.Join(err, pruned.Failure)
	})) {
		return
	}
	if t.verifyBackups(true) && pruned.Backups > 0 {
		t.world.Count(backupsPruned)
	}
}

// startBackup starts a throttled backup and stops waiting for it, as Ctrl-C does. The backup continues in the cluster.
func (t *turn) startBackup() {
	ctx, cancel := context.WithTimeout(t.ctx, t.between(time.Millisecond, 500*time.Millisecond))
	defer cancel()
	t.admin().CreateBackup(ctx, admin.BackupOptions{Rate: 64 << 10})
}

// pruneFormer is "sealmq backup prune --former-signer" for the signers that were replaced a secrets retention ago. The
// latest backup must be recent.
func (t *turn) pruneFormer() {
	b := &t.operator.backups
	for i, f := range b.former {
		if f.lost.IsZero() || b.latest.made.Sub(f.lost) < backup.SecretsLife {
			continue
		}
		former := backup.Former{Signer: f.signer, Verified: b.latest.number}
		if !t.must("pruning a former signer", t.withSeries(func(_ destination.Store, series *backup.Series) error {
			pruned, err := series.RemoveFormer(t.ctx, former, time.Now(), false)
			if err == nil && pruned.Backups == 0 {
				err = errors.New("no backup was deleted")
			}
			return errors.Join(err, pruned.Failure)
		})) {
			return
		}
		b.former[i].lost = time.Time{}
		if t.verifyBackups(true) {
			t.world.Count(formerPruned)
		}
	}
}

// drill is "sealmq backup drill" for the latest backup. It decrypts every object and checks all digests.
func (t *turn) drill() {
	if t.operator.backups.latest == nil && !t.backUp() {
		return
	}
	if t.rehearse() != nil {
		t.world.Count(backupDrilled)
	}
}

// rehearse restores the latest backup into a scratch directory. It returns nil if the schedule has ended.
func (t *turn) rehearse() (restored *restore.Restored) {
	_, head, ok := t.backupStatus()
	if !ok {
		return nil
	}
	t.must("backup drill", t.withSeries(func(_ destination.Store, series *backup.Series) error {
		from, err := t.openBackup(series, head)
		if err == nil {
			restored, err = rebuild.Rehearse(t.ctx, t.world.Scratch, from)
		}
		return err
	}))
	return restored
}
