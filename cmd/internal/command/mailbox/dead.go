package mailbox

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/wire"
)

const deadHelp = `Each mailbox has its own dead-letter queue (DLQ). A message moves there for one of these
reasons:

  failures  it reached the mailbox's failure limit
  verdict   a receiver reported a permanent failure
  bad_seal  its seal is invalid
  expired   it expired after a receiver had returned it, and its sender set no TTL

Dead letters are not delivered. They are kept for the mailbox's dead-keep period, 14 days
by default. Fix the cause of the failure, then requeue (redrive) them.`

// NewDeadCommand returns the command "sealmq dead".
func NewDeadCommand(a *cli.App) *cobra.Command {
	return cli.Group("dead", "List, requeue or discard messages in the dead-letter queue", deadHelp,
		newDeadList(a), newDeadShow(a), newDeadMove(a, false), newDeadMove(a, true))
}

func newDeadList(a *cli.App) *cobra.Command {
	var after uint64
	var limit int
	c := &cobra.Command{
		Use: "ls MAILBOX", Short: "List the dead letters of a mailbox", Args: cobra.ExactArgs(1),
		RunE: a.Run(func(ctx context.Context, c *client.Client, args []string) error {
			all, next, err := deadPage(ctx, c, args[0], after, limit)
			if err != nil {
				return fail.Needs(wire.ActionStat, args[0], c, err)
			}
			d := api.DeadList{Kind: "DeadList", Mailbox: args[0], Items: []api.DeadItem{}, Next: api.Uint64(next)}
			for i := range all {
				d.Items = append(d.Items, api.DeadItemOf(&all[i]))
			}
			return a.Out.Page(d, next != 0, next)
		}),
	}
	c.Flags().Uint64Var(&after, "after", 0, cli.AfterUsage("message"))
	cli.LimitFlag(c, &limit)
	return c
}

const deadShowHelp = `Shows a dead letter without requeuing it. For the mailbox's owner, that includes its
sender, headers and body, and the last error: the code and the text with which a receiver
returned the message. Others need the stat permission and see only metadata.`

func newDeadShow(a *cli.App) *cobra.Command {
	var body, metadata bool
	c := &cobra.Command{
		Use: "show MAILBOX NUMBER", Short: "Show a dead letter, with its body and last error", Long: deadShowHelp,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			seq, err := messageNumber(args[1], "sealmq dead ls")
			if err != nil {
				return err
			}
			if body && a.Out.JSON {
				return cli.ErrBodyWithJSON
			}
			if body && metadata {
				return fail.Usage("--body and --metadata cannot be combined")
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				request, cancel := a.Request(ctx)
				defer cancel()
				dead, stored, err := readDead(request, c, args[0], seq, metadata)
				switch {
				case err != nil:
					return err
				case body:
					return a.Out.StoredBody(ctx, stored)
				}
				return a.Out.Document(api.Dead{
					Kind: "Dead", Mailbox: args[0], DeadItem: api.DeadItemOf(dead), Contents: api.ContentsOf(stored),
				})
			})
		},
	}
	c.Flags().BoolVar(&body, "body", false, cli.BodyFlagUsage)
	c.Flags().BoolVar(&metadata, "metadata", false, "print only metadata, and do not fetch or open the message")
	return c
}

// readDead returns the metadata and the contents of a dead letter. If only the contents cannot be read, their Err
// says why.
func readDead(ctx context.Context, c *client.Client, mailbox string, seq uint64, onlyMetadata bool,
) (*client.DeadMessage, *client.StoredMessage, error) {
	found, _, err := deadPage(ctx, c, mailbox, seq-1, 1)
	switch {
	case err != nil:
		return nil, nil, fail.Needs(wire.ActionStat, mailbox, c, err)
	case len(found) == 0 || found[0].Seq != seq:
		return nil, nil, fail.NotFound("sealmq dead ls "+mailbox+" lists the dead letters",
			"message %d of %s is not in the dead-letter queue", seq, mailbox)
	case onlyMetadata:
		return &found[0], &client.StoredMessage{}, nil
	}
	stored, err := ops.PeekOne(ctx, c, client.PeekFilter{Mailbox: mailbox}, seq)
	if err != nil {
		stored = &client.StoredMessage{Err: err}
	} else if id := found[0].ID; stored.Message != nil && id != (client.MessageID{}) && id != stored.Message.ID {
		return nil, nil, ops.AnotherMessage(stored)
	}
	return &found[0], stored, nil
}

