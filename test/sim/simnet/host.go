package simnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// defaultIP is the host of all code that is not a node and does not use [Host.Dial].
var defaultIP = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// Host is a machine with one IP address that runs one process.
type Host struct {
	n     *Network
	ip    netip.Addr
	state state
	ports int // ephemeral ports taken so far
}

type state int

const (
	running state = iota
	crashed       // the operating system runs, but the process does not
	off
)

// NewHost adds a host with an unused address.
func (n *Network) NewHost() *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range byte(254) {
		if ip := n.ip(i + 1); n.existing(ip) == nil {
			return n.host(ip)
		}
	}
	panic("simnet: the subnet has no unused address")
}

// Host returns the host of an IP address, which may have a port. It adds the host if the network does not have it.
func (n *Network) Host(address string) *Host {
	ip, err := netip.ParseAddr(address)
	if err != nil {
		at, err := resolve(address)
		if err != nil {
			panic("simnet: " + err.Error())
		}
		ip = at.Addr()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.host(ip)
}

func (n *Network) existing(ip netip.Addr) *Host {
	if i := slices.IndexFunc(n.hosts, func(h *Host) bool { return h.ip == ip }); i >= 0 {
		return n.hosts[i]
	}
	return nil
}

// host returns the host of an address, and adds it if necessary. The unspecified address means the default host.
func (n *Network) host(ip netip.Addr) *Host {
	if ip.IsUnspecified() {
		ip = defaultIP
	}
	h := n.existing(ip)
	if h == nil {
		h = &Host{n: n, ip: ip}
		n.hosts = append(n.hosts, h)
	}
	return h
}

// lookUp returns the host of an address, or nil. As on Linux, every loopback address exists.
func (n *Network) lookUp(ip netip.Addr) *Host {
	if ip.IsLoopback() || ip.IsUnspecified() {
		return n.host(ip)
	}
	return n.existing(ip)
}

// resolve parses an address. The only host name that resolves is localhost.
func resolve(address string) (netip.AddrPort, error) {
	name, service, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return netip.AddrPort{}, &net.AddrError{Err: "invalid port", Addr: service}
	}
	ip, err := netip.ParseAddr(name)
	switch {
	case name == "":
		ip = netip.IPv4Unspecified()
	case name == "localhost":
		ip = defaultIP
	case err != nil:
		return netip.AddrPort{}, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
	}
	return netip.AddrPortFrom(ip.Unmap(), uint16(port)), nil
}

// IP returns the IP address of the host.
func (h *Host) IP() string { return h.ip.String() }

// Address returns the address of a port of the host.
func (h *Host) Address(port int) string { return netip.AddrPortFrom(h.ip, uint16(port)).String() }

// The range of ephemeral ports on Linux.
const firstEphemeral, ephemeralPorts = 32768, 28232

// ephemeral returns an address of the host on which nothing listens.
func (h *Host) ephemeral() netip.AddrPort {
	for {
		h.ports++
		if at := netip.AddrPortFrom(h.ip, uint16(firstEphemeral+h.ports%ephemeralPorts)); h.n.listenerAt(at) == nil {
			return at
		}
	}
}

// Crash ends the process of the host. Its peers read EOF or get a reset, and new connections are refused.
//
// The goroutines of the process keep running until the test stops them, but they cannot use the network: connections,
// Dial and Listen fail, and Accept blocks until the listener is closed.
func (h *Host) Crash() {
	h.n.change(func() {
		if h.state != running {
			return
		}
		h.state = crashed
		h.unbind()
		for _, c := range h.conns() {
			c.hangUp()
			c.disown()
		}
	})
}

// PowerOff stops the host without a word to its peers. Packets that are on the wire still arrive, but data that the
// host would have to send again is lost. The goroutines of its process are cut off as by [Host.Crash].
func (h *Host) PowerOff() {
	h.n.change(func() {
		h.state = off
		for _, c := range h.conns() {
			if !h.n.open(c.path()) {
				c.flight = nil
			}
			c.fail(syscall.ECONNABORTED)
			c.disown()
		}
		h.unbind()
	})
}

// Boot lets a new process use the network after [Host.Crash] or [Host.PowerOff]. Stop the old process first. The host
// responds with a reset to packets of connections from before a power cut.
func (h *Host) Boot() { h.n.change(func() { h.state = running }) }

func (h *Host) conns() []*conn {
	return slices.DeleteFunc(slices.Clone(h.n.conns), func(c *conn) bool { return c.host != h })
}

func (h *Host) unbind() {
	for _, l := range slices.Clone(h.n.listeners) {
		if l.host == h {
			l.unbind()
		}
	}
}

// synAttempts is how often Linux sends a SYN. It waits a second for the first response, and twice as long each time.
const synAttempts = 7

// Dial opens a connection from the host. It fits the Dial option of package client.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := resolve(address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	c, err := h.dial(ctx, to)
	if err != nil {
		return nil, opError("dial", "connect", nil, net.TCPAddrFromAddrPort(to), err)
	}
	return c, nil
}

func (h *Host) dial(ctx context.Context, to netip.AddrPort) (*conn, error) {
	for attempt := range synAttempts {
		h.n.mu.Lock()
		roundTrip := h.n.latency() + h.n.latency()
		h.n.mu.Unlock()
		if err := sleep(ctx, roundTrip); err != nil {
			return nil, err
		}
		if c, err := h.connect(to); c != nil || err != nil {
			return c, err
		}
		if err := sleep(ctx, time.Second<<attempt); err != nil {
			return nil, err
		}
	}
	return nil, syscall.ETIMEDOUT
}

// connect returns neither a connection nor an error if the other host does not respond.
func (h *Host) connect(to netip.AddrPort) (*conn, error) {
	n := h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed || h.state != running {
		return nil, syscall.ENETDOWN
	}
	other := n.lookUp(to.Addr())
	if other == nil {
		return nil, syscall.EHOSTUNREACH
	}
	if !n.answers(path{h, other}) {
		return nil, nil
	}
	to = netip.AddrPortFrom(other.ip, to.Port())
	l := n.listenerAt(to)
	if l == nil || other.state != running {
		return nil, syscall.ECONNREFUSED
	}
	dialled, accepted := newConn(h, h.ephemeral()), newConn(other, to)
	dialled.peer, accepted.peer = accepted, dialled
	l.backlog = append(l.backlog, accepted)
	l.changed.Broadcast()
	return dialled, nil
}

func sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-ctx.Done():
		case <-timer.C:
		}
	}
	return ctx.Err()
}

// opError wraps an error as package net does.
func opError(op, call string, source, address net.Addr, err error) error {
	if errno, ok := err.(syscall.Errno); ok {
		err = os.NewSyscallError(call, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: source, Addr: address, Err: err}
}
