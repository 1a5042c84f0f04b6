package backend

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/test/harness"
)

func TestOutageTimeoutCountsFromTheOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Timeout: 30 * time.Second, OutageTimeout: 10 * time.Second}
		down := temporary(client.CodeUnreachable, nil, "", "")
		for name, tt := range map[string]struct {
			health client.Health
			want   time.Duration
		}{
			"healthy":          {client.Health{}, cfg.Timeout},
			"bad credentials":  {client.Health{Err: failure(client.CodeConfig, nil, "", "")}, cfg.Timeout},
			"short outage":     {client.Health{Err: down, Since: time.Now().Add(-3 * time.Second)}, 7 * time.Second},
			"long outage":      {client.Health{Err: down}, unreachableTimeout},
			"a node is usable": {client.Health{Err: down, Nodes: []string{"n1"}}, degradedTimeout},
		} {
			if got := cfg.timeoutFor(tt.health); got != tt.want {
				t.Errorf("%s: %v, want %v", name, got, tt.want)
			}
		}
	})
}

func TestOutageShortensOwnTimeoutUnlessItStays(t *testing.T) {
	bench := newBench(t, clienttest.Options{})
	bench.cluster.Kill(bench.cluster.Nodes()...)
	for stays, want := range map[bool]time.Duration{false: unreachableTimeout, true: time.Minute} {
		b := bench.as("shop", func(c *Config) { c.OutageTimeout, c.OwnTimeoutsStay = 1, stays })
		harness.Eventually(t, "the outage is noticed", func() bool { return b.Timeout() == unreachableTimeout })
		if got := b.requestTimeout(WithTimeout(t.Context(), time.Minute)); got != want {
			t.Errorf("with OwnTimeoutsStay %v: %v, want %v", stays, got, want)
		}
	}
}

func TestLongOutageFailsRequestsButNotAcks(t *testing.T) {
	b := newBench(t, clienttest.Options{}).as("shop", func(c *Config) { c.Timeout, c.OutageTimeout = time.Hour, 1 })
	harness.Eventually(b.T, "the backend is ready", func() bool { return b.Ready() == nil })
	box := b.create("shop.outage", client.LeaseSetting(time.Hour))
	ctx, cancel := context.WithTimeout(b.Context(), 2*harness.Patience)
	defer cancel()
	_, err := b.Send(ctx, box, []byte("job"))
	b.ok(err)
	handle := b.take(box, "job", 1)

	b.cluster.Kill(b.cluster.Nodes()...)
	harness.Eventually(b.T, "the outage is noticed", func() bool { return b.Ready() != nil })
	acked := make(chan error, 1)
	go func() { acked <- b.Ack(ctx, handle)[0] }()
	_, sending := b.Send(ctx, box, nil)
	_, receiving := b.Receive(ctx, box, Poll{})
	_, uploading := b.Upload(ctx, box, bytes.NewReader(make([]byte, 2<<20)), 2<<20)
	for i, err := range []error{sending, receiving, uploading, b.SendBatch(ctx, box, []Outgoing{{}})[0].Err} {
		if e := asError(err); e == nil || !e.Retryable || e.Outcome != client.Definite || ctx.Err() != nil {
			t.Errorf("request %d: %v", i, err)
		}
	}

	b.cluster.Revive()
	b.ok(<-acked)
	harness.Eventually(b.T, "the backend is ready again", func() bool { return b.Ready() == nil })
	if m := b.show(box); m.Ready != 0 {
		t.Errorf("%d failed sends were stored", m.Ready)
	}
	_, err = b.Send(ctx, box, nil)
	b.ok(err)
}
