package message

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/sidecar/sqs"
	"github.com/sealmq/sealmq/wire"
)

const deleteHelp = `Permanently deletes chosen messages of a mailbox that you own, in any state, including dead
letters and retained messages. Choose them by the numbers that "sealmq peek" shows, or by
--header and --order-key. A message must match all of these flags exactly. The search opens
the messages on this machine, so the nodes do not learn what you are looking for.

The command asks before it deletes. Without a terminal, it needs --yes. The deletion is
recorded in the audit log. It is not an erasure: backups still contain the messages.

The exit code is 9 if a chosen message stays because a receiver holds it, or if the search
could not open a message. The command names those messages, and can be repeated.`

const deleteExample = `  sealmq delete results 17 18
  sealmq delete results --header patient=4711 --dry-run
  sealmq delete results --order-key patient-4711 --yes`

// namedMost is how many numbers an error names.
const namedMost = 20

// NewDeleteCommand returns the command "sealmq delete".
func NewDeleteCommand(a *cli.App) *cobra.Command {
	d := &deletion{App: a}
	c := &cobra.Command{
		Use: "delete MAILBOX [NUMBER...]", Short: "Delete chosen messages, by number, header or ordering key",
		Long: deleteHelp, Example: deleteExample, Args: cobra.MinimumNArgs(1),
	}
	var headers []string
	f := c.Flags()
	f.StringArrayVarP(&headers, "header", "H", nil, "choose the messages with the header `NAME=VALUE`; repeatable")
	f.StringVar(&d.orderKey, "order-key", "", "choose the messages with the ordering `KEY` or FIFO group")
	f.BoolVar(&d.leased, "leased", false, "also delete messages that a receiver holds; its handler is not stopped")
	f.BoolVar(&d.result.DryRun, "dry-run", false, "only list the chosen messages")
	c.RunE = func(cmd *cobra.Command, args []string) (err error) {
		d.mailbox = args[0]
		if d.headers, err = parseHeaders(headers); err != nil {
			return err
		}
		if err := checkOrderKey(cmd, d.orderKey); err != nil {
			return err
		}
		if searches := len(d.headers) > 0 || d.orderKey != ""; searches == (len(args) > 1) {
			return fail.Usage("choose the messages either by NUMBER, or with --header or --order-key")
		}
		for _, text := range args[1:] {
			seq, err := parseNumber(d.mailbox, text)
			if err != nil {
				return err
			}
			d.numbers = append(d.numbers, seq)
		}
		slices.Sort(d.numbers)
		return a.WithClient(cmd.Context(), d.run)
	}
	return c
}

type deletion struct {
	*cli.App
	mailbox  string
	numbers  []uint64 // in ascending order
	headers  client.Headers
	orderKey string
	leased   bool

	result      api.Deletion
	whyUnopened error // the reason for the first message
}

func (d *deletion) run(ctx context.Context, c *client.Client) error {
	searched, err := d.showOwnMailbox(ctx, c)
	if err != nil {
		return err
	}
	d.result.Selected, d.result.Unopened = []api.SelectedMessage{}, []api.Uint64{}
	if len(d.numbers) > 0 {
		err = d.findByNumber(ctx, c)
	} else {
		err = d.search(ctx, c)
	}
	if err != nil {
		return err
	}
	var deleted client.Deleted
	if d.result.DryRun {
		deleted.Leased = d.predictLeased()
	} else if deleted, err = d.deleteSelected(ctx, c, searched); err != nil && deleted.Messages > 0 {
		return fail.UnfinishedBy(err, "Run the command again", "only %d message(s) were deleted", deleted.Messages)
	} else if err != nil {
		return err
	}
	d.result.MessagesDeleted = api.MessagesDeletedOf(d.mailbox, deleted)
	d.reportWhatStays()
	return d.Out.Document(d.result)
}

// showOwnMailbox returns the mailbox, and an error unless the client owns it. A search by anybody else would end
// without having opened a message.
func (d *deletion) showOwnMailbox(ctx context.Context, c *client.Client) (client.Mailbox, error) {
	ctx, cancel := d.Request(ctx)
	defer cancel()
	box, err := c.ShowMailbox(ctx, d.mailbox)
	if err == nil && box.Owner != c.Principal() {
		err = &fail.Error{
			Exit: fail.ExitDenied, Code: string(client.CodePermissionDenied),
			Message: "only the owner of a mailbox can delete chosen messages",
			Hint:    "Run the command with the credentials of " + box.Owner,
		}
	}
	return box, err
}

// findByNumber selects the messages that have the given numbers. It skips the distance between these.
func (d *deletion) findByNumber(ctx context.Context, c *client.Client) error {
	for left := d.numbers; len(left) > 0; {
		filter := client.PeekFilter{
			Mailbox: d.mailbox, After: left[0] - 1, Limit: min(len(left), wire.BatchItems), Metadata: true,
		}
		listed := 0
		for m, err := range c.Peek(ctx, filter) {
			if err != nil {
				return err
			}
			listed++
			if _, chosen := slices.BinarySearch(left, m.Seq); chosen {
				d.selectMessage(m)
			}
			passed, _ := slices.BinarySearch(left, m.Seq+1)
			left = left[passed:]
		}
		if listed < filter.Limit {
			break
		}
	}
	return nil
}

