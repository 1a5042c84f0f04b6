// Package network opens the listeners and connections of SealMQ. They use TCP, unless a test has installed a simulated
// network. No option, file or environment variable can install one.
package network

import (
	"context"
	"net"
)

// Listen listens for TCP connections on an address.
func Listen(address string) (net.Listener, error) {
	if s := simulation(address); s != nil {
		return s.Listen(address)
	}
	config := net.ListenConfig{Control: unpaced}
	return config.Listen(context.Background(), "tcp", address)
}
