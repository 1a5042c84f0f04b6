package cluster

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

// historyRows is about how many rows the table of traffic has.
const historyRows = 24

// historyFlags are the flags with which "sealmq status" shows the past.
type historyFlags struct {
	since, until string
	admin.HistoryOptions
}

func (f *historyFlags) register(c *cobra.Command) {
	c.Flags().StringVar(&f.since, "since", "", "also show what has happened since `TIME`, such as 2h or 03:15")
	c.Flags().StringVar(&f.until, "until", "", "with --since: end at `TIME` instead of now")
	c.Flags().StringVar(&f.Mailbox, "mailbox", "", "with --since: show the traffic of the mailbox `NAME`")
}

func (f *historyFlags) parse(c *cobra.Command) error {
	if !c.Flags().Changed("since") {
		for _, name := range []string{"mailbox", "until"} {
			if c.Flags().Changed(name) {
				return fail.Usage("--%s needs --since", name)
			}
		}
		return nil
	}
	end := time.Now()
	from, err := parse.Since(f.since)
	if err != nil {
		return fail.Usage("--since must be a duration like 12h, or a time like 03:15: %v", err)
	}
	if end.Sub(from) > admin.HistoryRetention {
		return fail.Usage("--since can go back at most 24h; Prometheus can keep more")
	}
	if from.After(time.Now()) {
		return fail.Usage("--since %s is in the future", f.since)
	}
	if c.Flags().Changed("until") {
		if f.Until, err = parse.Since(f.until); err != nil {
			return fail.Usage("--until must be a duration like 12h, or a time like 03:15: %v", err)
		}
		if !f.Until.After(from) {
			return fail.Usage("--until %s is not after --since %s", f.until, f.since)
		}
		if f.Until.Before(end) {
			end = f.Until
		}
	}
	f.Since, f.Points = max(end.Sub(from).Round(time.Second), time.Second), historyRows
	return nil
}

// readHistory returns the health and the events of the cluster, with its traffic or that of a mailbox.
func (f *historyFlags) readHistory(ctx context.Context, c *client.Client) (*api.History, error) {
	h, err := admin.New(c).History(ctx, admin.HistoryOptions{Since: f.Since, Until: f.Until, Points: f.Points})
	if err != nil {
		return nil, err
	}
	if f.Mailbox != "" {
		own, err := admin.New(c).History(ctx, f.HistoryOptions)
		if err != nil {
			return nil, err
		}
		h.Points = own.Points
		h.Missing = own.Missing
	}
	d := api.HistoryOf(h)
	d.Mailbox = f.Mailbox
	return d, nil
}

// showMailbox shows only the traffic of the mailbox, which needs no grant on the cluster.
func (f *historyFlags) showMailbox(ctx context.Context, a *cli.App, c *client.Client) error {
	h, err := admin.New(c).History(ctx, f.HistoryOptions)
	if err != nil {
		return err
	}
	return a.Out.Document(api.MailboxHistoryOf(f.Mailbox, h))
}
