package backend

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
)

// Call describes a request that waits for its reply.
type Call struct {
	Body    io.Reader
	Length  int64         // of Body, or -1 if that is unknown
	Timeout time.Duration // for the send and the reply together; 0 for [Config.Timeout]
	Options []client.SendOption
}

// Call sends a request and returns its reply, like [client.Client.Request]. release frees the memory of the reply, and
// is never nil.
func (b *Backend) Call(ctx context.Context, mailbox string, c Call) (reply *client.Message, release func(), err error) {
	body, releaseBody, err := b.ReadBody(ctx, c.Body, c.Length, envelope.MaxBodyBytes)
	if err != nil {
		return nil, nothing, err
	}
	ctx, cancel := context.WithTimeout(ctx, b.callTimeout(c.Timeout))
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

// callTimeout returns the limit for a call. An outage shortens it like that of a send.
func (b *Backend) callTimeout(asked time.Duration) time.Duration {
	asked = cmp.Or(asked, b.cfg.Timeout)
	if limit := b.Timeout(); limit < b.cfg.Timeout {
		return min(asked, limit)
	}
	return asked
}
