package network

import (
	"context"
	"net"
	"sync/atomic"
)

// Simulation is a network that replaces TCP in a test.
type Simulation interface {
	Listen(address string) (net.Listener, error)
	// Dial connects to an address from the host of the address own, which is empty if the caller is not a node.
	Dial(ctx context.Context, own, address string) (net.Conn, error)
	// NodeAddress returns an unused address for a new node. The next higher port is unused too.
	NodeAddress() string
}

var installed atomic.Pointer[func(address string) Simulation]

// Install makes this package call find before it listens on or dials an address. If find returns nil, the package uses
// TCP. Only package simnet calls Install.
func Install(find func(address string) Simulation) { installed.Store(&find) }

func simulation(address string) Simulation {
	if find := installed.Load(); find != nil {
		return (*find)(address)
	}
	return nil
}

// Simulated returns the simulated network of the caller, or nil if the caller uses TCP.
func Simulated() Simulation { return simulation("") }
