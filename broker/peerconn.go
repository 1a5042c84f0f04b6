package broker

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/wire"
)

// peerProtocol is the protocol that nodes name in their TLS handshake with each other. A client that reaches a peer
// listener fails that handshake, before any data of it is read.
const peerProtocol = "sealmq-peer/1"

// peerListener accepts connections that have not done their TLS handshake yet. They do it in PeerNode, when the log
// asks for the other node's name.
type peerListener struct {
	net.Listener
	own   *identity
	admit func(pki.Holder) error
}

// SetDeadline sets the deadline of Accept, which [node.Lend] needs.
func (l peerListener) SetDeadline(t time.Time) error {
	inner, ok := l.Listener.(interface{ SetDeadline(time.Time) error })
	if !ok {
		return fmt.Errorf("a listener of type %T does not support deadlines", l.Listener)
	}
	return inner.SetDeadline(t)
}

func (l peerListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	records := &recordConn{Conn: raw}
	c := new(acceptedPeer)
	config := l.own.ServerAnyDate(func(h pki.Holder) error {
		c.refusal = l.admit(h)
		if errors.Is(c.refusal, node.ErrOldKey) {
			return nil // a failed handshake could not tell a removed node why it is refused
		}
		return c.refusal
	}, peerProtocol)
	c.peerConn = peerConn{tls.Server(records, config), records}
	return c, nil
}

// acceptedPeer is a connection that another node has made.
type acceptedPeer struct {
	peerConn
	once    sync.Once
	node    string
	err     error
	refusal error // of the certificate
}

// PeerNode completes the handshake, within a deadline, and returns the node that the certificate names. If its
// key is a former one, PeerNode also returns [node.ErrOldKey].
func (c *acceptedPeer) PeerNode() (string, error) {
	c.once.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), wire.PreAuthMillis*time.Millisecond)
		defer cancel()
		c.err = c.handshake(ctx)
		if c.err != nil {
			return
		}
		var name pki.Name
		name, c.err = pki.PeerName(c.ConnectionState())
		c.node, c.err = name.ID, cmp.Or(c.err, c.refusal)
	})
	return c.node, c.err
}

// dialPeer connects to a node and checks that it reached that very node.
func (b *Broker) dialPeer(ctx context.Context, node, address string) (net.Conn, error) {
	raw, err := network.DialFrom(ctx, b.o.Peer.Address, address)
	if err != nil {
		return nil, err
	}
	records := &recordConn{Conn: raw}
	c := &peerConn{tls.Client(records, b.identities.peer.ClientAnyDate(b.admitPeer(node), peerProtocol)), records}
	ctx, cancel := context.WithTimeout(ctx, wire.PreAuthMillis*time.Millisecond)
	defer cancel()
	if err := c.handshake(ctx); err != nil {
		raw.Close()
		return nil, fmt.Errorf("TLS handshake with %s: %w", address, err)
	}
	return c, nil
}

// peerConn is a TLS connection between nodes that makes few system calls. TLS by itself makes one for every record of
// 16 KiB, in both directions, and an entry can be sixty times that size. Here one call of Write is one write to the
// network, and a read takes as much as has arrived, up to recordsBytes.
type peerConn struct {
	*tls.Conn
	records *recordConn
}

// handshake performs the TLS handshake, and turns buffering on if it succeeds.
func (c *peerConn) handshake(ctx context.Context) error {
	err := c.HandshakeContext(ctx)
	if err == nil {
		c.records.startBuffering()
	}
	return err
}

// Write may be called by one goroutine at a time.
func (c *peerConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if flushed := c.records.flush(); err == nil {
		err = flushed
	}
	return n, err
}

// Close closes the connection at once, without TLS's closing message. Frames carry their length, so the other end
// notices one that was cut short.
func (c *peerConn) Close() error { return c.records.Close() }

// recordsBytes is how much is read from the network at once, at most.
const recordsBytes = 128 << 10

// recordConn is the network connection below TLS. After startBuffering, it keeps what is written until flush. What TLS
// writes by itself, such as the answer to a key update, leaves with the next flush. Package client has a type like this
// of its own: it may not import anything of the server, and package wire knows no TLS.
type recordConn struct {
	net.Conn
	buffering atomic.Bool
	in        *bufio.Reader // set by startBuffering

	mu      sync.Mutex
	out     []byte
	written []byte // the buffer that out gets next; only flush uses it
}

// startBuffering makes the connection buffer what it reads and writes. Call it between two reads, and only when the
// other end has proved which node it is: nobody else may take that much memory.
func (c *recordConn) startBuffering() {
	c.in = bufio.NewReaderSize(c.Conn, recordsBytes)
	c.buffering.Store(true)
}

func (c *recordConn) Read(b []byte) (int, error) {
	if !c.buffering.Load() {
		return c.Conn.Read(b)
	}
	return c.in.Read(b)
}

func (c *recordConn) Write(b []byte) (int, error) {
	if !c.buffering.Load() {
		return c.Conn.Write(b)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out = append(c.out, b...)
	return len(b), nil
}

// flush sends everything that has been buffered in one write to the network.
func (c *recordConn) flush() error {
	c.mu.Lock()
	out := c.out
	c.out, c.written = c.written[:0], nil
	c.mu.Unlock()
	c.written = out
	if len(out) == 0 {
		return nil
	}
	_, err := c.Conn.Write(out)
	return err
}