// deadPage returns dead messages, and the number that the next page comes after: 0 if there is none.
func deadPage(ctx context.Context, c *client.Client, mailbox string, after uint64, limit int,
) (page []client.DeadMessage, next uint64, err error) {
	if client.IsPattern(mailbox) {
		return nil, 0, fail.Usage(
			"%q is a pattern: name one mailbox. `sealmq mailbox ls` shows the number of dead letters in each", mailbox)
	}
	page, more, err := ops.Page(c.DeadMessages(ctx, client.DeadFilter{Mailbox: mailbox, After: after}), limit)
	if more {
		next = page[limit-1].Seq
	}
	return page, next, err
}

// selectNumbers reads the message numbers of a command that takes either some or --all. lister is the command that
// shows them.
func selectNumbers(texts []string, all bool, lister string) (seqs []uint64, err error) {
	for _, text := range texts {
		seq, err := messageNumber(text, lister)
		if err != nil {
			return nil, err
		}
		seqs = append(seqs, seq)
	}
	if all == (len(seqs) > 0) {
		return nil, fail.Usage("give either message numbers or --all")
	}
	return seqs, nil
}

func messageNumber(text, lister string) (uint64, error) {
	seq, err := strconv.ParseUint(text, 10, 64)
	if err != nil || seq == 0 {
		return 0, fail.Usage("%q is not a message number; %s lists the numbers", text, lister)
	}
	return seq, nil
}

const deadRequeueHelp = `Moves dead letters back into their mailbox (redrive) and resets their failure count to 0.
Give their numbers, or use --all. The messages keep their numbers. A message with an
invalid seal is dead-lettered again immediately.

Receivers open a requeued message for 14 days beyond its TTL. If it is older, or if its
sender chose a TTL below 14 days that has passed, they refuse it, and you must receive it
with "sealmq recv --expired". The command reports how many messages this affects.

The cluster deletes a requeued message when both its TTL and its dead-letter retention
(dead-keep) have passed.`

const deadDiscardHelp = `Permanently deletes dead letters. Give their numbers, or use --all.`

// deadMove is one run of dead requeue or dead discard.
type deadMove struct {
	*cli.App
	remove, all, dryRun bool
	reason              string
	rate                int
	rateGiven           bool

	expired int // see client.Requeued
}

func newDeadMove(a *cli.App, remove bool) *cobra.Command {
	d := &deadMove{App: a, remove: remove}
	c := &cobra.Command{
		Use: "requeue MAILBOX [NUMBER...]", Short: "Move dead letters back into their mailbox (redrive)",
		Long: deadRequeueHelp,
		Args: cobra.MinimumNArgs(1),
		Example: `  sealmq dead requeue orders 17 18
  sealmq dead requeue orders --all --reason failures --rate 50`,
	}
	if remove {
		c.Use, c.Short, c.Long = "discard MAILBOX [NUMBER...]", "Delete dead letters", deadDiscardHelp
		c.Example = `  sealmq dead discard orders --all --reason bad_seal --yes`
	}
	c.RunE = func(cmd *cobra.Command, args []string) error {
		d.rateGiven = cmd.Flags().Changed("rate")
		return d.run(cmd.Context(), args[0], args[1:])
	}
	c.Flags().BoolVar(&d.all, "all", false, "select all dead letters of the mailbox")
	c.Flags().StringVar(&d.reason, "reason", "",
		"with --all: select only this `REASON` (failures, verdict, bad_seal, expired)")
	c.Flags().BoolVar(&d.dryRun, "dry-run", false, "with --all: only count the messages")
	c.Flags().IntVar(&d.rate, "rate", 0, "with --all: process at most `N` messages per second")
	return c
}

