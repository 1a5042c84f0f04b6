package mailbox

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

const purgeHelp = `Permanently deletes the messages of a mailbox. The mailbox, its settings and its keys
stay. Without --state, the command deletes messages in every state, including dead letters
and retained messages. You must own the mailbox or have the manage permission. The purge
is recorded in the audit log.

The command counts the messages first, and asks before it deletes them. Without a
terminal, it needs --yes. It deletes only messages that were stored before it counted, so
senders can keep sending. The lease of a deleted message ends, and its receiver can no
longer acknowledge it.

--timeout applies to each request, so a large purge can take longer. A purge that fails or
is interrupted may have deleted some of the messages.`

const purgeExample = `  sealmq mailbox purge orders --dry-run
  sealmq mailbox purge orders --state dead,delayed --yes`

func newPurge(a *cli.App) *cobra.Command {
	p := &purge{App: a}
	c := &cobra.Command{
		Use: "purge NAME", Short: "Delete the messages of a mailbox, or those in some states", Long: purgeHelp,
		Example: purgeExample, Args: cobra.ExactArgs(1),
	}
	c.Flags().StringSliceVar(&p.states, "state", nil, "delete only messages in these `STATES`: "+parse.StateNames)
	c.Flags().BoolVar(&p.dryRun, "dry-run", false, "only count the messages")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		states, err := parse.States(p.states)
		if err != nil {
			return err
		}
		if cmd.Flags().Changed("state") && len(states) == 0 {
			return fail.Usage("--state is empty, so it would select every message")
		}
		return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			return p.run(ctx, c, args[0], states)
		})
	}
	return c
}

type purge struct {
	*cli.App
	states []string
	dryRun bool
}

func (p *purge) run(ctx context.Context, c *client.Client, mailbox string, states []client.MessageState) error {
	var declined error
	confirm := func(counted client.Purged) bool {
		if p.dryRun || counted.Total == 0 {
			return false
		}
		declined = p.confirm(ctx, api.PurgedOf(mailbox, counted, false))
		return declined == nil
	}
	options := client.PurgeOptions{States: states, Confirm: confirm, Timeout: p.Timeout}
	purged, err := c.PurgeMailbox(ctx, mailbox, options)
	switch err = fail.Needs(wire.ActionManage, mailbox, c, err); {
	case declined != nil:
		return declined
	case err != nil && purged.Removed > 0:
		problem := fail.Explain(err)
		return &fail.Error{
			Exit: fail.ExitPartial, Code: problem.Code, Hint: problem.Hint, Err: err,
			Message: fmt.Sprintf("%s; at least %d of %d messages were removed", problem.Message, purged.Removed,
				purged.Total),
		}
	case err != nil:
		return err
	}
	return p.Out.Document(api.PurgedOf(mailbox, purged, p.dryRun))
}

// confirm says how many messages will be deleted, and returns an error unless the user agrees.
func (p *purge) confirm(ctx context.Context, d api.Purged) error {
	switch {
	case p.Yes:
		p.Out.Say("removing %s from %s", d.Selection(), d.Mailbox)
		return nil
	case !p.CanAsk():
		return fail.Usage("this permanently removes %s from %s: add --yes to confirm", d.Selection(), d.Mailbox)
	}
	if p.AskToContinue(ctx, "This permanently removes %s from %s.", d.Selection(), d.Mailbox) {
		return nil
	}
	return fail.Usage("the purge was not confirmed: nothing was removed")
}
