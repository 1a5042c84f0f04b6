package backend

import (
	"context"
	"io"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
)

// Call describes a request that waits for its reply.
type Call struct {
	Body    io.Reader
	Length  int64 // of Body, or -1 if that is unknown
	Options []client.SendOption
}

// Call sends a request and returns its reply, like [client.Client.Request]. release frees the memory of the reply, and
// is never nil.
func (b *Backend) Call(ctx context.Context, mailbox string, c Call) (reply *client.Message, release func(), err error) {
	body, releaseBody, err := b.ReadBody(ctx, c.Body, c.Length, envelope.MaxBodyBytes)
	if err != nil {
		return nil, nothing, err
	}
	ctx, cancel := b.Request(ctx)
	defer cancel()
	reply, err = b.conn.Request(ctx, mailbox, body, failFast(c.Options)...)
	releaseBody()
	if err != nil {
		return nil, nothing, err
	}
	b.metrics.sent.Inc()
	b.metrics.received.Inc()
	b.metrics.acked.Inc()
	// The reply is already acknowledged, so it is handed out even if no memory becomes free in time.
	release, _ = b.Reserve(ctx, int64(len(reply.Body)))
	return reply, release, nil
}
