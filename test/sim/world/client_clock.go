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
	if ahead == 0 {
		return client.Connect(ctx, o)
	}
	clock := new(rig.Rig)
	clock.Move(ahead)
	return w.connectWithRig(ctx, clock, o)
}

// ConnectLasting is like [client.Connect], for a program that runs through hops. Its periodic work rests during a hop,
// where it would only cost real time. No other client of the world may connect during the call.
func (w *World) ConnectLasting(ctx context.Context, o client.Options) (*client.Client, error) {
	return w.connectWithRig(ctx, &rig.Rig{Suspend: w.awaitEndOfHop}, o)
}

func (w *World) connectWithRig(ctx context.Context, r *rig.Rig, o client.Options) (*client.Client, error) {
	defer w.InstallClientRig(r)()
	return client.Connect(ctx, o)
}

// InstallClientRig gives a rig to all clients that connect until remove is called.
func (w *World) InstallClientRig(r *rig.Rig) (remove func()) {
	r.Fault = func(string, uint8) (uint16, bool) { return 0, false }
	// A client looks for its rig once, by the addresses of the nodes. The nodes look by the cluster's ID.
	return rig.Install(r, w.Members()[0].Client)
}

func (w *World) awaitEndOfHop() {
	if end := w.hopEnd.Load(); end != nil && time.Now().Before(*end) {
		Sleep(w.ctx, time.Until(*end))
	}
}