func (d *deadMove) run(ctx context.Context, mailbox string, numbers []string) error {
	seqs, err := selectNumbers(numbers, d.all, "sealmq dead ls")
	if err != nil {
		return err
	}
	reasons := []string{
		"", wire.DeadFailures.String(), wire.DeadVerdict.String(), wire.DeadBadSeal.String(), wire.DeadExpired.String(),
	}
	switch {
	case !slices.Contains(reasons, d.reason):
		return fail.Usage("--reason %s: the reasons are failures, verdict, bad_seal and expired", d.reason)
	case !d.all && (d.reason != "" || d.dryRun || d.rate != 0):
		return fail.Usage("--reason, --dry-run and --rate require --all")
	case d.rate < 0 || d.rate == 0 && d.rateGiven:
		return fail.Usage("--rate must be above zero")
	case d.remove && !d.Yes && !d.dryRun:
		return fail.Usage("this deletes messages permanently: add --yes to confirm")
	}
	return d.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		return d.moveAndReport(ctx, c, mailbox, seqs)
	})
}

func (d *deadMove) moveAndReport(ctx context.Context, c *client.Client, mailbox string, seqs []uint64) (err error) {
	doc := api.DeadMoved{Kind: "DeadMoved", Mailbox: mailbox, DryRun: d.dryRun, Discarded: d.remove}
	if d.all {
		doc.Messages, err = d.moveAll(ctx, c, mailbox)
	} else {
		doc.Messages, err = d.move(ctx, c, mailbox, seqs)
		doc.Missing = len(seqs) - doc.Messages
	}
	doc.Expired = d.expired
	if err != nil && doc.Messages > 0 {
		d.Out.Say("%s before that: %d", doc.Verb(), doc.Messages)
		for _, note := range doc.Notes() {
			d.Out.Say("%s", note)
		}
	}
	if err != nil {
		return err
	}
	return d.Out.Document(doc)
}

// move is one request, with a time limit of its own.
func (d *deadMove) move(ctx context.Context, c *client.Client, mailbox string, seqs []uint64) (int, error) {
	ctx, cancel := d.Request(ctx)
	defer cancel()
	if d.remove {
		removed, err := c.DiscardDead(ctx, mailbox, seqs...)
		return removed, fail.Needs(wire.ActionManage, mailbox, c, err)
	}
	r, err := c.Requeue(ctx, mailbox, seqs...)
	d.expired += r.Expired
	return r.Messages, fail.Needs(wire.ActionManage, mailbox, c, err)
}

// moveAll goes through the dead messages page by page. Messages that die again meanwhile have lower numbers, and are
// left alone.
func (d *deadMove) moveAll(ctx context.Context, c *client.Client, mailbox string) (total int, err error) {
	for after, more := uint64(0), true; more; {
		request, cancel := d.Request(ctx)
		page, next, err := deadPage(request, c, mailbox, after, wire.PageItems)
		cancel()
		if err != nil {
			return total, fail.Needs(wire.ActionStat, mailbox, c, err)
		}
		var seqs []uint64
		for _, m := range page {
			if d.reason == "" || m.Reason == d.reason {
				seqs = append(seqs, m.Seq)
			}
		}
		after, more = next, next != 0
		if d.dryRun {
			total += len(seqs)
			continue
		}
		for chunk := range slices.Chunk(seqs, cmp.Or(d.rate, wire.PageItems)) {
			if total > 0 && d.rate > 0 {
				select {
				case <-time.After(time.Second):
				case <-ctx.Done():
					return total, context.Cause(ctx)
				}
			}
			moved, err := d.move(ctx, c, mailbox, chunk)
			if total += moved; err != nil {
				return total, err
			}
		}
	}
	return total, nil
}
