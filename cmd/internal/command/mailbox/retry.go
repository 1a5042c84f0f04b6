package mailbox

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/wire"
)

const retryHelp = `Makes messages ready that wait for a backoff, or that a receiver has postponed. Use it when
the cause of their failures is gone. Give their numbers, or use --all.

The messages keep their counts of attempts and failures, so a retry that fails again brings
them closer to the dead-letter queue. A delay that the sender has chosen stays. For dead
letters, see "sealmq dead requeue".

You need the manage permission.`

func newRetry(a *cli.App) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "retry MAILBOX [NUMBER...]", Short: "Retry messages now that wait for a backoff", Long: retryHelp,
		Args: cobra.MinimumNArgs(1),
		Example: `  sealmq mailbox retry orders --all
  sealmq mailbox retry orders 17 18`,
		RunE: func(cmd *cobra.Command, args []string) error {
			seqs, err := selectNumbers(args[1:], all, "sealmq peek")
			if err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				d, err := ops.RetryNow(ctx, c, args[0], seqs)
				if err != nil && d.Messages > 0 {
					a.Out.Say("retried before that: %d", d.Messages)
				}
				if err != nil {
					return fail.Needs(wire.ActionManage, args[0], c, err)
				}
				return a.Out.Document(d)
			})
		},
	}
	c.Flags().BoolVar(&all, "all", false, "select all messages that wait for a retry")
	return c
}
