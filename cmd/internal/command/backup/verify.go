package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

const verifyHelp = `Reads the ledger and every object of a backup (default: the newest), and checks them
against the signer's signatures. The command needs no key and writes nothing to the
destination. The exit code is 7 if anything is damaged or missing. It is 5 if the backup
could not be read, or if the result could not be reported to the cluster.

Without --signer or --kit, the command gets the signer and the head from the cluster and
reports the result to it. With either flag, it reports the result only if --context
names a cluster with that signer. When damage is reported, the cluster creates a backup
that writes the affected files again.`

func newVerify(a *cli.App) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "verify [NUMBER]", Short: "Check the integrity of a backup", Long: verifyHelp,
		Args: cobra.MaximumNArgs(1),
	}
	c.Flags().BoolVar(&all, "all", false, "also verify all other backups")
	return readsBackups(a, c, true, func(ctx context.Context, o *offsite) error {
		l, err := o.series.Backup(ctx, o.number, o.expect)
		if err != nil {
			return o.report(ctx, a, nil, err)
		}
		v, err := o.verify(ctx, a, l, all)
		if err != nil {
			return err
		}
		d := api.BackupVerified{
			Kind: "BackupVerified", OK: len(v.Faults) == 0, Number: v.List.Number, Time: api.Time(v.List.Time()),
			Head: v.Head.String(), All: all,
			Objects: v.Objects, Bytes: v.Bytes, Faults: []api.BackupFault{}, Extra: append([]string{}, v.Extra...),
		}
		for _, b := range v.Backups {
			one := api.BackupVerifiedItem{Number: b.Number, Time: api.Time(b.Time), Objects: b.Objects, Bytes: b.Bytes,
				State: "whole"}
			if b.State != nil {
				one.State = fail.Explain(backupFailure(b.State)).Code
			}
			d.Backups = append(d.Backups, one)
		}
		var worst *backup.Fault
		for _, f := range v.Faults {
			d.Faults = append(d.Faults, api.BackupFault{Name: f.Name, State: fail.Explain(backupFailure(f)).Code})
			if worst == nil || worst.State == backup.ErrUnread && f.State != backup.ErrUnread {
				worst = f
			}
		}
		unshown := a.Out.Document(d)
		if worst != nil {
			return o.reportDamage(ctx, a, o.series.Damage(ctx, v.NewestDamaged(), v.Faults), worst)
		}
		return cmp.Or(o.report(ctx, a, v.List, nil), unshown)
	})
}

func (o *offsite) verify(ctx context.Context, a *cli.App, l *backup.List, all bool) (*backup.Verified, error) {
	var progress backup.Progress
	defer showProgress(a, "verifying", &progress)()
	return o.series.Verify(ctx, l, o.expect, all, &progress)
}

// report tells the cluster how reading a backup has ended, and returns the error that the command should end with. l is
// nil if the backup's list was not read. An error that says nothing about the backup is only passed on.
func (o *offsite) report(ctx context.Context, a *cli.App, l *backup.List, outcome error) error {
	switch {
	case outcome == nil:
		return o.reportVerified(ctx, a, l)
	case !o.tells(a):
		return outcome
	case errors.Is(outcome, backup.ErrOlder):
		return o.reportOlder(ctx, a, outcome)
	case !errors.Is(outcome, backup.ErrDamaged) && !errors.Is(outcome, backup.ErrMissing):
		return outcome
	}
	if l == nil {
		l, _ = o.series.Backup(ctx, o.number, o.expect) // if that fails, the outcome names the list
	}
	var number uint64
	var faults []*backup.Fault
	if l != nil { // a drill stops at the first fault, and the repair needs all
		if v, err := o.verify(ctx, a, l, false); errors.Is(err, backup.ErrNoBackup) {
			return err
		} else if err == nil && len(v.Faults) == 0 && !errors.Is(outcome, backup.ErrDamaged) {
			return outcome // a prune has taken secrets that had expired, or the file is another signer's
		} else if err == nil {
			number, faults = v.NewestDamaged(), v.Faults
		}
	}
	if first, ok := errors.AsType[*backup.Fault](outcome); ok && len(faults) == 0 {
		if faults = append(faults, first); l != nil && !errors.Is(outcome, backup.ErrLedger) {
			number = l.Number
		}
	}
	if len(faults) == 0 && l != nil && contradictsItself(outcome) {
		return o.reportDamage(ctx, a, backup.MissingBackup(l.Number), outcome) // nothing may build on it
	}
	return o.reportDamage(ctx, a, o.series.Damage(ctx, number, faults), outcome)
}

// contradictsItself reports whether a drill has failed on what the files of a backup say, and can blame none of them.
func contradictsItself(outcome error) bool {
	_, named := errors.AsType[*backup.Fault](outcome)
	return !named && errors.Is(outcome, backup.ErrDamaged) && !errors.Is(outcome, backup.ErrLedger)
}

// tells reports whether there is a cluster to tell. A default context does not count when the command line names the
// backups itself: it may be about a copy, or about another cluster.
func (o *offsite) tells(a *cli.App) bool { return o.asked || a.ContextPath != "" }

