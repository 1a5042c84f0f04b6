package access

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

const blockHelp = `Revokes the access of a service immediately on all nodes, regardless of its grants and
mailboxes. Its connections are closed, its leased messages return to their mailboxes,
and all certificates issued to it so far are rejected. Its mailboxes are kept. Use this
command when a certificate or its key was stolen, or when a service must be stopped.

NAME is a service, operator/NAME or monitor/NAME. The legitimate owner regains access
with a new certificate: see "sealmq renew --new-keys NAME". If your own operator
certificate was stolen, renew it first and then block your own name. That revokes all
certificates older than the one you are using.

If NAME has no grant, mailbox, connection or certificate, it may be mistyped. The command
blocks it, and exits with 9 unless you add --yes. Grants to a pattern do not count for this
check, and the usual names of operators and jobs, such as viewer/verify, are exempt.

NAME can also be viewer/NAME; person/NAME, who then cannot sign in; or issuer/NAME, which
ends the access of everybody who has signed in there.

"sealmq unblock NAME" restores access, except for keys that were replaced under the block.
For a stolen credentials file, see "sealmq service update --stolen".`

// NewBlockCommand returns the command "sealmq block".
func NewBlockCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "block NAME", Short: "Revoke the certificates and access of a service", Long: blockHelp,
		Args: cobra.ExactArgs(1),
		Example: `  sealmq --as admin block billing
  sealmq --as admin block ls`,
		RunE: a.Run(func(ctx context.Context, c *client.Client, args []string) error {
			return a.LeaveUnfinished(block(ctx, a, c, args[0], "", a.Out.Document))
		}),
	}
	c.AddCommand(newBlockList(a))
	return c
}

// block blocks a principal, and calls show with the result. caDir is the value of --ca, if the command has that flag.
func block(ctx context.Context, a *cli.App, c *client.Client, name, caDir string, show func(api.Document) error) error {
	return blockWithPlan(ctx, a, c, name, caDir, a.Access(c).PlanBlock, show)
}

// BlockFormer is "sealmq block" for a name that the program has chosen. It prints only what goes wrong.
func BlockFormer(ctx context.Context, a *cli.App, c *client.Client, name string) error {
	plan := func(ctx context.Context, name string) *ops.Blocking {
		quiet := a.Access(c)
		quiet.Say = a.Out.Detail
		b := quiet.PlanBlock(ctx, name)
		b.IsNameCertain = true
		return b
	}
	return blockWithPlan(ctx, a, c, name, "", plan, func(api.Document) error { return nil })
}

// blockWithPlan is block with the function that looks the name up.
func blockWithPlan(ctx context.Context, a *cli.App, c *client.Client, name, caDir string,
	plan func(context.Context, string) *ops.Blocking, show func(api.Document) error) error {
	tryRevokeMissed(ctx, a, c, caDir, name)
	b := plan(ctx, name)
	d, err := b.Run(ctx)
	if err != nil {
		return err
	}
	noteHere(a, caDir, func(r *ca.Register) error { return r.NoteBlock(name, time.Time(d.Before)) })
	if err := show(d); err != nil {
		return err
	}
	tryNoteBlockedKeys(ctx, a, c, caDir, name, time.Time(d.Before))
	return b.CheckComplete(d)
}

// noteHere changes the register if the CAs are on this machine, so that renewals need no node's word for the change.
func noteHere(a *cli.App, caDir string, note func(*ca.Register) error) {
	if caDir, err := a.CADir(caDir); err == nil && ca.HasAuthorities(caDir) {
		if err := note(ca.OpenRegister(caDir)); err != nil {
			a.Leave(fail.UnfinishedBy(err, "correct that, and run this command again",
				"the cluster has the change, but it is not noted beside the CAs"))
		}
	}
}

func newBlockList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List the blocked services, operators and monitors", Args: cobra.NoArgs,
		RunE: a.Run(func(ctx context.Context, c *client.Client, _ []string) error {
			blocks, err := client.Collect(admin.New(c).Blocks(ctx))
			if err != nil {
				return fail.NeedsAdmin(c, err)
			}
			return a.Out.Document(api.BlockList{Kind: "BlockList", Items: api.BlocksOf(blocks)})
		}),
	}
}

// NewUnblockCommand returns the command "sealmq unblock".
func NewUnblockCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "unblock NAME", Short: "Restore the access of a blocked service", Args: cobra.ExactArgs(1),
		Long: `Restores the access of a blocked service. Its certificates work again, except those whose
keys were replaced under the block. So after a theft, replace the keys first.

Run this command on the machine that has the CAs. Otherwise "sealmq renew" lists the
certificates as "unconfirmed" until you confirm the unblock there.`,
		RunE: a.Run(func(ctx context.Context, c *client.Client, args []string) error {
			if err := revokeBeforeUnblock(ctx, a, c, args[0]); err != nil {
				return err
			}
			if err := a.Access(c).Unblock(ctx, args[0]); err != nil {
				return err
			}
			noteHere(a, "", func(r *ca.Register) error { return r.NoteUnblock(args[0]) })
			return a.Out.Document(api.DoneOf("unblocked", args[0]))
		}),
	}
}
