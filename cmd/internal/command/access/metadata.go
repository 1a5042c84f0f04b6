package access

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

const metadataHelp = `The cluster cannot read messages, but it knows who owns, sends and may do what. These
commands list and erase that metadata for one name: a service, operator/NAME, person/NAME,
viewer/NAME, issuer/NAME or monitor/NAME.`

// NewMetadataCommand returns the command "sealmq metadata".
func NewMetadataCommand(a *cli.App) *cobra.Command {
	return cli.Group("metadata", "Show and erase what the cluster holds about a name", metadataHelp,
		newMetadataShow(a), newMetadataErase(a))
}

func newMetadataShow(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show [NAME]", Short: "List everything that the cluster holds about a name", Args: cobra.MaximumNArgs(1),
		Long: `Lists each kind of metadata that the cluster holds about a name, with the number of records
and the newest ones. -o json has more of them. Without NAME, it shows your own, which needs
no permission. That of others needs the admin permission on '>'.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				name := append(args, c.Principal())[0]
				d, err := ops.ShowMetadata(ctx, a.Env(), c, name)
				if err != nil {
					return err
				}
				if near := similarNames(ctx, a, c, name, len(d.Items) == 0); near != "" {
					a.Out.Say("%s is unknown%s", name, near)
				}
				return a.Out.Document(d)
			})
		},
	}
}

// similarNames suggests what may have been meant by a name that is unknown.
func similarNames(ctx context.Context, a *cli.App, c *client.Client, name string, unknown bool) string {
	if !unknown {
		return ""
	}
	ctx, cancel := a.Request(ctx)
	defer cancel()
	known, err := admin.New(c).Principals(ctx, "")
	if err != nil {
		return ""
	}
	return fail.DidYouMean(ops.NearPrincipals(name, slices.Collect(maps.Keys(known.ByName))))
}

const metadataEraseHelp = `Blocks a name, erases the mailboxes that it owns with all their messages, and removes its
grants, account, address rule, quota and stored certificates. It then lists what has to
stay, why, and until when. The command needs an operator, and asks you to confirm the name.
Messages that the name has sent stay readable, so its signed name and titles stay as past
statements for as long as such a message can be stored.

The command does not reach a sender's outbox, which keeps copies of the messages. Delete
them there with "sealmq outbox drop --to MAILBOX" for each erased mailbox.

If the command is interrupted, run it again. "sealmq erasure show MAILBOX" gives the
certificate of each erased mailbox.`

func newMetadataErase(a *cli.App) *cobra.Command {
	var dryRun bool
	var again string
	c := &cobra.Command{
		Use: "erase NAME", Short: "Remove what the cluster holds about a name", Long: metadataEraseHelp,
		Args: cobra.ExactArgs(1),
		Example: `  sealmq --as admin metadata erase billing --dry-run
  sealmq --as admin metadata erase person/ann --confirm person/ann`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				m := &ops.MetadataErasure{Env: a.Env(), Client: c, Name: args[0]}
				d, err := m.Plan(ctx)
				if err == nil && len(d.Removed)+len(d.Stays) == 0 {
					return fail.NotFound("nothing was changed", "the cluster holds nothing about %s%s", m.Name,
						similarNames(ctx, a, c, m.Name, true))
				}
				if err == nil && !dryRun {
					if err = confirmErasure(ctx, a, d, again); err == nil {
						d, err = m.Run(ctx, d)
					}
				}
				if err != nil {
					return err
				}
				return a.Out.Document(d)
			})
		},
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only list what would be removed, and what would stay")
	c.Flags().StringVar(&again, "confirm", "", "confirm with the `NAME` instead of at the prompt")
	return c
}

func confirmErasure(ctx context.Context, a *cli.App, plan api.MetadataErased, again string) error {
	if again == "" && a.CanAsk() {
		a.Out.Line(api.Text(plan))
		again = a.AskForLine(ctx, "This cannot be undone, not even by a restore. Type the name to confirm: ")
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	switch again = strings.TrimSpace(again); again {
	case plan.Name:
		return nil
	case "":
		return fail.Usage("this permanently erases %s and its mailboxes: look at --dry-run, then add --confirm with "+
			"the name", plan.Name)
	}
	return fail.Usage("%q does not match %q: nothing was erased", again, plan.Name)
}
