package months

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	services "github.com/sealmq/sealmq/manage/service"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
)

var (
	stolenRefused = declare("stolen file refused after an unblock")
	thiefOusted   = declare("mailboxes taken back from a thief that had rekeyed")
	stolenAvoided = declare("nothing sealed to a stolen key after a restore")
)

func (r *run) loseFileToThief() { r.remedyTheft(r.anyLasting()) }

// remedyTheft follows the runbook for a stolen credentials file, and sometimes lifts the block afterwards. It reports
// whether the theft has happened.
func (r *run) remedyTheft(s *service) bool {
	if !r.world.Credentials || !s.mayRekey() {
		return false
	}
	defer r.workAcross(s)()
	defer r.sendAcross(r.mailboxesOf(s)...)()
	r.world.Logf("the file of %s is stolen", s.Name)
	s.stopProgram()
	s.stolen, s.earlier = r.packFile(s), nil
	r.settle() // The dates of certificates are whole seconds.
	switch r.rng.IntN(3) {
	case 0:
		r.replaceUnderBlock(s)
	case 1:
		r.declareStolen(s)
	default:
		r.oustThief(s)
	}
	if r.chance(60) {
		r.world.Logf("unblock %s", s.Name)
		_, err := r.admin().Unblock(r.ctx, s.Name)
		r.must("unblock "+s.Name, errors.Join(err, ca.OpenRegister(r.caDir()).NoteUnblock(s.Name)))
		r.countIf(r.checkStolenFile(s), stolenRefused)
	}
	return r.ctx.Err() == nil
}

// oustThief lets a thief rekey first. An export, in place of a backup, then has the keys of the waiting mail.
func (r *run) oustThief(s *service) {
	var export bytes.Buffer
	var names []string
	for _, b := range r.allMailboxesOf(s) {
		names = append(names, b.Name)
	}
	if names != nil {
		r.runAs(s, host{}, func(c *client.Client) {
			_, err := c.Export(r.ctx, &export, client.TransferOptions{Mailboxes: names})
			r.must("export the mailboxes of "+s.Name, err)
		})
	}
	signer := envelope.Fingerprint(s.key.Public)
	r.world.Logf("the thief rekeys %s", s.Name)
	_, err := r.changeCopy(s, s.stolen, r.rekeyFile)
	r.must("rekey a stolen file", err)
	r.declareStolen(s)
	if names == nil {
		return
	}
	r.runAs(s, host{}, func(c *client.Client) {
		_, err := c.ImportKeys(r.ctx, bytes.NewReader(export.Bytes()), client.TransferOptions{Signer: signer})
		r.must("import the keys of "+s.Name, err)
		r.repeatSettings(c, s)
	})
	r.world.Count(thiefOusted)
}

// declareStolen is "sealmq service update --stolen".
func (r *run) declareStolen(s *service) {
	connect := func(o client.Options) (*client.Client, error) { return client.Connect(r.ctx, s.OnHost(o)) }
	r.changeFile(s, "replace the stolen keys of", func(f *services.File, _ client.Options) error {
		return services.Update{File: f}.ReplaceStolen(r.ctx, r.caDir(), r.world.Admin(), connect)
	})
	r.noteRekey(s)
	s.noteRevocation()
}

// replaceUnderBlock blocks a service, and then replaces its keys one by one.
func (r *run) replaceUnderBlock(s *service) {
	before, _, err := r.admin().Block(r.ctx, s.Name)
	r.must("block "+s.Name, errors.Join(err, ca.OpenRegister(r.caDir()).NoteBlock(s.Name, before)))
	r.settle()
	r.updateFile(s, true)
	r.rekey(s)
	r.signKey(s)
}

// checkStolenFile requires that the nodes refuse the stolen file of a service, and reports whether they have.
func (r *run) checkStolenFile(s *service) bool {
	ctx, cancel := context.WithTimeout(r.ctx, 3*time.Second)
	defer cancel()
	c, err := client.Connect(ctx, s.OnHost(client.FromCredentials(s.stolen.text)))
	if err == nil {
		defer c.Close()
		_, err = c.ShowMailbox(ctx, r.mailboxes[0].Name)
	}
	r.world.Logf("the stolen file of %s gets: %v", s.Name, err)
	if err == nil {
		r.Reportf(lifetimes.StaysDead, "the stolen file of %s has access", s.Name)
	}
	return errors.Is(err, client.CodeUnauthenticated) || errors.Is(err, client.CodePermissionDenied)
}

// restoreAcrossTheft restores a backup in which the mailboxes of an owner have a key that was stolen afterwards. The
// histories know no restore, so this must be the last operation.
func (r *run) restoreAcrossTheft() {
	s, sender := pick(r, r.owners...), r.addSender(r.newName("sam"), 0)
	restore := r.backUp()
	if !r.remedyTheft(s) {
		return
	}
	r.stopPrograms()
	if !r.must("restore", restore()) {
		return
	}
	r.checkStolenFile(s)
	r.runAs(sender, host{}, func(c *client.Client) {
		_, err := c.Send(r.ctx, s.jobs.Name, nil, client.FailFast())
		if err == nil {
			r.Reportf(lifetimes.StaysDead, "after a restore, a message is sealed to the stolen key of %s", s.Name)
		}
		r.countIf((errors.Is(err, client.CodeKeyChanged) || errors.Is(err, client.CodeNoKey)) && !s.untitled,
			stolenAvoided)
	})
}

// backUp creates the cluster's first backup. The function that it returns destroys the cluster and restores it.
func (r *run) backUp() (restore func() error) {
	dir := filepath.Join(r.world.Scratch, "backups")
	var recipients []string
	var key *backup.Key
	for range backup.LeastRecipients {
		text, recipient, err := backup.NewKey()
		if lines := strings.Fields(string(text)); err == nil {
			key, err = backup.ParseKey(lines[len(lines)-1])
		}
		r.must("create a backup key", err)
		recipients = append(recipients, recipient)
	}
	r.must("create "+dir, files.MkdirAll(dir, 0o700))
	_, err := r.admin().InitBackups(r.ctx, dir, recipients)
	r.must("set up backups", err)
	made, err := r.admin().CreateBackup(r.ctx, admin.BackupOptions{})
	r.must("create a backup", err)
	return func() error {
		r.world.Await(r.ctx, time.Minute, "the ledger", func() bool {
			status, err := r.admin().Backups(r.ctx)
			return err == nil && status.LedgerShipped == status.LedgerEntries
		})
		r.world.Destroy()
		if err := r.installBackup(made, key); err != nil {
			return err
		}
		r.world.AwaitHealthy(r.ctx)
		_, err := r.admin().OpenRestored(r.ctx)
		return err
	}
}

func (r *run) installBackup(made *admin.Backups, key *backup.Key) error {
	signer, invalid := backup.ParseSigner(made.Signer)
	store, err := destination.Open(made.Destination)
	if err = errors.Join(invalid, err); err != nil {
		return err
	}
	defer store.Close()
	series, err := backup.Find(r.ctx, store, signer)
	if err != nil {
		return err
	}
	list, err := series.Backup(r.ctx, made.Newest.Number, backup.Head{})
	if err != nil {
		return err
	}
	var from restore.Restoration
	if from.Backup, err = series.Open(r.ctx, list, []*backup.Key{key}); err != nil {
		return err
	}
	if from.Ledger, err = from.Backup.Ledger(r.ctx, backup.Head{}); err != nil {
		return err
	}
	return r.world.Restore(r.ctx, from)
}
