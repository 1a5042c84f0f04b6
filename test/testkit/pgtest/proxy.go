package pgtest

import (
	"net"
	"net/url"
	"sync"
	"testing"
)

// A Proxy stands for the network between a client's machine and a server or pooler. When it goes silent, it passes
// neither data nor the end of a connection, so the server keeps the client's transactions and locks.
type Proxy struct {
	// URL leads through the proxy to the same database, as the same user.
	URL string

	target string
	mu     sync.Mutex
	cut    func(sent []byte) int
	silent bool
	closed bool
	links  []*link
}

// A link is a client's connection with its counterpart to the server. The proxy's lock guards silent.
type link struct {
	client, server net.Conn
	silent         bool
}

// StartProxy starts a proxy on loopback. It closes all its connections when the test ends.
func StartProxy(tb testing.TB, databaseURL string) *Proxy {
	tb.Helper()
	address, err := url.Parse(databaseURL)
	if err != nil {
		tb.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	p := &Proxy{target: address.Host}
	address.Host = listener.Addr().String()
	p.URL = address.String()
	go p.acceptClients(listener)
	tb.Cleanup(func() {
		listener.Close()
		p.Close()
	})
	return p
}

// Silence makes all present connections silent for good, and new ones too until [Proxy.Resume].
func (p *Proxy) Silence() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.silenceLocked()
}

func (p *Proxy) silenceLocked() {
	p.silent, p.cut = true, nil
	for _, l := range p.links {
		l.silent = true
	}
}

// SilenceAt shows cut each piece that a client sends. If cut returns a negative number, the piece passes. Otherwise
// that many of its bytes are the last to reach the server, and the proxy goes silent. cut must not call the proxy.
func (p *Proxy) SilenceAt(cut func(sent []byte) int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cut = cut
}

// IsSilent reports whether new connections are silent.
func (p *Proxy) IsSilent() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.silent
}

// Resume lets new connections work again. Those that are silent stay so.
func (p *Proxy) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.silent = false
}

// Close ends all connections and refuses new ones, so that a client need not wait for its timeouts when it stops.
func (p *Proxy) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, l := range p.links {
		l.close()
	}
}

func (l *link) close() {
	l.client.Close()
	if l.server != nil {
		l.server.Close()
	}
}

func (p *Proxy) acceptClients(listener net.Listener) {
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		p.linkClient(client)
	}
}

func (p *Proxy) linkClient(client net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := &link{client: client, silent: p.silent}
	p.links = append(p.links, l)
	if p.closed {
		l.close()
	}
	if p.closed || p.silent {
		return
	}
	server, err := net.Dial("tcp", p.target)
	if err != nil {
		l.close()
		return
	}
	l.server = server
	go p.copyBytes(l, client, server)
	go p.copyBytes(l, server, client)
}

// copyBytes serves one direction of a link. It stops reading when the link is silent, so the sender's buffers fill.
func (p *Proxy) copyBytes(l *link, from, to net.Conn) {
	buffer := make([]byte, 64<<10)
	for {
		n, readErr := from.Read(buffer)
		passing, isSilent := p.filterPiece(l, from, buffer[:n])
		_, writeErr := to.Write(passing)
		if isSilent {
			return
		}
		if readErr != nil || writeErr != nil {
			l.close()
			return
		}
	}
}

// filterPiece returns the part of a piece that passes, and whether the link is silent after it.
func (p *Proxy) filterPiece(l *link, from net.Conn, piece []byte) (passing []byte, isSilent bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.silent {
		return nil, true
	}
	if p.cut == nil || from != l.client || len(piece) == 0 {
		return piece, false
	}
	n := p.cut(piece)
	if n < 0 {
		return piece, false
	}
	p.silenceLocked()
	return piece[:n], true
}
