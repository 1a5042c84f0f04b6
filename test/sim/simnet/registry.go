package simnet

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"

	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/test/sim/bubble"
)

// Each network has a subnet from 127.100.100.0/24 to 127.199.199.0/24 for its hosts. They are loopback addresses
// because package local accepts no others, and they differ between networks because package rig finds clusters by
// address.
const (
	lowestOctet = 100
	octets      = 100
)

var registry = struct {
	sync.Mutex
	byBubble map[uint64]*Network
	subnets  map[int]bool // those in use
}{byBubble: map[uint64]*Network{}, subnets: map[int]bool{}}

func register(n *Network) error {
	id := bubble.ID()
	registry.Lock()
	defer registry.Unlock()
	if id == 0 {
		return errors.New("a simulated network needs a bubble")
	}
	if registry.byBubble[id] != nil {
		return errors.New("this bubble already has a simulated network")
	}
	for registry.subnets[n.subnet] {
		n.subnet++
	}
	registry.byBubble[id], registry.subnets[n.subnet] = n, true
	network.Install(find)
	return nil
}

// unregister frees the subnet. The bubble keeps a closed network, so that its remaining goroutines never reach TCP.
func unregister(n *Network) {
	id := bubble.ID()
	registry.Lock()
	defer registry.Unlock()
	registry.byBubble[id] = &Network{closed: true}
	delete(registry.subnets, n.subnet)
}

// Current returns the network of the caller's bubble, or nil.
func Current() *Network {
	id := bubble.ID()
	registry.Lock()
	defer registry.Unlock()
	return registry.byBubble[id]
}

func find(address string) network.Simulation {
	if n := Current(); n != nil {
		return seam{n}
	}
	if at, err := netip.ParseAddrPort(address); err == nil && inSubnets(at.Addr()) {
		return seam{&Network{closed: true}} // The address has escaped from its bubble.
	}
	return nil
}

func inSubnets(ip netip.Addr) bool {
	b := ip.AsSlice()
	return ip.Is4() && b[0] == 127 && b[1]-lowestOctet < octets && b[2]-lowestOctet < octets
}

func (n *Network) ip(host byte) netip.Addr {
	return netip.AddrFrom4([4]byte{127, byte(lowestOctet + n.subnet/octets), byte(lowestOctet + n.subnet%octets), host})
}

// seam is a network as package network sees it.
type seam struct{ *Network }

func (s seam) Listen(address string) (net.Listener, error) { return s.listen(address) }

func (s seam) Dial(ctx context.Context, own, address string) (net.Conn, error) {
	from := defaultIP
	if at, err := resolve(own); err == nil && !at.Addr().IsUnspecified() {
		from = at.Addr()
	}
	return s.Host(from.String()).Dial(ctx, address)
}

// The client port of a node on a host of its own, and the ports for nodes on the default host.
const (
	nodePort       = 7420
	firstShared    = 12000
	portsPerSubnet = 200
	portsPerNode   = 4
)

func (s seam) NodeAddress() string {
	if !s.o.OneHost {
		return s.NewHost().Address(nodePort)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes++
	return s.host(defaultIP).Address(firstShared + s.subnet*portsPerSubnet + s.nodes*portsPerNode%portsPerSubnet)
}
