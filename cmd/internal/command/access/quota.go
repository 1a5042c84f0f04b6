package access

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/access"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

const quotaHelp = `A storage quota limits the total size of the messages in all mailboxes of one owner, so
that the owner cannot fill the disks for everybody. NAME is a service, or '>' for every
owner that has no quota of its own. There are no quotas until an operator sets one.

While an owner has reached its quota, sends and imports to its mailboxes are refused.
Receiving, acknowledging and renewing keys always work, and no message is deleted. Sizes
are added up once a second, so an owner can exceed its quota by what is sent in that time.`

// NewQuotaCommand returns the command "sealmq quota".
func NewQuotaCommand(a *cli.App) *cobra.Command {
	return cli.Group("quota", "Limit and show the storage that each owner uses", quotaHelp,
		newQuotaSet(a), newQuotaRemove(a), newQuotaList(a))
}

func newQuotaSet(a *cli.App) *cobra.Command {
	var bytes uint64
	return &cobra.Command{
		Use: "set NAME SIZE", Short: "Set the storage quota of an owner", Args: cobra.ExactArgs(2),
		Example: `  sealmq quota set billing 20GiB
  sealmq quota set '>' 1GiB   # the default
  sealmq quota set billing none   # back to the default`,
		PreRunE: func(_ *cobra.Command, args []string) (err error) {
			bytes, err = ops.ParseQuota(args[1])
			return err
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if bytes == 0 {
				return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
					return clearQuota(ctx, a, c, args[0])
				})
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return setQuota(ctx, a, c, args[0], bytes)
			})
		},
	}
}

// clearQuota succeeds even if the owner has no quota.
func clearQuota(ctx context.Context, a *cli.App, c *client.Client, owner string) error {
	if err := a.Access(c).SetQuota(ctx, owner, 0); err != nil {
		return err
	}
	return a.Out.Document(api.DoneOf("removed the quota of", owner))
}

func setQuota(ctx context.Context, a *cli.App, c *client.Client, owner string, bytes uint64) error {
	review, err := reviewProposal(ctx, a, c, "", access.Proposal{Subject: owner, Undo: ops.UndoQuota})
	if err != nil {
		return err
	}
	ctx, cancel := a.Request(ctx)
	defer cancel()
	if err := admin.New(c).SetQuota(ctx, owner, bytes); err != nil {
		return fail.NeedsAdmin(c, err)
	}
	a.Leave(review.Unknown)
	if warning := a.Access(c).QuotaWarning(ctx, owner, bytes); warning != "" {
		a.Out.Say("warning: %s", warning)
	}
	if err := listQuotas(ctx, a, c, strings.TrimSuffix(owner, admin.EveryOwner)); err != nil {
		return fail.UnfinishedBy(err, "try again: sealmq quota ls", "the quota is set, but its usage is unknown")
	}
	return nil
}

func newQuotaRemove(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "rm NAME", Short: "Remove the storage quota of an owner", Args: cobra.ExactArgs(1),
		RunE: a.Run(func(ctx context.Context, c *client.Client, args []string) error {
			if err := a.Access(c).RemoveQuota(ctx, args[0]); err != nil {
				return err
			}
			return a.Out.Document(api.DoneOf("removed the quota of", args[0]))
		}),
	}
}

func newQuotaList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "ls [NAME]", Short: "Show the storage that owners use, and their quotas", Args: cobra.MaximumNArgs(1),
		Long: `Lists the owners that have a quota of their own, and the 1,024 largest others. Every
service may see its own usage. The usage of others needs the admin permission on '>'.`,
		RunE: a.Run(func(ctx context.Context, c *client.Client, args []string) error {
			only := strings.TrimSuffix(strings.Join(args, ""), admin.EveryOwner)
			err := listQuotas(ctx, a, c, only)
			if only == "" && errors.Is(err, client.CodePermissionDenied) {
				a.Out.Say("only operators can see other owners")
				return listQuotas(ctx, a, c, c.Principal())
			}
			return err
		}),
	}
}

func listQuotas(ctx context.Context, a *cli.App, c *client.Client, only string) error {
	all, byDefault, err := admin.New(c).Quotas(ctx, only)
	if err != nil {
		return fail.NeedsAdmin(c, err)
	}
	if len(all) == 0 && byDefault == 0 {
		a.Out.Say("no owner has messages or a quota")
	}
	return a.Out.Document(api.QuotasOf(all, byDefault))
}
