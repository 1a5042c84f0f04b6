package ingress

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/pires/go-proxyproto"
)

// headerWithin is how long a load balancer may take to send the PROXY header.
const headerWithin = 5 * time.Second

// errHealthCheck means that a load balancer has only checked whether the port is open.
var errHealthCheck = errors.New("the connection has ended without any data")

// proxiedConn is a connection behind its PROXY header.
type proxiedConn struct {
	net.Conn
	client net.Addr
	unread []byte // what has arrived together with the header
}

// readHeader reads a PROXY header of version 1 or 2. If the header names no client, as in a health check, the load
// balancer is the client.
func readHeader(c net.Conn) (*proxiedConn, error) {
	if err := c.SetReadDeadline(time.Now().Add(headerWithin)); err != nil {
		return nil, err
	}
	in := bufio.NewReader(c)
	if _, err := in.Peek(1); errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return nil, errHealthCheck
	}
	header, err := proxyproto.Read(in)
	if err != nil {
		return nil, fmt.Errorf("the address is in proxies, but has sent no valid PROXY header: %w", err)
	}
	proxied := &proxiedConn{Conn: c, client: c.RemoteAddr(), unread: make([]byte, in.Buffered())}
	if _, err := io.ReadFull(in, proxied.unread); err != nil {
		return nil, err
	}
	if header.Command.IsProxy() {
		client, _, isTCP := header.TCPAddrs()
		if !isTCP {
			return nil, errors.New("the PROXY header names no TCP address")
		}
		proxied.client = client
	}
	return proxied, c.SetReadDeadline(time.Time{})
}

func (c *proxiedConn) RemoteAddr() net.Addr { return c.client }

func (c *proxiedConn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.unread)
	if c.unread = c.unread[n:]; len(c.unread) == 0 {
		c.unread = nil
	}
	return n, nil
}

// CloseWrite is like that of [net.TCPConn].
func (c *proxiedConn) CloseWrite() error {
	if tcp, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return tcp.CloseWrite()
	}
	return errors.ErrUnsupported
}
