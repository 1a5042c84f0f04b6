package client

import (
	"context"
	"maps"
	"strings"
	"testing"
	"time"
)

func TestHeadersAndTraces(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		type traceKey struct{}
		alice.opts.Propagate = func(ctx context.Context, h Headers) {
			if trace, ok := ctx.Value(traceKey{}).(string); ok {
				h.Set("traceparent", trace)
				h.Set("tenant", "loses against the message's own")
				h.Set("baggage", strings.Repeat("x", 990)) // fits, but not beside the trace
			}
		}
		ctx := context.WithValue(t.Context(), traceKey{}, "00-1-2-01")
		given := Headers{"tenant": "old", "a": ""}
		_, err := alice.Send(ctx, "box", []byte("x"), WithHeaders(given), Header("tenant", "acme"), TTL(time.Hour))
		if err != nil || given["tenant"] != "old" {
			t.Fatal(given, err)
		}
		m := receiveBody(t, bob, "x")
		if !maps.Equal(m.Headers, Headers{"tenant": "acme", "a": "", "traceparent": "00-1-2-01"}) ||
			m.Mailbox != "box" || time.Until(m.Expires).Truncate(2*time.Minute) != time.Hour {
			t.Error(m.Headers, m.Mailbox, m.Expires)
		}
		if mustSend(t, alice, "box", "y"); receiveBody(t, bob, "y").Headers != nil {
			t.Error("headers from nowhere")
		}
		wantUnsent(t, alice, "box", CodeBadRequest, Header("a b", ""))
		wantUnsent(t, alice, "box", CodeTooLarge, Header("a", strings.Repeat("x", 1024)))
	})
}
