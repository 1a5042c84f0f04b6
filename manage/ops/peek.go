package ops

import (
	"context"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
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

// CheckDigest returns an error unless a message that was looked up by its number has the given [client.Message.Digest].
func CheckDigest(m *client.StoredMessage, digest string) error {
	if m.Err != nil {
		return m.Err
	}
	if m.Message == nil || m.Message.Digest() != digest {
		return AnotherMessage(m)
	}
	return nil
}

// AnotherMessage returns the error for a message that has taken the number of the wanted one.
func AnotherMessage(m *client.StoredMessage) error {
	return fail.NotFound("list the messages again. Unless the mailbox was deleted meanwhile, notify the operator",
		"%s has another message under the number %d than the one that was shown", m.Mailbox, m.Seq)
}
