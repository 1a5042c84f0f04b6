package outbox

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/outbox"
	"github.com/sealmq/sealmq/wire"
)

// addDestinationFlag adds --to. It refuses an empty value, which would select every destination.
func addDestinationFlag(c *cobra.Command, destination *string) {
	c.Flags().Func("to", "only the rows for this `MAILBOX` or topic", func(text string) error {
		*destination = text
		return wire.CheckPattern(text)
	})
}

func addSelectionFlags(c *cobra.Command, rows *outbox.Selection) {
	addDestinationFlag(c, &rows.Destination)
	c.Flags().Func("id", "only the row with this `NUMBER`", func(text string) (err error) {
		if rows.ID, err = strconv.ParseInt(text, 10, 64); err != nil || rows.ID <= 0 {
			return errors.New("it is not the number of a row")
		}
		return nil
	})
	c.Flags().Func("order-key", "only the rows with this ordering `KEY`", func(text string) error {
		if rows.OrderKey = text; text == "" || len(text) > wire.OrderKeyBytes {
			return fmt.Errorf("an ordering key has 1 to %d bytes", wire.OrderKeyBytes)
		}
		return nil
	})
}

func (o *command) reportChange(ctx context.Context, db *outbox.Database, d clidoc.OutboxChange) error {
	d.Kind = "OutboxChange"
	if warning, err := db.DescribeRowSecurity(ctx); err == nil && warning != "" { // The change is made in any case.
		o.Out.Say("%s", warning)
	}
	if d.Twice > 0 {
		o.Out.Say("%s", describeTwice(d.Twice))
	}
	if len(d.Left) > 0 {
		o.Leave(fail.Unfinished("a pattern selects only the rows of that very topic, so repeat the command with each "+
			"name", "these destinations match the pattern, and still have rows: %s", strings.Join(d.Left, " ")))
	}
	return o.Out.Document(d)
}

func (o *command) newRetry() *cobra.Command {
	var rows outbox.Selection
	var all bool
	var may outbox.Consent
	c := &cobra.Command{
		Use: "retry", Short: "Send held rows, and those that wait behind them",
		Long: `Releases held rows. Those whose mailbox was missing or replaced go to the mailbox that has
its name now, so do not retry the rows of a mailbox that was erased. --all leaves those
rows held, unless you add --accept-mailboxes.

A row goes only to the owner that it was first meant for, or to that owner's successor.
--accept-owner lets the present owner of the mailbox read the rows instead.`,
		Example: `  sealmq outbox retry --to billing.orders
  sealmq outbox retry --all`,
		RunE: o.withDatabase(func(ctx context.Context, db *outbox.Database) error {
			if all == (rows != outbox.Selection{}) {
				return fail.Usage("choose the rows with --to, --id or --order-key, or else pass --all")
			} else if may.Owner && rows.Destination == "" {
				return fail.Usage("--accept-owner needs --to")
			}
			may.Mailbox = may.Mailbox || rows.Destination != "" || rows.ID != 0
			changed, err := db.Retry(ctx, rows, may)
			if err != nil {
				return err
			}
			return o.reportChange(ctx, db, clidoc.OutboxChange{Action: "retry", Rows: changed})
		}),
	}
	addSelectionFlags(c, &rows)
	c.Flags().BoolVar(&all, "all", false, "the held rows of all destinations")
	c.Flags().BoolVar(&may.Mailbox, "accept-mailboxes", false,
		"without --to or --id, also the rows of missing or replaced mailboxes")
	c.Flags().BoolVar(&may.Owner, "accept-owner", false, "also send to another owner than the one that a row has")
	return c
}

func (o *command) newDrop() *cobra.Command {
	var rows outbox.Selection
	var onlyHeld bool
	c := &cobra.Command{
		Use: "drop --to MAILBOX", Short: "Delete the rows of a destination",
		Long: `Permanently deletes the rows of a mailbox or topic: those that wait, and those that were sent
and kept. Run it when you erase a mailbox. With --held, it deletes only held rows, and the
later rows of their keys go on without them. With --order-key, it deletes only the rows of
that key, as when you erase one customer's messages from a shared mailbox.

A pattern selects only the rows that were addressed to that very topic. The command then
names the matching mailboxes that still have rows.`,
		Example: `  sealmq outbox drop --to billing.orders --held --yes
  sealmq outbox drop --to patient.4711 --yes
  sealmq outbox drop --to billing.orders --order-key customer-17 --yes`,
		RunE: o.withDatabase(func(ctx context.Context, db *outbox.Database) error {
			if rows.Destination == "" {
				return fail.Usage("missing --to MAILBOX")
			}
			if !o.Yes && !o.AskToContinue(ctx, "This permanently deletes rows for %s.", rows.Destination) {
				return fail.Usage("this permanently deletes rows for %s: add --yes to confirm", rows.Destination)
			}
			dropped, err := db.Drop(ctx, rows, onlyHeld)
			if err != nil {
				return err
			}
			d := clidoc.OutboxChange{Action: "drop", Rows: dropped.Waiting, SentRows: dropped.Sent}
			if !onlyHeld && rows.ID == 0 {
				d.Left, err = db.ListMatching(ctx, rows.Destination, rows.OrderKey)
			}
			if err != nil {
				return err
			}
			return o.reportChange(ctx, db, d)
		}),
	}
	addSelectionFlags(c, &rows)
	c.Flags().BoolVar(&onlyHeld, "held", false, "delete only the held rows")
	return c
}

