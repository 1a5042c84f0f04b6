package mailbox

import (
	"context"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/wire"
)

const scheduledHelp = `A message that was sent with --delay or --at is stored in its mailbox, but is not
delivered before its due time.`

// NewScheduledCommand returns the command "sealmq scheduled".
func NewScheduledCommand(a *cli.App) *cobra.Command {
	return cli.Group("scheduled", "List or cancel delayed messages", scheduledHelp,
		newScheduledList(a), newScheduledCancel(a))
}

func newScheduledList(a *cli.App) *cobra.Command {
	var after string
	var limit int
	c := &cobra.Command{
		Use: "ls MAILBOX", Short: "List the messages that are not due yet", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			from, err := parsePlace(after)
			if err != nil {
				return err
			}
			return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				filter := client.ScheduledFilter{Mailbox: args[0], After: from}
				all, more, err := ops.Page(c.ScheduledMessages(ctx, filter), limit)
				if err != nil {
					return fail.Needs(wire.ActionStat, args[0], c, err)
				}
				d := api.ScheduledList{Kind: "ScheduledList", Mailbox: args[0], Items: []api.ScheduledItem{}}
				for _, m := range all {
					d.Items = append(d.Items, api.ScheduledItem{
						Seq: api.Uint64(m.Seq), DueAt: api.Time(m.Due), Bytes: m.Bytes, StoredAt: api.Time(m.Stored),
						ExpiresAt: api.Time(m.Expires), ID: api.IDText(m.ID),
					})
				}
				if more {
					d.Next = placeOf(&all[len(all)-1])
				}
				return a.Out.Page(d, more, d.Next)
			})
		},
	}
	c.Flags().StringVar(&after, "after", "", "start after the cursor `PLACE`, which the previous page printed")
	cli.LimitFlag(c, &limit)
	return c
}

// placeOf names the place of a message in the list: when it is due, and its number.
func placeOf(m *client.ScheduledMessage) string {
	return fmt.Sprintf("%d-%d", m.Due.UnixMilli(), m.Seq)
}

func parsePlace(text string) (m client.ScheduledMessage, err error) {
	if text == "" {
		return m, nil
	}
	due, number, _ := strings.Cut(text, "-")
	millis, err := strconv.ParseInt(due, 10, 64)
	if m.Seq, _ = strconv.ParseUint(number, 10, 64); err != nil || m.Seq == 0 {
		return m, fail.Usage("--after %q: use the value that the previous page printed", text)
	}
	m.Due = time.UnixMilli(millis)
	return m, nil
}

const scheduledCancelHelp = `Deletes delayed messages before they are due. Identify them by the numbers that
"sealmq scheduled ls" shows. You can also identify your own messages by the IDs that
"sealmq send" printed, which does not require the manage permission.

Messages that are already due are not cancelled, and the exit code is then 9. If a cancelled
message had a --dedup-key, use a different key for its replacement.`

func newScheduledCancel(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "cancel MAILBOX NUMBER|ID...", Short: "Cancel delayed messages before they are due",
		Long: scheduledCancelHelp, Args: cobra.MinimumNArgs(2),
		Example: `  sealmq scheduled cancel reminders 17
  sealmq scheduled cancel reminders 5f0c2a9be1d84c7700000000000000a3`,
		RunE: func(cmd *cobra.Command, args []string) error {
			var seqs []uint64
			var ids []client.MessageID
			for _, text := range args[1:] {
				if id, err := hex.DecodeString(text); err == nil && len(id) == len(client.MessageID{}) {
					ids = append(ids, client.MessageID(id))
					continue
				}
				seq, err := strconv.ParseUint(text, 10, 64)
				if err != nil || seq == 0 {
					return fail.Usage(
						"%q is neither a number from sealmq scheduled ls nor an ID from sealmq send",
						text)
				}
				seqs = append(seqs, seq)
			}
			return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				d := api.Cancelled{Kind: "Cancelled", Mailbox: args[0], ByID: len(ids) > 0}
				if len(seqs) > 0 {
					n, err := c.CancelScheduled(ctx, args[0], seqs...)
					if d.Messages += n; err != nil {
						return fail.Needs(wire.ActionManage, args[0], c, err)
					}
				}
				if len(ids) > 0 {
					n, err := c.CancelSent(ctx, args[0], ids...)
					if d.Messages += n; err != nil {
						return fail.Needs(wire.ActionSend, args[0], c, err)
					}
				}
				d.Missing = len(seqs) + len(ids) - d.Messages
				if d.Missing > 0 {
					a.Leave(fail.Unfinished("a message that is due is delivered. To list those that still wait: "+
						"sealmq scheduled ls "+args[0], "%d message(s) were not cancelled by this command", d.Missing))
				}
				return a.Out.Document(d)
			})
		},
	}
}