// search opens every message, and selects those that match.
func (d *deletion) search(ctx context.Context, c *client.Client) error {
	searched := 0
	for m, err := range c.Peek(ctx, client.PeekFilter{Mailbox: d.mailbox}) {
		if err != nil {
			return err
		}
		searched++
		if isChosen, err := d.matches(m); err != nil {
			d.result.Unopened = append(d.result.Unopened, api.Uint64(m.Seq))
			d.whyUnopened = cmp.Or(d.whyUnopened, err)
		} else if isChosen {
			d.selectMessage(m)
		}
	}
	d.Out.Say("%d of %d message(s) match", len(d.result.Selected), searched)
	return nil
}

// matches reports whether the flags choose a message. It returns an error if it cannot tell.
func (d *deletion) matches(m *client.StoredMessage) (bool, error) {
	switch {
	case m.Message == nil:
		return false, m.Err
	case d.orderKey != "" && !m.HasOrderKey(d.orderKey):
		return false, nil
	case len(d.headers) == 0:
		return true, nil
	}
	headers, err := sqs.HeadersOf(m.Message)
	if err != nil {
		return false, err
	}
	for name, wanted := range d.headers {
		if value, ok := headers[name]; !ok || value != wanted {
			return false, nil
		}
	}
	return true, nil
}

func (d *deletion) selectMessage(m *client.StoredMessage) {
	d.result.Selected = append(d.result.Selected,
		api.SelectedMessage{Seq: api.Uint64(m.Seq), State: m.State, StoredAt: api.Time(m.StoredAt)})
}

// predictLeased returns the selected messages that would stay.
func (d *deletion) predictLeased() (seqs []uint64) {
	for _, m := range d.result.Selected {
		if m.State == client.StateLeased && !d.leased {
			seqs = append(seqs, uint64(m.Seq))
		}
	}
	return seqs
}

// deleteSelected asks for consent, and deletes the messages if the mailbox is still the one that was searched.
func (d *deletion) deleteSelected(ctx context.Context, c *client.Client, searched client.Mailbox,
) (client.Deleted, error) {
	if err := d.confirm(ctx); err != nil {
		return client.Deleted{}, err
	}
	box, err := d.showOwnMailbox(ctx, c)
	if err != nil {
		return client.Deleted{}, err
	}
	if box.ID != searched.ID || !box.Created.Equal(searched.Created) {
		return client.Deleted{}, &fail.Error{
			Exit: fail.ExitNotFound, Code: string(client.CodeMailboxGone), Hint: "Run the command again",
			Message: "the mailbox was replaced after the search, so nothing was deleted",
		}
	}
	seqs := d.numbers // The cluster also judges those that were not found.
	if len(seqs) == 0 {
		for _, m := range d.result.Selected {
			seqs = append(seqs, uint64(m.Seq))
		}
	}
	return c.DeleteMessages(ctx, d.mailbox, seqs, client.DeleteOptions{Leased: d.leased, Timeout: d.Timeout})
}

// confirm returns an error unless the user agrees, or nothing is selected.
func (d *deletion) confirm(ctx context.Context) error {
	n := len(d.result.Selected)
	switch {
	case d.Yes, n == 0:
	case !d.CanAsk():
		return fail.Usage("this permanently deletes %d message(s) from %s: add --yes to confirm", n, d.mailbox)
	case !d.AskToContinue(ctx, "This permanently deletes %d message(s) from %s.", n, d.mailbox):
		return fail.Usage("the deletion was not confirmed: nothing was deleted")
	}
	return nil
}

// reportWhatStays makes the command exit with 9 if a message that may have been meant is still in the mailbox.
func (d *deletion) reportWhatStays() {
	if leased := d.result.Leased; len(leased) > 0 {
		d.Leave(fail.Unfinished("Run the command again when their handlers have ended, or add --leased",
			"%d message(s) stay because a receiver holds them: %s", len(leased), listNumbers(leased)))
	}
	if unopened := d.result.Unopened; len(unopened) > 0 {
		d.Leave(fail.Unfinished("See each reason with: sealmq peek "+d.mailbox+" NUMBER\nCure it and run the command "+
			"again, or delete these messages by their numbers",
			"%d message(s) could not be opened, so they were not searched: %s (the first: %s)", len(unopened),
			listNumbers(unopened), fail.Explain(d.whyUnopened).Message))
	}
}

// listNumbers returns the first numbers as text.
func listNumbers(seqs []api.Uint64) string {
	var texts []string
	for _, seq := range seqs[:min(len(seqs), namedMost)] {
		texts = append(texts, strconv.FormatUint(uint64(seq), 10))
	}
	if len(seqs) > namedMost {
		texts = append(texts, fmt.Sprintf("and %d more, which -o json lists", len(seqs)-namedMost))
	}
	return strings.Join(texts, ", ")
}
