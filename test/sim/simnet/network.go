// Package simnet is a TCP network in memory, for tests in a bubble. It has hosts, latency, partitions, one-way loss,
// resets, crashes and power cuts. Its errors and timeouts are those of Linux.
//
// A network belongs to the bubble that created it. Package network sends every Listen and Dial of that bubble to it,
// whatever the address, so the code under test needs no option and parallel tests do not meet.
//
// One mutex protects a network with all its hosts, listeners and connections. No method blocks while it holds it.
package simnet

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Options configures a network. The zero value is a network without latency and with unbounded buffers.
type Options struct {
	// Seed determines the latencies.
	Seed uint64
	// MinLatency and MaxLatency bound the one-way delay, which is drawn for each write. A connection keeps its order.
	MinLatency, MaxLatency time.Duration
	// Buffer is how many bytes may be in flight or unread in one direction of a connection before Write blocks. If it
	// is 0, Write never blocks. TLS writes under a mutex, so a blocked Write can stop the clock of the bubble.
	Buffer int
	// OneHost makes package local put its nodes on the default host, instead of giving each node a host of its own.
	OneHost bool
	// OnWrite sees all written data, in order. It must not block, keep data or call the network.
	OnWrite func(from, to netip.AddrPort, data []byte)
}

// Network is a simulated network.
type Network struct {
	subnet int // distinguishes the addresses of this network from those of the others in the process

	mu        sync.Mutex
	o         Options
	random    *rand.Rand
	hosts     []*Host
	listeners []*listener
	conns     []*conn // the ends that can still send or receive, oldest first
	held      map[path]bool
	nodes     int // calls of NodeAddress
	closed    bool
}

// path is one direction between two hosts.
type path struct{ from, to *Host }

// New creates the network of the caller's bubble. When the test ends, it closes all listeners and connections.
func New(t testing.TB, o Options) *Network {
	t.Helper()
	n := &Network{o: o, random: rand.New(rand.NewPCG(o.Seed, 0)), held: map[path]bool{}}
	if err := register(n); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		n.close()
		unregister(n)
	})
	return n
}

func (n *Network) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
	for _, l := range slices.Clone(n.listeners) {
		l.close()
	}
	for _, c := range slices.Clone(n.conns) {
		c.fail(syscall.ECONNABORTED)
	}
}

// SetLatency changes the bounds of the one-way delay for later writes.
func (n *Network) SetLatency(least, most time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.o.MinLatency, n.o.MaxLatency = least, most
}

func (n *Network) latency() time.Duration {
	if n.o.MaxLatency <= n.o.MinLatency {
		return n.o.MinLatency
	}
	return n.o.MinLatency + time.Duration(n.random.Int64N(int64(n.o.MaxLatency-n.o.MinLatency)+1))
}

// Hold stops all packets from one host to another. Data in the other direction still arrives, but neither host can
// open a connection to the other.
func (n *Network) Hold(from, to *Host) { n.change(func() { n.held[path{from, to}] = true }) }

// Release reverses [Network.Hold]. The data that was held arrives late, unless its connection has ended.
func (n *Network) Release(from, to *Host) { n.change(func() { delete(n.held, path{from, to}) }) }

// Isolate holds both directions between a host and every other host that exists, including the default host.
func (n *Network) Isolate(h *Host) {
	n.change(func() {
		n.host(defaultIP)
		for _, other := range n.hosts {
			if other != h {
				n.held[path{h, other}], n.held[path{other, h}] = true, true
			}
		}
	})
}

// Heal releases all directions between all hosts.
func (n *Network) Heal() { n.change(func() { clear(n.held) }) }

// Reset resets both ends of all connections between two hosts, as a firewall might. Data in flight is lost. Reset
// returns the number of connections.
func (n *Network) Reset(a, b *Host) (count int) {
	n.change(func() {
		for _, c := range slices.Clone(n.conns) {
			if !c.gone && (c.path() == path{a, b} || c.path() == path{b, a}) {
				c.fail(syscall.ECONNRESET)
				c.peer.fail(syscall.ECONNRESET)
				c.flight, c.peer.flight = nil, nil
				count++
			}
		}
	})
	return count
}

// change calls f, which changes what can reach what, and lets the connections react.
func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	for _, c := range slices.Clone(n.conns) {
		c.pathChanged()
	}
}

// open reports whether a packet that is sent on a path arrives.
func (n *Network) open(p path) bool { return !n.held[p] && p.to.state != off }

// answers reports whether a packet that is sent on a path gets a response.
func (n *Network) answers(p path) bool { return n.open(p) && n.open(path{p.to, p.from}) }
