// Package ingress decides by IP address which connections a listener accepts. Behind a load balancer, it takes the
// client's address from the PROXY protocol.
package ingress

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/sys/share"
)

// Policy says from where a listener accepts connections. The zero value accepts all.
type Policy struct {
	// Allow has the addresses of the clients. If it is empty, every address is allowed.
	Allow Ranges
	// Proxies has the load balancers. Their connections must begin with a PROXY header, and Allow applies to the
	// address in it. Nobody else's header is read.
	Proxies Ranges
}

// Allows reports whether a client may connect from an address.
func (p Policy) Allows(client netip.Addr) bool { return len(p.Allow) == 0 || p.Allow.Contains(client) }

var errNotAllowed = errors.New("the address is not in the allow-list")

// Listen returns a listener that accepts only those connections of inner that the policy allows. Connections wait in
// lobby for their PROXY header. Listen calls refused, possibly concurrently, for each connection that it closes.
func (p Policy) Listen(inner net.Listener, lobby *share.Lobby, refused func(net.Addr, error)) net.Listener {
	if len(p.Allow) == 0 && len(p.Proxies) == 0 {
		return inner
	}
	l := &listener{
		Listener: inner, policy: p, lobby: lobby, refused: refused,
		ready: make(chan accepted), changed: make(chan struct{}),
	}
	l.open, l.stop = context.WithCancel(context.Background())
	l.running.Go(l.run)
	return l
}

// listener accepts in the background, so that a connection whose header is late holds up no other.
type listener struct {
	net.Listener
	policy  Policy
	lobby   *share.Lobby
	refused func(net.Addr, error)
	ready   chan accepted
	open    context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex
	deadline time.Time
	changed  chan struct{} // is closed and replaced when deadline changes
}

type accepted struct {
	conn net.Conn
	err  error
}

func (l *listener) run() {
	for l.open.Err() == nil {
		c, err := l.Listener.Accept()
		switch {
		case err != nil:
			l.offer(accepted{err: err})
		case !l.policy.Proxies.Contains(hostOf(c)):
			l.admit(c)
		case l.lobby.Enter(c):
			l.running.Go(func() { l.admitProxied(c) })
		default:
			l.refuse(c, errors.New("too many connections are waiting for their PROXY header"))
		}
	}
}

func (l *listener) admitProxied(c net.Conn) {
	defer l.lobby.Leave(c)
	keep := context.AfterFunc(l.open, func() { c.Close() })
	proxied, err := readHeader(c)
	switch closing := !keep(); {
	case closing, errors.Is(err, errHealthCheck):
		c.Close()
	case err != nil:
		l.refuse(c, err)
	default:
		l.admit(proxied)
	}
}

func (l *listener) admit(c net.Conn) {
	if !l.policy.Allows(hostOf(c)) {
		l.refuse(c, errNotAllowed)
	} else if !l.offer(accepted{conn: c}) {
		c.Close()
	}
}

func (l *listener) refuse(c net.Conn, why error) {
	l.refused(c.RemoteAddr(), why)
	c.Close()
}

// offer waits until Accept takes a, or the listener is closed.
func (l *listener) offer(a accepted) (taken bool) {
	select {
	case l.ready <- a:
		return true
	case <-l.open.Done():
		return false
	}
}

func (l *listener) Accept() (net.Conn, error) {
	for l.open.Err() == nil {
		l.mu.Lock()
		deadline, changed := l.deadline, l.changed
		l.mu.Unlock()
		var expired <-chan time.Time
		if !deadline.IsZero() {
			if time.Until(deadline) <= 0 {
				return nil, os.ErrDeadlineExceeded
			}
			expired = time.After(time.Until(deadline))
		}
		select {
		case a := <-l.ready:
			return a.conn, a.err
		case <-l.open.Done():
		case <-changed:
		case <-expired:
		}
	}
	return nil, net.ErrClosed
}

// SetDeadline is like that of [net.TCPListener].
func (l *listener) SetDeadline(t time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.changed)
	l.deadline, l.changed = t, make(chan struct{})
	return nil
}

// Close also closes the connections that Accept has not returned yet.
func (l *listener) Close() error {
	l.stop()
	err := l.Listener.Close()
	l.running.Wait()
	return err
}

// hostOf returns the IP address that a connection comes from. No range contains the result for another network.
func hostOf(c net.Conn) netip.Addr {
	remote, _ := c.RemoteAddr().(*net.TCPAddr)
	return remote.AddrPort().Addr()
}
