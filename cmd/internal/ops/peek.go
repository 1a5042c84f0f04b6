package ops

import (
	"context"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/fail"
)

// PeekOne reads the message with a sequence number, which must not be 0. It ignores f.After and f.Limit.
func PeekOne(ctx context.Context, c *client.Client, f client.PeekFilter, seq uint64) (*client.StoredMessage, error) {
	f.After, f.Limit = seq-1, 1
	for m, err := range c.Peek(ctx, f) {
		if err != nil || m.Seq == seq {
			return m, err
		}
	}
	return nil, fail.NotFound("sealmq peek "+f.Mailbox+" lists the messages", "%s has no message %d", f.Mailbox, seq)
}
