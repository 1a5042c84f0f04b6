package message

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/wire"
)

const publishHelp = `Sends a message to every mailbox that matches the pattern TOPIC, and to which you may send.
A consumer subscribes by creating such a mailbox, and gets every message that is published
after that. Each mailbox has its own result, as in a fan-out. A topic can have up to 1,000
subscribers, and a message up to 1 MiB.

A node cannot add a reader. A copy goes only to an owner that the organisation has signed,
with a title for its mailbox: see "sealmq org". Other mailboxes are skipped, and the
command says so. If no mailbox matches, or all are skipped, the command fails and nothing
is sent.

A subscriber whose title or signed name has expired, or is for another key, is not skipped
but fails. So does one that you name with --owner, and with --require-all, every mailbox
that would be skipped.

A subscriber that is full or paused is retried until --timeout. The others get their
copies in the meantime. With --fail-fast, the command reports such a subscriber at once.
Either way, the exit code is 9 if only some subscribers have got the message.

The body and the flags are those of "sealmq send". To retry safely, use --dedup-key or
--step.`

// NewPublishCommand returns the command "sealmq publish".
func NewPublishCommand(a *cli.App) *cobra.Command {
	s := &send{App: a}
	var owners []string
	var failFast, requireAll bool
	c := &cobra.Command{
		Use: "publish TOPIC [TEXT]", Short: "Send a message to every mailbox that matches a pattern", Long: publishHelp,
		Example: `  sealmq publish 'orders.created.>' -f order.json --dedup-key order-17`,
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := s.checkFlags(cmd); err != nil {
				return err
			}
			options, err := s.options()
			if err != nil {
				return err
			}
			if failFast {
				options = append(options, client.FailFast())
			}
			if requireAll {
				options = append(options, client.RequireAll())
			}
			ctx := joinTrace(cmd.Context(), s.App)
			return s.publish(ctx, args[0], args[1:], append(options, client.AllowOwners(owners...)))
		},
	}
	s.messageFlags(c)
	c.Flags().BoolVar(&failFast, "fail-fast", false, "report a full or paused subscriber at once, without retrying")
	c.Flags().BoolVar(&requireAll, "require-all", false, "count a skipped mailbox as a failure")
	c.Flags().StringArrayVar(&owners, "owner", nil,
		"fail instead of skipping a mailbox of the identity `NAME` (repeatable)")
	return c
}

func (s *send) publish(ctx context.Context, topic string, text []string, options []client.SendOption) error {
	input, err := s.input(text)
	if err != nil {
		return err
	}
	defer input.Close()
	from, err := flowOf(s.App, input)
	if err != nil {
		return err
	}
	if from.large {
		return fail.Usage("a published message is limited to 1 MiB: send it to each mailbox separately")
	}
	body, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	return s.With(ctx, func(ctx context.Context, c *client.Client) error {
		p, err := c.Publish(ctx, topic, body, options...)
		doc := api.Fanout{Kind: "Published", BodyBytes: len(body), ReceiptTo: s.receiptTo}
		for _, r := range p.Skipped {
			why := fail.Explain(r.Err)
			s.Out.Line("skipped " + r.Mailbox + ": " + why.Message)
			doc.Skipped = append(doc.Skipped, api.FanoutItem{Mailbox: r.Mailbox, Result: "skipped", Code: why.Code})
		}
		if len(p.Recipients) == 0 {
			err = ops.ExplainEmptyTopic(ctx, c, topic, err)
			return fail.Needs(wire.ActionSend, topic, c, err)
		}
		return s.printFanout(c, doc, p.Recipients)
	})
}
