package client

import (
	"context"

	"github.com/sealmq/sealmq/client/internal/pace"
)

// IsInClockHold reports whether the group of a mailbox is in a clock hold, in which delayed messages and retries do not
// become due. It needs no permission.
func (c *Client) IsInClockHold(ctx context.Context, mailbox string) (bool, error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return false, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	clocks, err := c.keys.AskClocks(ctx, box.slot)
	return err == nil && clocks.Confirmed.Before(clocks.Cluster), err
}
