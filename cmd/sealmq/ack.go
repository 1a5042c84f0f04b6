package main

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
)

const ackHelp = `Acknowledges messages that "sealmq recv --ack=false" received: they are deleted.
HANDLE is what recv printed for a message. It is valid until the lease ends.`

const nackHelp = `Returns messages that "sealmq recv --ack=false" received. They are delivered again,
which does not count as a failure unless you say so with --reject. HANDLE is what recv
printed for a message.`

const extendHelp = `Keeps messages that "sealmq recv --ack=false" received from other receivers for longer.
HANDLE is what recv printed for a message, and stays the same.`

func newAck(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "ack HANDLE...", Short: "Acknowledge messages", Long: ackHelp, Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, handles []string) error {
			return a.settle(cmd.Context(), handles, func(ctx context.Context, c *client.Client) []error {
				return c.Handles(handles...).Ack(ctx)
			})
		},
	}
}

func newNack(a *app) *cobra.Command {
	var delay time.Duration
	var release, reject, final bool
	c := &cobra.Command{
		Use: "nack HANDLE...", Short: "Return messages for redelivery", Long: nackHelp, Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, handles []string) error {
			if release && (delay != 0 || reject) {
				return usage("--release cannot be combined with --delay or --reject")
			}
			if final && (delay != 0 || release) {
				return usage("--final cannot be combined with --delay or --release")
			}
			var options []client.NackOption
			switch {
			case delay < 0 || delay > client.DelayMost || delay > 0 && delay < time.Millisecond:
				return usage("--delay %v: must be from 1ms to %v, or 0 for at once", delay, client.DelayMost)
			case delay > 0:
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
			return a.settle(cmd.Context(), handles, func(ctx context.Context, c *client.Client) []error {
				return c.Handles(handles...).Nack(ctx, options...)
			})
		},
	}
	c.Flags().DurationVar(&delay, "delay", 0, "redeliver after this time, 12h at most, instead of at once")
	c.Flags().BoolVar(&reject, "reject", false,
		"count this delivery as a failure: after 20 of them, or as many as the mailbox is set to, a message is dead")
	c.Flags().BoolVar(&final, "final", false, "never deliver them again: they are dead at once")
	c.Flags().BoolVar(&release, "release", false, "do not count this delivery as an attempt")
	return c
}

func newExtend(a *app) *cobra.Command {
	var lease time.Duration
	c := &cobra.Command{
		Use: "extend HANDLE...", Short: "Extend the lease of messages", Long: extendHelp, Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, handles []string) error {
			if err := checkLease(lease); err != nil {
				return err
			}
			return a.settle(cmd.Context(), handles, func(ctx context.Context, c *client.Client) []error {
				return c.Handles(handles...).Extend(ctx, lease)
			})
		},
	}
	c.Flags().DurationVar(&lease, "lease", 0,
		"length of the lease from now on, 1s to 12h (if not set, as the mailbox is set)")
	return c
}

// checkLease refuses a lease outside the limits of the nodes. A node would accept it, and give the nearest one within
// its limits instead.
func checkLease(d time.Duration) error {
	if d != 0 && (d < client.LeaseLeast || d > client.LeaseMost) {
		return usage("--lease %v: must be from %v to %v", d, client.LeaseLeast,
			client.LeaseMost)
	}
	return nil
}

// A verdict acknowledges, returns or extends messages by their handles, and has a result for each.
type verdict func(context.Context, *client.Client) []error

// settle runs a verdict on handles and lists the results.
func (a *app) settle(ctx context.Context, handles []string, say verdict) error {
	return a.with(ctx, func(ctx context.Context, c *client.Client) error {
		d := ackListDoc{Kind: "AckList", Items: []ackItem{}}
		var all tally
		for i, err := range say(ctx, c) {
			item := ackItem{Handle: handles[i], OK: err == nil}
			if err != nil {
				item.Code = codeOf(err)
			}
			all.note(handles[i], err)
			d.Items = append(d.Items, item)
		}
		if err := a.out.document(d); err != nil {
			return err
		}
		return all.err()
	})
}

// codeOf returns the code of an error as documents show it.
func codeOf(err error) string {
	var e *client.Error
	if errors.As(err, &e) {
		return string(e.Code)
	}
	return explain(err).code
}
