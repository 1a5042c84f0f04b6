package simnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

// How long Linux keeps a connection whose peer does not respond, with the keep-alive settings of package net.
const (
	probeEvery        = 15 * time.Second
	keepAliveTimeout  = 10 * probeEvery
	retransmitTimeout = 924 * time.Second // applies instead while data is unacknowledged
)

// conn is one end of a connection.
type conn struct {
	host *Host
	at   netip.AddrPort
	peer *conn

	// The process sees these.
	in       bytes.Buffer // what the peer has written and this end has not read, including what is in flight
	arrived  int          // how much of in can be read
	eof      bool         // the peer's FIN has arrived
	shut     bool         // this end has sent its FIN
	closed   bool         // Close was called
	err      error        // why the connection failed
	readable waiter
	writable waiter
	writing  bool // a Write is in progress, and others wait for it

	// The operating system sees these.
	flight   []packet // sent by this end, oldest first
	stalled  bool     // flight is not empty, and the path is not open
	delivery *time.Timer
	silence  time.Time // since when the peer has not responded, or zero
	probe    *time.Timer
	gone     bool // the host has forgotten the connection, and responds to data with a reset
}

type packet struct {
	kind  packetKind
	bytes int
	due   time.Time
}

type packetKind int

const (
	data packetKind = iota
	fin
	reset
)

func newConn(h *Host, at netip.AddrPort) *conn {
	c := &conn{host: h, at: at}
	c.readable.L, c.writable.L = &h.n.mu, &h.n.mu
	h.n.conns = append(h.n.conns, c)
	return c
}

func (c *conn) Read(b []byte) (int, error) {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, c.opError("read", net.ErrClosed)
		case len(b) == 0:
			return 0, nil
		case c.readable.expired():
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		case c.arrived > 0:
			n, _ := c.in.Read(b[:min(len(b), c.arrived)])
			c.arrived -= n
			c.peer.writable.Broadcast()
			return n, nil
		case c.eof:
			return 0, io.EOF
		case c.err != nil:
			return 0, c.opError("read", c.err)
		}
		c.readable.wait()
	}
}

func (c *conn) Write(b []byte) (written int, err error) {
	n := c.host.n
	n.mu.Lock()
	defer n.mu.Unlock()
	for c.writing && c.writeError() == nil {
		c.writable.wait()
	}
	if err := c.writeError(); err != nil {
		return 0, err
	}
	c.writing = true
	for err == nil && written < len(b) {
		part := b[written:]
		if n.o.Buffer > 0 {
			part = part[:min(len(part), max(n.o.Buffer-c.peer.in.Len(), 0))]
		}
		if len(part) == 0 {
			c.writable.wait()
			err = c.writeError()
			continue
		}
		if n.o.OnWrite != nil {
			n.o.OnWrite(c.at, c.peer.at, part)
		}
		c.peer.in.Write(part)
		c.send(packet{kind: data, bytes: len(part)})
		written += len(part)
	}
	c.writing = false
	c.writable.Broadcast()
	return written, err
}

func (c *conn) writeError() error {
	switch {
	case c.closed:
		return c.opError("write", net.ErrClosed)
	case c.writable.expired():
		return c.opError("write", os.ErrDeadlineExceeded)
	case c.shut, c.eof && c.err == syscall.ECONNRESET:
		return c.opError("write", syscall.EPIPE)
	case c.err != nil:
		return c.opError("write", c.err)
	}
	return nil
}

// CloseWrite makes the peer read EOF. This end can still read.
func (c *conn) CloseWrite() error {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	if c.closed {
		return c.opError("close", net.ErrClosed)
	}
	c.shutDown()
	return nil
}

func (c *conn) Close() error {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	if c.closed {
		return c.opError("close", net.ErrClosed)
	}
	c.closed = true
	c.hangUp()
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.at) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.at) }

func (c *conn) SetDeadline(t time.Time) error      { return c.setDeadline(t, &c.readable, &c.writable) }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.setDeadline(t, &c.readable) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(t, &c.writable) }

func (c *conn) setDeadline(t time.Time, waiters ...*waiter) error {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	if c.closed {
		return c.opError("set", net.ErrClosed)
	}
	for _, w := range waiters {
		w.setDeadline(t)
	}
	return nil
}

func (c *conn) opError(op string, err error) error {
	return opError(op, op, c.LocalAddr(), c.RemoteAddr(), err)
}

func (c *conn) path() path { return path{c.host, c.peer.host} }

func (c *conn) shutDown() {
	if !c.shut && !c.gone {
		c.shut = true
		c.send(packet{kind: fin})
		c.writable.Broadcast()
	}
}

