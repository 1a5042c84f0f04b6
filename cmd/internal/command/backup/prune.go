package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/restore"
)

const pruneHelp = `Applies the retention policy to the destination, and reports what the remaining backups
can restore. It deletes:

  - mailbox secrets that are older than 6 days
  - backups that are older than --keep, except for the two newest
  - with --thin, all but one backup per TIME among those that are older than a day
  - objects that no backup needs, including the leftovers of failed backups

Run it daily with credentials that have delete permission. The nodes' credentials do not
need that permission. It is safe to run during a backup.

Files under an object lock are kept and counted. The exit code is 9 if any other file
cannot be deleted, or if hidden object versions cannot be listed.

After a restore, --former-signer deletes the backups and secrets of the lost cluster.
The current signer must have a verified backup, and the former signer must have written
nothing for 48 hours. Afterwards, no mailbox can be recovered from those backups. Their
ledger is kept, because restores apply it. If the former signer belonged to a restore
rehearsal, add --rehearsal to delete its ledger too.`

// pruner has the flags of "backup prune".
type pruner struct {
	*cli.App
	keep, thin, former string
	dry, rehearsal     bool
}

func newPrune(a *cli.App) *cobra.Command {
	p := &pruner{App: a}
	c := &cobra.Command{Use: "prune", Short: "Delete backups that are past their retention period", Long: pruneHelp,
		Args: cobra.NoArgs, Annotations: map[string]string{deletes: "yes"}}
	c.Flags().StringVar(&p.keep, "keep", "15d", "retention period: keep the backups that are younger than `TIME`")
	c.Flags().StringVar(&p.thin, "thin", "off", "of the backups older than a day, keep only one per `TIME`, such as 5m")
	c.Flags().BoolVar(&p.dry, "dry-run", false, "only show what would be deleted")
	c.Flags().StringVar(&p.former, "former-signer", "", "delete all backups of the former signer `KEY` instead")
	c.Flags().BoolVar(&p.rehearsal, "rehearsal", false,
		"the former signer belonged to a rehearsal: also delete its ledger")
	return readsBackups(a, c, false, func(ctx context.Context, o *restore.Source) error {
		keep, err := p.parseRetention()
		former := c.Flags().Changed("former-signer")
		switch {
		case err != nil:
			return err
		case former && (c.Flags().Changed("keep") || keep.Thin > 0):
			return fail.Usage("--thin and --keep cannot be combined with --former-signer, which deletes all backups " +
				"of that signer")
		case p.rehearsal && !former:
			return fail.Usage("--rehearsal requires --former-signer KEY")
		case !p.dry && !a.Yes:
			return fail.Usage("deleted backups cannot be recovered: add --yes to confirm, or --dry-run to preview")
		}
		if _, err := o.CheckClock(ctx, time.Time{}); err != nil {
			return err
		}
		var cluster *client.Backups // as it is after the destination was listed
		if o.Asked {
			if cluster, err = o.AskBackups(ctx, true); err != nil {
				return err
			}
		}
		if former {
			return p.removeFormer(ctx, o, cluster)
		}
		return p.prune(ctx, o, cluster, keep)
	})
}

func (p *pruner) parseRetention() (r backup.Retention, err error) {
	if r.Keep, err = parse.Span(p.keep); err != nil || r.Keep <= 0 {
		return r, fail.Usage("--keep %s: must be a duration such as 15d or 48h", p.keep)
	}
	if parse.IsOff(p.thin) {
		return r, nil
	}
	if r.Thin, err = parse.Span(p.thin); err != nil || r.Thin <= 0 || r.Thin > backup.ThinAfter {
		return r, fail.Usage("--thin %s: must be a duration of at most a day, such as 5m, or off", p.thin)
	}
	return r, nil
}

// newestDamaged reports whether a cluster knows of damaged files, and of no backup that is free of them. They may have
// been found in an older backup, on which the newest builds. Damage to the ledger alone names no backup.
func newestDamaged(b *client.Backups) bool {
	return b != nil && b.Damage.Objects > 0 && b.Damage.Backup != 0 && b.Damage.Whole == 0
}

