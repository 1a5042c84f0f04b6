package main

import (
	"context"

	"github.com/sealmq/sealmq/client"
)

// startEcho connects as the identity echo and sends every message in its mailbox back to the sender, byte for byte,
// until it is stopped.
func startEcho(ctx context.Context, contextFile string, out *output) (*echo, error) {
	ctx, cancel := context.WithCancel(ctx)
	o := client.FromContext(contextFile).As("echo")
	o.OnEvent = func(e client.Event) {
		if e.Kind == client.EventError {
			out.detail("echo: %v", e.Err)
		}
	}
	c, err := client.Connect(ctx, o)
	if err != nil {
		cancel()
		return nil, err
	}
	e := &echo{cancel: cancel}
	e.done.Go(func() {
		defer c.Close()
		err := c.Subscribe(ctx, "echo", func(ctx context.Context, m *client.Message) error {
			return sendAnswer(ctx, c, m, m.Body)
		})
		if err != nil && ctx.Err() == nil {
			out.say("echo has stopped: %v", err)
		}
	})
	return e, nil
}
