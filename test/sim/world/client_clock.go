package world

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/rig"
)

// ConnectAhead is like [client.Connect], on a host whose clock is ahead of the true time, or behind it if ahead is
// negative. TLS still uses the true time. No other client of the world may connect during the call.
func (w *World) ConnectAhead(ctx context.Context, ahead time.Duration, o client.Options) (*client.Client, error) {
	if ahead != 0 {
		clock := &rig.Rig{Fault: func(string, uint8) (uint16, bool) { return 0, false }}
		clock.Move(ahead)
		// A client looks for its clock once, by the addresses of the nodes. The nodes look by the cluster's ID.
		defer rig.Install(clock, w.Members()[0].Client)()
	}
	return client.Connect(ctx, o)
}
