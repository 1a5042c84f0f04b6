package simnet

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

// listener is a listening socket. If its IP address is unspecified, it accepts connections to its port on all hosts.
type listener struct {
	host    *Host
	at      netip.AddrPort
	backlog []*conn
	closed  bool
	changed waiter
}

func (n *Network) listen(address string) (net.Listener, error) {
	at, err := resolve(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.lookUp(at.Addr())
	switch {
	case h == nil:
		err = syscall.EADDRNOTAVAIL
	case n.closed || h.state != running:
		err = syscall.ENETDOWN
	case at.Port() == 0:
		at = netip.AddrPortFrom(at.Addr(), h.ephemeral().Port())
	case n.listenerAt(at) != nil:
		err = syscall.EADDRINUSE
	}
	if err != nil {
		return nil, opError("listen", "bind", nil, net.TCPAddrFromAddrPort(at), err)
	}
	l := &listener{host: h, at: at}
	l.changed.L = &n.mu
	n.listeners = append(n.listeners, l)
	return l, nil
}

// listenerAt returns a listener whose address overlaps with at, or nil.
func (n *Network) listenerAt(at netip.AddrPort) *listener {
	for _, l := range n.listeners {
		if l.at == at || l.at.Port() == at.Port() && (l.at.Addr().IsUnspecified() || at.Addr().IsUnspecified()) {
			return l
		}
	}
	return nil
}

func (l *listener) Accept() (net.Conn, error) {
	l.host.n.mu.Lock()
	defer l.host.n.mu.Unlock()
	for {
		switch {
		case l.closed:
			return nil, opError("accept", "", nil, l.Addr(), net.ErrClosed)
		case l.changed.expired():
			return nil, opError("accept", "", nil, l.Addr(), os.ErrDeadlineExceeded)
		case len(l.backlog) > 0:
			c := l.backlog[0]
			l.backlog = l.backlog[1:]
			return c, nil
		}
		l.changed.wait()
	}
}

func (l *listener) Close() error {
	l.host.n.mu.Lock()
	defer l.host.n.mu.Unlock()
	if l.closed {
		return opError("close", "", nil, l.Addr(), net.ErrClosed)
	}
	l.close()
	return nil
}

func (l *listener) close() {
	l.closed = true
	l.unbind()
	l.changed.Broadcast()
}

// unbind frees the address, and resets the connections that have not been accepted.
func (l *listener) unbind() {
	n := l.host.n
	n.listeners = slices.DeleteFunc(n.listeners, func(other *listener) bool { return other == l })
	for _, c := range l.backlog {
		c.abort()
	}
	l.backlog = nil
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

// SetDeadline sets the deadline of Accept.
func (l *listener) SetDeadline(t time.Time) error {
	l.host.n.mu.Lock()
	defer l.host.n.mu.Unlock()
	l.changed.setDeadline(t)
	return nil
}
