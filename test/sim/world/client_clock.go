package world

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/rig"
)

// ConnectAhead is like [Identity.Connect], on a host whose clock is ahead of the true time, or behind it if ahead is
// negative. TLS still uses the true time. No other client of the world may connect during the call.
func (id *Identity) ConnectAhead(ctx context.Context, ahead time.Duration, change ...func(*client.Options),
) (*client.Client, error) {
	if ahead != 0 {
		clock := &rig.Rig{Fault: func(string, uint8) (uint16, bool) { return 0, false }}
		clock.Move(ahead)
		// A client looks for its clock once, by the addresses of the nodes. The nodes look by the cluster's ID.
		defer rig.Install(clock, id.world.Members()[0].Client)()
	}
	return id.Connect(ctx, change...)
}