func (p *pruner) prune(ctx context.Context, o *restore.Source, cluster *client.Backups, keep backup.Retention) error {
	// Where lists have gone missing, all that they name would pass for unneeded.
	if _, err := o.Series.Backup(ctx, 0, o.Expect); errors.Is(err, backup.ErrOlder) {
		return err
	}
	var damage error
	if newestDamaged(cluster) {
		keep = backup.Retention{Keep: math.MaxInt64}
		damage = fmt.Errorf("backup %d is %w, so all older backups were kept", cluster.Newest.Number, backup.ErrDamaged)
	}
	pruned, err := o.Series.Prune(ctx, keep, time.Now(), p.dry)
	noBackup := errors.Is(err, backup.ErrNoBackup)
	if err != nil && !noBackup && !errors.Is(err, backup.ErrDamaged) && !errors.Is(err, backup.ErrMissing) {
		return err
	}
	// Leftovers go also if there is no whole backup: they may be why there is no room for one.
	idle := cluster != nil && cluster.Run.Node == "" && api.BackupHead(cluster).Backup == o.Expect.Backup
	left, leftErr := o.Series.RemoveLeftovers(ctx, idle, time.Now(), p.dry)
	if noBackup && left.Files+left.Refused > 0 {
		err = nil
	}
	if err = cmp.Or(err, leftErr); err != nil {
		return err
	}
	pruned.Add(left.Removed)
	d := clidoc.BackupPrunedOf(pruned, p.dry)
	d.Leftovers, d.Spared = left.Bytes, left.Spared
	others, err := o.Series.FormerSecrets(ctx)
	if newer, found := o.Series.NewerSigner(); found && cluster == nil {
		p.Out.Line(fmt.Sprintf("warning: signer %s has newer backups, which were not pruned. If the cluster was "+
			"restored, run this command with the new signer", newer.Signer))
		others = slices.DeleteFunc(others, func(s backup.Signer) bool { return s == newer.Signer })
	}
	for _, signer := range others {
		d.FormerSigners = append(d.FormerSigners, signer.String())
	}
	return cmp.Or(p.Out.Document(d), err, notPruned(pruned.Removed), damage)
}

func (p *pruner) removeFormer(ctx context.Context, o *restore.Source, cluster *client.Backups) error {
	signer, err := backup.ParseSigner(p.former)
	if err != nil {
		return fail.Usage("--former-signer: %v", err)
	} else if cluster == nil || cluster.Signer != o.Series.Signer.String() {
		return fail.Usage("--former-signer must get the current signer from the running cluster: omit --signer and " +
			"--kit")
	}
	former := backup.Former{Signer: signer, Rehearsal: p.rehearsal, Verified: cluster.Verified.Number}
	if cluster.Damage.Objects > 0 || cluster.Damage.Backup >= former.Verified {
		former.Verified = 0
	}
	pruned, err := o.Series.RemoveFormer(ctx, former, time.Now(), p.dry)
	if refusal, ok := errors.AsType[backup.FormerRefusal](err); ok {
		return &fail.Error{Exit: fail.ExitConflict, Code: "precondition",
			Message: "nothing was deleted: " + string(refusal)}
	} else if errors.Is(err, backup.ErrForeign) {
		return fail.NotFound("sealmq backup ls --signers lists them",
			"this cluster has no signer %s at the destination", signer)
	} else if err != nil {
		return err
	}
	if err := cmp.Or(p.Out.Document(clidoc.BackupPrunedOf(pruned, p.dry)), notPruned(pruned.Removed)); err != nil ||
		p.dry {
		return err
	}
	if !p.rehearsal {
		p.Out.Say("the former signer's ledger was kept, because restores apply it")
	}
	p.Out.Say("doctor and erasure certificates reflect this after the next backup: sealmq backup create")
	return nil
}

// notPruned returns an error if something stays, or may stay, that no object lock explains.
func notPruned(r backup.Removed) error {
	if r.Failure == nil {
		return nil
	}
	what := "expired secrets may remain behind delete markers"
	if r.Refused > r.Locked {
		what = fmt.Sprintf("%d file(s) could not be deleted", r.Refused-r.Locked)
	}
	return &fail.Error{
		Exit: fail.ExitPartial, Code: "not_pruned", Message: fmt.Sprintf("%s: %v", what, r.Failure),
		Hint: "prune with credentials that can delete objects and list versions. Until then, erased mailboxes remain " +
			"in the backups",
	}
}
