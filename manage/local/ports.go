package local

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/network"
)

// The ports of nodes on one machine. BasePort is the default client port of n1. The client ports of further nodes
// follow in steps of portStep, and each node's peer port is peerOffset above its client port.
const (
	BasePort       = 7420
	portStep       = 10
	peerOffset     = 1
	operatorOffset = 2
)

// chooseAddresses returns the client address of each node. Its peer port is peerOffset above its client port.
func chooseAddresses(base, nodes int) ([]netip.AddrPort, error) {
	var addresses []netip.AddrPort
	if simulated := network.Simulated(); simulated != nil && base == 0 {
		for range nodes {
			addresses = append(addresses, netip.MustParseAddrPort(simulated.NodeAddress()))
		}
		return addresses, nil
	}
	ports, err := choosePorts(base, nodes)
	for _, port := range ports {
		addresses = append(addresses, netip.MustParseAddrPort(loopback(port)))
	}
	return addresses, err
}

// choosePorts returns the client port of each node; its peer port is peerOffset above that.
func choosePorts(base, nodes int) ([]int, error) {
	if base == 0 {
		return findFreePorts(nodes)
	}
	if most := 1<<16 - 1 - portStep*(nodes-1) - peerOffset; base < 1 || base > most {
		reason := fmt.Sprintf("with %d nodes, the first port must be from 1 to %d; 0 picks free ports", nodes, most)
		return nil, &OptionError{"port", base, reason}
	}
	ports := make([]int, nodes)
	for i := range ports {
		ports[i] = base + portStep*i
		node := "n" + strconv.Itoa(i+1)
		if err := errors.Join(
			checkFree(loopback(ports[i]), "client", node),
			checkFree(loopback(ports[i]+peerOffset), "peer", node),
		); err != nil {
			return nil, err
		}
	}
	return ports, nil
}

// Free ports are below the range from which systems take the ports of outgoing connections. Otherwise a connection
// could take a node's port while the node is down. They are in parts, and each process has one to itself.
const (
	lowestFree  = 12000
	highestFree = 32000
	partSize    = 400
	freeStep    = 4
)

// ownPorts is the part of this process, and which of its ports it tries next.
var ownPorts = sync.OnceValue(func() *portRange {
	p := &portRange{}
	p.next.Store(rand.Int32N(partSize / freeStep))
	const parts = (highestFree - lowestFree) / partSize
	start := rand.IntN(parts)
	for i := range parts {
		p.first = lowestFree + (start+i)%parts*partSize
		// A part belongs to the process that has bound its first port for datagrams, which no node uses.
		var err error
		if p.claim, err = net.ListenPacket("udp", loopback(p.first)); err == nil {
			break
		}
	}
	return p
})

// portRange is the range of ports that this process has claimed, and its position in that range.
type portRange struct {
	first int
	next  atomic.Int32
	claim net.PacketConn // held for as long as the process lives
}

// findFreePorts returns a client port for each node that is free now, as are its other ports. It cycles through the
// range of this process, so that a new cluster does not take the port of a node that is down.
func findFreePorts(nodes int) ([]int, error) {
	own := ownPorts()
	var ports []int
	for range 2 * partSize / freeStep {
		if len(ports) == nodes {
			return ports, nil
		}
		port := own.first + int(own.next.Add(1))%(partSize/freeStep)*freeStep
		taken := slices.Contains(ports, port)
		for _, offset := range []int{0, peerOffset, operatorOffset} {
			taken = taken || checkFree(loopback(port+offset), "", "") != nil
		}
		if !taken {
			ports = append(ports, port)
		}
	}
	return nil, fmt.Errorf("could not find %d free ports between %d and %d", nodes, own.first, own.first+partSize)
}

// loopback returns the address of a port on 127.0.0.1.
func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// checkFree returns an error if nobody can listen on an address now: a nodeerr.PortError if the port is taken.
func checkFree(address, what, node string) error {
	l, err := network.Listen(address)
	if err == nil {
		return l.Close()
	}
	if _, text, split := net.SplitHostPort(address); split == nil && addressInUse(err) {
		port, _ := strconv.Atoi(text)
		return &nodeerr.PortError{Port: port, What: what, Node: node}
	}
	return fmt.Errorf("%s port of %s: %w", what, node, err)
}

// FreeMember returns a member with free ports on this machine.
func FreeMember(name string) (broker.Member, error) {
	addresses, err := chooseAddresses(0, 1)
	if err != nil {
		return broker.Member{}, err
	}
	return memberAt(name, addresses[0]), nil
}

// memberAt returns a member with a client address, and with its peer port peerOffset above that.
func memberAt(name string, client netip.AddrPort) broker.Member {
	peer := netip.AddrPortFrom(client.Addr(), client.Port()+peerOffset)
	return broker.Member{Node: name, Client: client.String(), Peer: peer.String()}
}
