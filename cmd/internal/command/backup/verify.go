package backup

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/restore"
)

const verifyHelp = `Reads the ledger and every object of a backup (default: the newest), and checks them
against the signer's signatures. The command needs no key and writes nothing to the
destination. The exit code is 7 if anything is damaged or missing. It is 5 if the backup
could not be read, or if the result could not be reported to the cluster. A damaged
ledger of another signer of the cluster causes a warning, because it stops a restore.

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
	return readsBackups(a, c, true, func(ctx context.Context, o *restore.Source) error {
		l, err := o.Series.Backup(ctx, o.Number, o.Expect)
		if err != nil {
			return o.Report(ctx, nil, err)
		}
		v, err := o.Verify(ctx, l, all)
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
				one.State = fail.Explain(restore.ExplainFailure(b.State)).Code
			}
			d.Backups = append(d.Backups, one)
		}
		var worst *backup.Fault
		for _, f := range v.Faults {
			state := fail.Explain(restore.ExplainFailure(f)).Code
			d.Faults = append(d.Faults, api.BackupFault{Name: f.Name, State: state})
			if worst == nil || worst.State == backup.ErrUnread && f.State != backup.ErrUnread {
				worst = f
			}
		}
		for _, other := range v.OtherLedgers {
			d.DamagedSigners = append(d.DamagedSigners, other.Signer.String())
			a.Out.Line(fmt.Sprintf("warning: a restore or an export would stop at the ledger of another signer of "+
				"this cluster: %v. Copy its files back. Only if that signer never served clients, restore with "+
				"--ignore-signer %s", other.Err, other.Signer))
		}
		unshown := a.Out.Document(d)
		if worst != nil {
			return o.ReportDamage(ctx, o.Series.Damage(ctx, v.NewestDamaged(), v.Faults), worst)
		}
		return cmp.Or(o.Report(ctx, v.List, nil), unshown)
	})
}
