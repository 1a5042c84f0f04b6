package access

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/ca"
)

const orgAdoptHelp = `Lists the names and titles that the cluster has and the register lacks, as after a restore
or with an old copy of the CA directory. The organisation's present key has signed them
all, but a compromised node could have kept one that you have withdrawn. They work until
they expire, and are renewed only after you have confirmed them.

Remove each wrong one with "sealmq org withdraw". Then add --yes to put the rest into the
register. Replaced and withdrawn keys go into the history, and are never renewed.`

func (o *orgCommand) adopt() *cobra.Command {
	c := &cobra.Command{
		Use: "adopt", Short: "Confirm the names and titles that the register lacks", Long: orgAdoptHelp,
		Args: cobra.NoArgs,
	}
	return o.with(c, func(ctx context.Context, found *ca.Organisation, _ []string) error {
		d, err := o.operator.Adopt(ctx, found, o.Yes)
		if err := o.LeaveUnfinished(err); err != nil {
			return err
		}
		if c.Flags().Changed("ca") {
			d.Options = "--ca " + shell.Quote(o.operator.Dir)
		}
		return o.Out.Document(d)
	})
}
