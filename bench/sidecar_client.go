package bench

import (
	"context"
	"net/http"

	"golang.org/x/sync/errgroup"
)

// SidecarClient uses one API of a sidecar as an application does, with calls that wait for their answers.
type SidecarClient struct{ api sidecarAPI }

// NewHTTPClient returns a client of the sidecar's own API.
func NewHTTPClient(s Sidecar) SidecarClient {
	c := newCaller(s)
	return SidecarClient{httpAPI{c, c}}
}

// NewSQSClient returns a client of the SQS API. The text of a message is its body in base64.
func NewSQSClient(s Sidecar, sign func(r *http.Request, body []byte)) SidecarClient {
	c := newCaller(s)
	return SidecarClient{sqsAPI{c, c, sign}}
}

// Send sends one message.
func (c SidecarClient) Send(ctx context.Context, mailbox string, body []byte) error {
	return c.api.send(ctx, mailbox, [][]byte{body})
}

// Work runs loops that each receive up to [SidecarBatch] messages, handle them and acknowledge them, until ctx ends.
func (c SidecarClient) Work(ctx context.Context, mailbox string, loops int, handle func(body []byte)) error {
	all, ctx := errgroup.WithContext(ctx)
	for range loops {
		all.Go(func() error {
			for {
				messages, err := c.api.receive(ctx, mailbox, SidecarBatch)
				if err != nil {
					return err
				}
				if len(messages) == 0 {
					continue
				}
				for _, m := range messages {
					handle(m.Body())
				}
				if err := c.api.ack(context.WithoutCancel(ctx), mailbox, messages); err != nil {
					return err
				}
			}
		})
	}
	return all.Wait()
}
