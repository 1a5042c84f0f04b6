package ops

import (
	"context"
	"errors"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/doctor"
)

// findRefusedSender returns why the client refuses the sender of a mailbox's failing message, or nil if it does not.
// Only the owner can tell.
func findRefusedSender(ctx context.Context, c *client.Client, m *doctor.Mailbox) *client.Error {
	if m.Failures == 0 || m.Shown.Owner != c.Principal() {
		return nil
	}
	first, err := client.Collect(c.Peek(ctx, client.PeekFilter{Mailbox: m.Name, After: max(m.Seq, 1) - 1, Limit: 1}))
	if err != nil || len(first) == 0 || first[0].Seq != m.Seq {
		return nil
	}
	if refused, is := errors.AsType[*client.Error](first[0].Err); is && refused.Code == client.CodeKeyChanged {
		return refused
	}
	return nil
}
