package message

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

const peekHelp = `Lists the messages of a mailbox in any state, or shows the message with a NUMBER. Peeking
changes nothing: it takes no lease, counts no attempt and hides nothing from receivers.

  ready     can be delivered
  leased    a receiver has it
  delayed   is not due yet, or waits for a retry
  waiting   waits behind an earlier message with the same ordering key
  dead      is in the dead-letter queue
  retained  was acknowledged, and the mailbox's keep setting retains it

For the mailbox's owner, peek opens the messages and shows their senders, headers, bodies
and last errors. Others need the stat permission and see only metadata.

A list shows the beginning of each body. With -o json, it has the complete bodies in
base64, except for large ones. To save any body, give its NUMBER and --body.`

const peekExample = `  sealmq peek orders
  sealmq peek orders --state delayed,dead
  sealmq peek orders 17
  sealmq peek reports 4 --body >report.pdf`

// peekPageBytes ends a page early, so that a page of big messages does not fill the memory.
const peekPageBytes = 32 << 20

// NewPeekCommand returns the command "sealmq peek".
func NewPeekCommand(a *cli.App) *cobra.Command {
	p := &peek{App: a}
	c := &cobra.Command{
		Use: "peek MAILBOX [NUMBER]", Short: "Look at messages without receiving them", Long: peekHelp,
		Example: peekExample, Args: cobra.RangeArgs(1, 2),
	}
	var states []string
	f := c.Flags()
	f.StringSliceVar(&states, "state", nil, "list only messages in these `STATES`, separated by commas")
	f.Uint64Var(&p.filter.After, "after", 0, cli.AfterUsage("message"))
	f.BoolVar(&p.filter.Metadata, "metadata", false, "do not fetch or open the messages")
	f.BoolVar(&p.body, "body", false, "with NUMBER: "+cli.BodyFlagUsage)
	f.StringVar(&p.digest, "digest", "", "with NUMBER: fail unless the message has this `DIGEST`")
	cli.LimitFlag(c, &p.limit)
	c.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if p.filter.States, err = parse.States(states); err != nil {
			return err
		}
		switch p.filter.Mailbox = args[0]; {
		case f.Changed("state") && len(states) == 0:
			return fail.Usage("--state is empty: name some of %s, or leave it out", parse.StateNames)
		case p.body && (len(args) == 1 || p.filter.Metadata):
			return fail.Usage("--body requires a message NUMBER, and cannot be combined with --metadata")
		case f.Changed("digest") && (p.digest == "" || len(args) == 1 || p.filter.Metadata):
			return fail.Usage("--digest requires a value and a message NUMBER, and cannot be combined with --metadata")
		case p.body && a.Out.JSON:
			return cli.ErrBodyWithJSON
		case len(args) == 1:
			return a.With(cmd.Context(), p.list)
		case f.Changed("state") || f.Changed("after") || f.Changed("limit"):
			return fail.Usage("--state, --after and --limit cannot be combined with a message NUMBER")
		}
		if p.seq, err = parseNumber(args[0], args[1]); err != nil {
			return err
		}
		return a.WithClient(cmd.Context(), p.show)
	}
	return c
}

// parseNumber reads the number of a message in a mailbox.
func parseNumber(mailbox, text string) (uint64, error) {
	seq, err := strconv.ParseUint(text, 10, 64)
	if err != nil || seq == 0 {
		return 0, fail.Usage("%q is not a message number: sealmq peek %s lists the numbers", text, mailbox)
	}
	return seq, nil
}

type peek struct {
	*cli.App
	filter client.PeekFilter
	limit  int
	seq    uint64
	digest string
	body   bool
}

func (p *peek) list(ctx context.Context, c *client.Client) error {
	d := api.StoredList{Kind: "StoredList", Mailbox: p.filter.Mailbox, Items: []api.StoredItem{}}
	var unopened error
	bytes := 0
	p.filter.Limit = p.limit + 1
	for m, err := range c.Peek(ctx, p.filter) {
		if err != nil {
			return fail.Needs(wire.ActionStat, p.filter.Mailbox, c, err)
		}
		if len(d.Items) == p.limit || bytes > peekPageBytes {
			d.Next = d.Items[len(d.Items)-1].Seq
			break
		}
		if d.Items = append(d.Items, api.StoredItemOf(m)); m.Message != nil {
			bytes += len(m.Message.Body)
		} else if unopened == nil {
			unopened = m.Err
		}
	}
	switch {
	case p.Out.JSON:
	case len(d.Items) == 0:
		p.Out.Say("no messages")
	case unopened != nil:
		p.Out.Say("not opened: %s", fail.Explain(unopened).Message)
	}
	return p.Out.Page(d, d.Next != 0, d.Next)
}

func (p *peek) show(ctx context.Context, c *client.Client) error {
	request, cancel := p.Request(ctx)
	defer cancel()
	m, err := ops.PeekOne(request, c, p.filter, p.seq)
	if err == nil && p.digest != "" {
		err = ops.CheckDigest(m, p.digest)
	}
	switch {
	case err != nil:
		return fail.Needs(wire.ActionStat, p.filter.Mailbox, c, err)
	case p.body:
		return p.Out.StoredBody(ctx, m)
	}
	return p.Out.Document(api.StoredOf(m))
}
