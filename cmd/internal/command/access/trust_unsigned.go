package access

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
)

const trustUnsignedHelp = `Lists the keys of stored messages that the organisation has not signed, with the command
that signs each for those messages only. Run it as the owner of the mailboxes, because
nobody else can see a sender's key. Without MAILBOX, it reads all that you own.

It uses no attempt of any message, and pins nothing. Anybody can claim a name, so compare
each fingerprint with the sender's own records, or with a pin, before you have it signed.`

func newTrustUnsigned(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "unsigned [MAILBOX...]", Short: "List the unsigned keys of stored messages", Long: trustUnsignedHelp,
		RunE: func(cmd *cobra.Command, mailboxes []string) error {
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				senders, unopened, err := c.UnsignedSenders(ctx, mailboxes...)
				if err != nil {
					return err
				}
				return a.Out.Document(api.UnsignedSendersOf(senders, unopened))
			})
		},
	}
}