// hangUp ends the connection as closing a socket does: with a reset if data is unread, and with a FIN otherwise.
func (c *conn) hangUp() {
	if c.arrived > 0 {
		c.abort()
	}
	c.shutDown()
	c.fail(syscall.ECONNABORTED)
}

// abort ends the connection with a reset. Data that would have to be sent again is lost.
func (c *conn) abort() {
	if c.gone {
		return
	}
	if c.stalled {
		c.flight = nil
	}
	c.send(packet{kind: reset})
	c.fail(syscall.ECONNABORTED)
}

// fail makes the host forget the connection. The process can still read what has arrived, and then gets err.
func (c *conn) fail(err error) {
	if !c.gone {
		c.gone, c.err = true, err
		c.stopProbing()
		c.retire()
	}
	c.readable.Broadcast()
	c.writable.Broadcast()
}

// disown keeps a process that is dead from reading what has arrived.
func (c *conn) disown() { c.arrived, c.eof = 0, false }

// retire removes the connection from the network once neither end can do anything more.
func (c *conn) retire() {
	if c.gone && c.peer.gone {
		n := c.host.n
		n.conns = slices.DeleteFunc(n.conns, func(other *conn) bool { return other == c || other == c.peer })
	}
}

func (c *conn) send(p packet) {
	p.due = time.Now().Add(c.host.n.latency())
	if c.flight = append(c.flight, p); len(c.flight) == 1 {
		c.deliver()
	}
}

// deliver hands the packets that are due to the peer, and sets the timer for the next one.
func (c *conn) deliver() {
	for now := time.Now(); len(c.flight) > 0; {
		p := c.flight[0]
		if c.stalled = !c.host.n.open(c.path()); c.stalled {
			if c.host.state == off {
				c.flight = nil
			}
			return
		}
		if p.due.After(now) {
			c.after(&c.delivery, p.due.Sub(now), (*conn).deliver)
			return
		}
		if len(c.flight) == 1 {
			c.flight = c.flight[:0] // The next packet reuses the memory.
		} else {
			c.flight = c.flight[1:]
		}
		c.peer.receive(p)
	}
}

func (c *conn) receive(p packet) {
	switch {
	case c.gone && p.kind == data && !c.peer.gone:
		c.send(packet{kind: reset})
	case c.gone:
	case p.kind == reset:
		c.flight = nil
		c.fail(syscall.ECONNRESET)
	default:
		c.arrived += p.bytes
		c.eof = p.kind == fin
		c.readable.Broadcast()
	}
}

// pathChanged resumes delivery, and starts or stops the timer that detects a dead peer.
func (c *conn) pathChanged() {
	n := c.host.n
	if c.stalled && n.open(c.path()) {
		c.stalled = false
		if len(c.flight) > 0 {
			c.flight[0].due = time.Now().Add(n.latency())
			c.deliver()
		}
	}
	switch {
	case c.gone:
	case !n.answers(c.path()):
		if c.silence.IsZero() {
			c.silence = time.Now()
			c.after(&c.probe, keepAliveTimeout, (*conn).keepAlive)
		}
	case c.peer.gone && !c.silence.IsZero():
		c.silence = time.Time{}
		c.after(&c.probe, probeEvery, (*conn).keepAlive)
	case !c.silence.IsZero():
		c.stopProbing()
	}
}

// keepAlive ends a connection whose peer has not responded for too long, or has forgotten the connection.
func (c *conn) keepAlive() {
	if c.gone {
		return
	}
	if c.silence.IsZero() {
		if c.peer.gone {
			c.receive(packet{kind: reset})
		}
		return
	}
	limit := keepAliveTimeout
	if len(c.flight) > 0 {
		limit = retransmitTimeout
	}
	if left := limit - time.Since(c.silence); left > 0 {
		c.after(&c.probe, left, (*conn).keepAlive)
		return
	}
	c.flight = nil
	c.fail(syscall.ETIMEDOUT)
}

func (c *conn) stopProbing() {
	c.silence = time.Time{}
	if c.probe != nil {
		c.probe.Stop()
	}
}

// after sets a timer of the connection, which calls f under the lock. A timer always has the same f.
func (c *conn) after(timer **time.Timer, d time.Duration, f func(*conn)) {
	if *timer != nil {
		(*timer).Reset(d)
		return
	}
	*timer = time.AfterFunc(d, func() {
		c.host.n.mu.Lock()
		defer c.host.n.mu.Unlock()
		f(c)
	})
}
