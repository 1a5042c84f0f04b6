package backup

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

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
  - the backups from before a restore, 6 days after "sealmq backup finish"

Run it daily with credentials that have delete permission. The nodes' credentials do not
need that permission. It is safe to run during a backup. With --signer or --kit, it
cannot ask the cluster about damage, so it first verifies the newest backup.

Files under an object lock are kept and counted. The exit code is 9 if any other file
cannot be deleted, or if hidden object versions cannot be listed.

--former-signer deletes the backups and secrets of another signer of the cluster at once.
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
	c.Flags().StringVar(&p.keep, "keep", fmt.Sprintf("%.0fd", backup.DefaultKeep.Hours()/24),
		"retention period: keep the backups that are younger than `TIME`")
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
		if former {
			return p.removeFormer(ctx, o)
		}
		return p.prune(ctx, o, keep)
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

// prune applies the retention policy, and prints the result.
func (p *pruner) prune(ctx context.Context, o *restore.Source, keep backup.Retention) error {
	result, err := o.Prune(ctx, keep, p.dry)
	if err != nil {
		return err
	}
	d := clidoc.BackupPrunedOf(result.Pruned, p.dry)
	d.Leftovers, d.Spared = result.Leftovers.Bytes, result.Leftovers.Spared
	for _, signer := range result.FormerSigners {
		d.FormerSigners = append(d.FormerSigners, signer.String())
	}
	err = p.Out.Document(d)
	for _, former := range result.Waiting {
		p.Out.Say("the backups of the former signer %s are kept until %s", former.Signer, api.Time(former.KeptUntil))
	}
	return cmp.Or(err, result.Incomplete)
}

// removeFormer deletes the backups of the signer in --former-signer, and prints the result.
func (p *pruner) removeFormer(ctx context.Context, o *restore.Source) error {
	result, err := o.RemoveFormerSigner(ctx, p.former, p.rehearsal, p.dry)
	if err != nil {
		return err
	}
	err = cmp.Or(p.Out.Document(clidoc.BackupPrunedOf(result.Pruned, p.dry)), result.Incomplete)
	if err != nil || p.dry {
		return err
	}
	if !p.rehearsal {
		p.Out.Say("the former signer's ledger was kept, because restores apply it")
	}
	p.Out.Say("doctor and erasure certificates reflect this after the next backup: sealmq backup create")
	return nil
}
