package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/client/internal/pinstore"
)

// untitledAsked limits the mailboxes without a title that one call asks the cluster about.
const untitledAsked = 16

// warnUntitled warns of new or ensured mailboxes that senders will refuse or skip. It gives up at the first failure,
// because the mailboxes are usable whatever it finds.
func (c *Client) warnUntitled(ctx context.Context, all []Ensured) {
	if !slices.ContainsFunc(all, func(box Ensured) bool { return box.Err == nil }) {
		return
	}
	ctx, stop := context.WithTimeout(ctx, names.LookupTimeout)
	defer stop()
	self, asked := new(c.self.Claim()), 0
	for _, box := range all {
		if box.Err != nil {
			continue
		}
		check, err := c.directory.NewTitleCheck(self, box.Name, [32]byte{})
		if err != nil || check == nil {
			continue
		}
		_, refused := check.Run(ctx)
		if refused == nil {
			continue
		}
		asked++
		if asked > untitledAsked || !errors.Is(refused, pinstore.ErrUnsigned) {
			return
		}
		const summary = "senders refuse the mailbox, and topics skip it"
		c.emitThrottled(Event{Kind: EventWarning, Mailbox: box.Name, Err: fmt.Errorf("%s: %w", summary, refused)},
			summary)
	}
}
