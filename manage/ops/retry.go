package ops

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
)

// RetryNow ends the delays of the given messages, or of all messages that wait for a retry if there are no numbers.
func RetryNow(ctx context.Context, c *client.Client, mailbox string, seqs []uint64) (d api.Retried, err error) {
	d = api.Retried{Kind: "Retried", Mailbox: mailbox}
	if len(seqs) == 0 {
		d.Messages, err = c.RetryAllNow(ctx, mailbox)
		return d, err
	}
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))
	d.Messages, err = c.RetryNow(ctx, mailbox, seqs...)
	d.Missing = len(seqs) - d.Messages
	return d, err
}
