package client

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

// Whether a body needs pieces depends on a limit that a client learns from its first node.
func TestLazySendReaderWaitsForTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		f.limits.BodyBytes = 4096
		pair(t, f)
		o := f.options(t, "carol")
		dial := o.Dial
		o.Lazy, o.Dial = true, func(ctx context.Context, address string) (net.Conn, error) {
			beat.Sleep(ctx, 100*time.Millisecond)
			return dial(ctx, address)
		}
		_, err := connect(t, o).SendReader(t.Context(), "box", strings.NewReader(strings.Repeat("x", 9000)))
		if err == nil || !strings.Contains(err.Error(), "opens=large") {
			t.Errorf("it did not ask for pieces: %v", err)
		}
	})
}