func addSinceFlag(c *cobra.Command, since *time.Time, usage string) {
	c.Flags().Func("since", usage, func(text string) (err error) {
		*since, err = parse.Since(text)
		return err
	})
}

func (o *command) newResend() *cobra.Command {
	var since time.Time
	var destination string
	c := &cobra.Command{
		Use: "resend --since TIME", Short: "Send kept rows again",
		Long: `Sends the kept rows again that were sent since a time. Use it after a loss that the relay
cannot notice, such as a recovered group, a purge, or a restore of the receiver's database.
Receivers with an inbox skip what they have handled, unless another service had sent it. The
repeats can arrive after newer messages of their keys. Mailboxes store them even within their
deduplication windows.`,
		Example: `  sealmq outbox resend --since 2h --to billing.orders`,
		RunE: o.withDatabase(func(ctx context.Context, db *outbox.Database) error {
			if since.IsZero() {
				return fail.Usage("missing --since TIME")
			}
			resent, err := db.Resend(ctx, since, destination)
			if err != nil {
				return err
			}
			o.reportUnsent(resent)
			return o.reportChange(ctx, db,
				clidoc.OutboxChange{Action: "resend", Rows: resent.Rows, Twice: resent.Twice})
		}),
	}
	addSinceFlag(c, &since, "a `TIME`, or a span such as 2h")
	addDestinationFlag(c, &destination)
	return c
}

// reportUnsent says which rows a resend cannot deliver, or not yet.
func (o *command) reportUnsent(resent outbox.Resent) {
	if !resent.PrunedUntil.IsZero() {
		o.Leave(fail.Unfinished("only the application can write those rows again",
			"the rows that were sent until %s are already pruned", api.Time(resent.PrunedUntil)))
	}
	if resent.Unreadable > 0 {
		o.Leave(fail.Unfinished(noKeyHint, "%d rows wait, because the last relay had no key for them",
			resent.Unreadable))
	}
	if resent.Expired > 0 {
		o.Out.Say("%d rows will not be sent, because their TTL has passed", resent.Expired)
	}
	switch {
	case resent.Rows == 0:
		o.Out.Say("no such row is kept. Rows go after --keep, with their TTL, and when they are dropped")
	case !resent.HasRelay:
		o.Out.Say("the rows wait, because no relay is running")
	default:
		o.Out.Say("%s", o.completeHints("if a mailbox takes no rows, this says why: sealmq outbox status"))
	}
}

func (o *command) newAccept() *cobra.Command {
	var loss, cluster bool
	var since time.Time
	c := &cobra.Command{
		Use: "accept --loss|--cluster", Short: "Accept a loss or another cluster",
		Long: `--loss accepts that a restored backup may lack rows which were already pruned, or which a
former service has sent. It also accepts the loss of rows that have waited for a title or a
key for longer than --keep. The status fails until then, although the relay goes on.

--cluster lets a relay go on that has stopped for another cluster, another service or an
earlier incarnation. It repeats the rows that were sent since --since. Without that flag, it
repeats none if only the service has changed, and otherwise all kept rows. Another service's
messages have other inbox keys, so its repeats can take effect twice.`,
		Example: `  sealmq outbox accept --loss
  sealmq outbox accept --cluster --since 1h`,
		RunE: o.withDatabase(func(ctx context.Context, db *outbox.Database) error {
			switch {
			case loss == cluster:
				return fail.Usage("pass either --loss or --cluster")
			case cluster:
				return o.acceptCluster(ctx, db, since)
			case !since.IsZero():
				return fail.Usage("--since needs --cluster")
			}
			period, err := db.AcceptLoss(ctx)
			if err != nil {
				return err
			} else if period.Until.IsZero() {
				return o.Out.Document(api.DoneOf("unchanged", "outbox: it reports no loss"))
			}
			return o.Out.Document(api.DoneOf("accepted", "the loss of rows "+describePeriod(period)))
		}),
	}
	c.Flags().BoolVar(&loss, "loss", false, "accept the loss that the status names")
	c.Flags().BoolVar(&cluster, "cluster", false, "accept the cluster and the service that the status names")
	addSinceFlag(c, &since, "with --cluster, repeat only the rows that were sent since this `TIME`")
	return c
}

func (o *command) acceptCluster(ctx context.Context, db *outbox.Database, since time.Time) error {
	accepted, err := db.AcceptTarget(ctx, since)
	if err != nil {
		return err
	} else if accepted.Target == (outbox.Target{}) {
		return fail.NotFound("start the relay with the new credentials first",
			"no relay has stopped for another cluster")
	}
	o.Out.Say("the relay will send as %s", describeTarget(accepted.Target))
	return o.reportChange(ctx, db,
		clidoc.OutboxChange{Action: "resend", Rows: accepted.Repeated, Twice: accepted.Twice})
}