var errOtherSigner = errors.New("the cluster has a different signer")

// tell calls note if the cluster has the signer whose backups were read.
func (o *offsite) tell(ctx context.Context, a *cli.App,
	note func(context.Context, *client.Client, *client.Backups) error) error {
	return a.With(ctx, func(ctx context.Context, c *client.Client) error {
		b, err := admin.New(c).Backups(ctx)
		if err != nil {
			return err
		}
		if b.Signer != o.series.Signer.String() {
			return errOtherSigner
		}
		return note(ctx, c, b)
	})
}

func (o *offsite) reportVerified(ctx context.Context, a *cli.App, l *backup.List) error {
	if !o.tells(a) {
		return nil
	}
	err := o.tell(ctx, a, func(ctx context.Context, c *client.Client, _ *client.Backups) error {
		b, err := admin.New(c).NoteVerified(ctx, client.Backup{Number: l.Number, Time: l.Time()})
		if err == nil && !b.Damage.Found.IsZero() {
			a.Out.Say("damage was reported, and backups from before its repair do not count as verified: see sealmq " +
				"backup status")
		}
		return err
	})
	if err == nil {
		return nil
	}
	const untold = "could not record the verification in the cluster"
	if fail.Explain(err).Exit == fail.ExitDenied {
		a.Out.Say("%s: %v", untold, err)
		a.Out.Say("that takes an operator or a verifier. Nodes of version 0.4.0 treat a verifier as a viewer")
		return nil
	}
	if !o.asked || errors.Is(err, errOtherSigner) {
		a.Out.Say("%s: %v", untold, err)
		return nil
	}
	return &fail.Error{
		Exit: fail.ExitUnreachable, Code: "unavailable", Again: true, Message: fmt.Sprintf("%s: %v", untold, err),
		Hint: "the backup is intact. Try again when the cluster is reachable",
	}
}

// reportDrill records a passed drill in the audit log, for security reports. The drill has passed even if that fails.
func (o *offsite) reportDrill(ctx context.Context, a *cli.App, l *backup.List) {
	if !o.tells(a) {
		return
	}
	err := o.tell(ctx, a, func(ctx context.Context, c *client.Client, _ *client.Backups) error {
		return admin.New(c).NoteDrill(ctx, l.Number)
	})
	if err != nil && !errors.Is(err, errOtherSigner) {
		a.Out.Say("could not record the drill in the audit log: %v", err)
	}
}

// reportOlder reports a destination that has lost the cluster's newest backup. Another address may be that of a copy
// that is behind.
func (o *offsite) reportOlder(ctx context.Context, a *cli.App, outcome error) error {
	var lost uint64
	err := o.tell(ctx, a, func(_ context.Context, _ *client.Client, b *client.Backups) error {
		if b.Destination == o.from {
			lost = min(api.BackupHead(b).Backup, o.expect.Backup) // a later one may have been made since the listing
		}
		return nil
	})
	if err != nil || lost == 0 {
		return outcome
	}
	if _, err := o.series.Backup(ctx, 0, backup.Head{Backup: lost}); !errors.Is(err, backup.ErrOlder) {
		return outcome
	}
	return o.reportDamage(ctx, a, backup.MissingBackup(lost), outcome)
}

func (o *offsite) reportDamage(ctx context.Context, a *cli.App, d backup.Damage, outcome error) error {
	if !o.tells(a) || len(d.Names) == 0 {
		return outcome
	}
	var after *client.Backups
	err := o.tell(ctx, a, func(ctx context.Context, c *client.Client, _ *client.Backups) (err error) {
		after, err = admin.New(c).NoteDamage(ctx, admin.BackupDamage{Backup: d.Backup, Whole: d.Whole, Names: d.Names})
		return err
	})
	advice := "the damage was reported, and the cluster is creating a backup that writes these files again.\nWait " +
		"for it with sealmq backup create, then verify again"
	switch {
	case err != nil:
		a.Out.Line(fmt.Sprintf("warning: could not report this damage to the cluster: %v", err))
		return outcome
	case d.Whole != 0:
		advice = fmt.Sprintf("only older backups are damaged: backup %d needs none of these files.\nThe older "+
			"backups cannot be repaired; they are eventually deleted by sealmq backup prune", d.Whole)
	case after.Damage.Found.IsZero():
		advice = "a full backup was requested. The cluster raises no alert for damage until its upgrade is " +
			"finished.\nWait for that backup with sealmq backup create, then verify again"
	}
	for _, name := range d.Names {
		if !backup.IsObject(name) {
			advice += ".\nIf a file in list/ or ledger/ is still damaged afterwards, move it out of the destination " +
				"manually"
			break
		}
	}
	// The outcome is left out of the chain, or its usual advice would replace this one.
	p := fail.Explain(backupFailure(outcome))
	return &fail.Error{Exit: p.Exit, Code: p.Code, Message: p.Message, Hint: advice}
}
