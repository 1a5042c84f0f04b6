package message

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

const ackHelp = `Acknowledges messages that were received with "sealmq recv --ack=false", which deletes
them. HANDLE is the receipt handle that recv printed for the message. A handle is valid
until the lease (visibility timeout) expires.`

const nackHelp = `Returns messages that were received with "sealmq recv --ack=false" for redelivery. This
does not count as a failure unless you add --reject. HANDLE is the receipt handle that
recv printed for the message.`

const extendHelp = `Extends the lease (visibility timeout) of messages that were received with
"sealmq recv --ack=false", so that they stay hidden from other receivers for longer.
HANDLE is the receipt handle that recv printed for the message. The handle does not
change.`

// NewAckCommand returns the command "sealmq ack".
func NewAckCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "ack HANDLE...", Short: "Acknowledge messages", Long: ackHelp, Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, handles []string) error {
			return settle(cmd.Context(), a, handles, func(ctx context.Context, c *client.Client) []error {
				return c.Handles(handles...).Ack(ctx)
			})
		},
	}
}

// NewNackCommand returns the command "sealmq nack".
func NewNackCommand(a *cli.App) *cobra.Command {
	var delay time.Duration
	var release, reject, final bool
	c := &cobra.Command{
		Use: "nack HANDLE...", Short: "Return messages for redelivery", Long: nackHelp, Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, handles []string) error {
			if release && (delay != 0 || reject) {
				return fail.Usage("--release cannot be combined with --delay or --reject")
			}
			if final && (delay != 0 || release) {
				return fail.Usage("--final cannot be combined with --delay or --release")
			}
			var options []client.NackOption
			switch {
			case delay < 0 || delay > client.MaxDelay || delay > 0 && delay < time.Millisecond:
				return fail.Usage("--delay %v: must be from 1ms to %v, or 0 for no delay", delay, client.MaxDelay)
			case delay > 0, reject && cmd.Flags().Changed("delay"):
				options = append(options, client.Delay(delay))
			case release:
				options = append(options, client.Release())
			}
			if reject {
				options = append(options, client.Fail(0))
			}
			if final {
				options = append(options, client.Final())
			}
			return settle(cmd.Context(), a, handles, func(ctx context.Context, c *client.Client) []error {
				return c.Handles(handles...).Nack(ctx, options...)
			})
		},
	}
	c.Flags().DurationVar(&delay, "delay", 0,
		"redeliver after this delay, up to 12h (default: at once, or the mailbox's backoff with --reject)")
	c.Flags().BoolVar(&reject, "reject", false,
		"count a failure; a message is dead-lettered at the mailbox's failure limit (default 20)")
	c.Flags().BoolVar(&final, "final", false, "move the messages to the dead-letter queue immediately")
	c.Flags().BoolVar(&release, "release", false, "do not count this delivery as an attempt")
	return c
}

// NewExtendCommand returns the command "sealmq extend".
func NewExtendCommand(a *cli.App) *cobra.Command {
	var lease time.Duration
	c := &cobra.Command{
		Use: "extend HANDLE...", Short: "Extend the lease (visibility timeout) of messages",
		Long: extendHelp, Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, handles []string) error {
			if err := parse.CheckLease(lease); err != nil {
				return err
			}
			return settle(cmd.Context(), a, handles, func(ctx context.Context, c *client.Client) []error {
				return c.Handles(handles...).Extend(ctx, lease)
			})
		},
	}
	c.Flags().DurationVar(&lease, "lease", 0,
		"new lease, counted from now, 1s to 12h (default: the mailbox's lease)")
	return c
}

// A verdict acknowledges, returns or extends messages by their handles, and has a result for each.
type verdict func(context.Context, *client.Client) []error

// settle runs a verdict on handles and lists the results.
func settle(ctx context.Context, a *cli.App, handles []string, say verdict) error {
	return a.With(ctx, func(ctx context.Context, c *client.Client) error {
		d := api.AckList{Kind: "AckList", Items: []api.AckItem{}}
		var all fail.Tally
		for i, err := range say(ctx, c) {
			item := api.AckItem{Handle: handles[i], OK: err == nil}
			if err != nil {
				item.Code = fail.CodeOf(err)
			}
			all.Add(handles[i], err)
			d.Items = append(d.Items, item)
		}
		return cmp.Or(a.Out.Document(d), all.Err())
	})
}
