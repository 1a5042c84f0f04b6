package client

import (
	"context"
	"maps"
	"strings"
	"testing"
)

func TestAutomaticTraceHeaders(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
		check := func(option SendOption, want Headers) {
			t.Helper()
			if _, err := alice.Send(t.Context(), "box", []byte("x"), option); err != nil {
				t.Fatal(err)
			}
			got := receiveBody(t, bob, "x").Headers
			if delete(got, "x"); !maps.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		alice.opts.Propagate = func(_ context.Context, h Headers) { h["traceparent"], h["tracestate"] = parent, "a=1" }
		check(Header("traceparent", "own"), Headers{"traceparent": "own"})
		check(Header("x", strings.Repeat("x", 952)), Headers{"traceparent": parent})
		check(Header("x", strings.Repeat("x", 953)), nil)
	})
}
