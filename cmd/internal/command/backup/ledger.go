package backup

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	noderestore "github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/restore"
)

const ledgerHelp = `Lists the erasures and the losses of access in the ledger at the destination, oldest
first. The state of an entry refers to one backup (default: the newest):

  in_backup   the backup already reflects the entry
  applies     a restore of the backup repeats the entry, unless you name it with --omit
  omitted     the backup is of a cluster that was restored without the entry

The ledger has no names of mailboxes. To see them, choose a backup from before their
erasure.`

func newLedger(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "ledger [NUMBER] --key FILE", Short: "List the erasures and blocks that a restore repeats",
		Long: ledgerHelp, Args: cobra.MaximumNArgs(1),
	}
	files := c.Flags().StringArray("key", nil, "`FILE` with an operator's backup key, or - for stdin")
	return readsBackups(a, c, true, func(ctx context.Context, o *restore.Source) error {
		keys, err := readBackupKeys(a, *files)
		if err != nil {
			return err
		}
		l, err := o.Series.Backup(ctx, o.Number, o.Expect)
		if err != nil {
			return err
		}
		b, err := o.Series.Open(ctx, l.Only(func(o *backup.Object) bool { return o.Kind == backup.KindRows }), keys)
		if err != nil {
			return err
		}
		entries, incomplete := b.Ledger(ctx, o.Expect)
		if incomplete != nil && !errors.Is(incomplete, backup.ErrLedger) {
			return incomplete
		}
		items, err := noderestore.ListLedger(ctx, b, entries)
		if err != nil {
			return err
		}
		d := api.BackupLedger{
			Kind: "BackupLedger", Number: l.Number, Time: api.Time(l.Time()), Items: restore.DescribeEntries(items),
		}
		if err := a.Out.Document(d); err != nil {
			return err
		}
		return incomplete
	})
}
