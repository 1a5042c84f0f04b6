package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/wire"
)

const (
	// acceptPause is how long the listener waits after a failed accept before it tries again. Accepts fail when file
	// descriptors run out, for example, and then the existing connections need the processor more.
	acceptPause = 50 * time.Millisecond
	// Strangers is the maximum number of connections that have not authenticated yet.
	Strangers = 1024
)

// listener accepts clients, bounds how many there are, and gives each wire.PreAuthMillis to prove who it is. A
// client whose handshake the node has answered gets more time, because the node would otherwise do that work again.
type listener struct {
	server *Server
	inner  net.Listener
	config *tls.Config
	lobby  *share.Lobby // bounds the strangers

	mu        sync.Mutex
	strangers map[*conn]struct{} // not admitted yet, or refused
	conns     map[*conn]struct{}
	closed    bool
	done      sync.WaitGroup
}

func newListener(s *Server, inner net.Listener, config *tls.Config) *listener {
	return &listener{
		server: s, inner: inner, config: config, lobby: cmp.Or(s.o.Lobby, share.NewLobby(Strangers)),
		strangers: map[*conn]struct{}{}, conns: map[*conn]struct{}{},
	}
}

// serve accepts connections and serves each on its own goroutine, until the listener is closed.
func (l *listener) serve() {
	defer l.done.Done()
	for {
		raw, err := l.inner.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			l.server.repeated.Warn("cannot accept connections", "listener", "client", "err", err)
			time.Sleep(acceptPause)
			continue
		}
		c := newConn(l.server, raw, l.config)
		if err := l.addStranger(c); err != nil {
			l.server.metrics.refused.Inc()
			l.server.logRefusedConn(raw.RemoteAddr(), err)
			raw.Close()
			continue
		}
		go l.serveConn(c)
	}
}

var (
	errCrowded  = refusal(wire.CodeOverloaded, "too many connections are being established")
	errStopping = refusal(wire.CodeShuttingDown, "the node is stopping")
)

// addStranger registers a new connection that has not authenticated yet. To make room, the lobby may close another one.
func (l *listener) addStranger(c *conn) error {
	s := socketOf(c.tls)
	if !l.lobby.Enter(s.Conn) {
		return errCrowded
	}
	s.replying = func() {
		l.lobby.Begin(s.Conn)
		s.SetDeadline(time.Now().Add(share.BegunPatience))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return errStopping
	}
	l.strangers[c] = struct{}{}
	l.done.Add(1)
	return nil
}

// serveConn performs the TLS handshake, admits or refuses the client, and starts to serve its requests.
func (l *listener) serveConn(c *conn) {
	release := func() {}
	done := func() {
		release()
		l.remove(c)
		l.done.Done()
	}
	if err := c.handshake(); err != nil {
		answerHTTP(err)
		c.linger()
		c.closeNow()
		done()
		return
	}
	if c.tls.ConnectionState().NegotiatedProtocol == wire.RenewalALPN {
		c.serveRenewals()
		done()
		return
	}
	// A certificate that is blocked must not use up the share of the one that replaces it.
	if err := c.checkNotBlocked(); err != nil {
		c.run(err, done)
		return
	}
	l.server.names.Certificates.EnqueueIfNew(c.certificate)
	account, disconnect, err := l.server.shares.connect(c.principal)
	if err == nil {
		c.account, release = account, disconnect
		err = l.admit(c)
	}
	if err == nil {
		l.server.names.Certificates.KeepSignedName(c.ctx, c.certificate)
	}
	c.run(err, done)
}

// answerHTTP tells a browser, or another client that speaks plain HTTP, what this port is for. Anything else that is
// not TLS gets no answer.
func answerHTTP(err error) {
	var e tls.RecordHeaderError
	if !errors.As(err, &e) || e.Conn == nil {
		return
	}
	switch string(e.RecordHeader[:]) {
	case "GET /", "HEAD ", "POST ", "PUT /", "OPTIO", "DELET", "PATCH", "CONNE", "TRACE":
		e.Conn.SetWriteDeadline(time.Now().Add(share.Patience))
		io.WriteString(e.Conn, "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n"+
			"This port serves the SealMQ protocol over TLS 1.3, not HTTP.\n")
	}
}

// admit moves an authenticated connection from the strangers to the clients. A connection that is refused stays among
// the strangers until it ends.
func (l *listener) admit(c *conn) error {
	l.lobby.Leave(socketOf(c.tls).Conn)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return errStopping
	}
	delete(l.strangers, c)
	l.conns[c] = struct{}{}
	return nil
}

// remove forgets a connection that has ended.
func (l *listener) remove(c *conn) {
	l.lobby.Leave(socketOf(c.tls).Conn)
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.strangers, c)
	delete(l.conns, c)
}

// logRefusedConn logs that a connection was refused.
func (s *Server) logRefusedConn(remote net.Addr, reason error) {
	s.repeated.Info("connection refused", "remote", remote, "reason", pki.Nameless(reason.Error()))
}

// count returns the number of admitted connections.
func (l *listener) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.conns)
}

// listConns returns the connections of clients, and those of strangers.
func (l *listener) listConns() (clients, others []*conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.conns {
		clients = append(clients, c)
	}
	for c := range l.strangers {
		others = append(others, c)
	}
	return clients, others
}

// trim closes client connections until no more than most remain, and returns how many it closed. It closes those of
// operators last.
func (l *listener) trim(most int) (closed int) {
	if l.count() <= most {
		return 0
	}
	clients, _ := l.listConns()
	var services, operators []*conn
	for _, c := range clients {
		select {
		case <-c.ctx.Done(): // its socket is closed already
		default:
			if isOperator(c.principal) {
				operators = append(operators, c)
			} else {
				services = append(services, c)
			}
		}
	}
	open := append(operators, services...)
	for _, c := range open[min(most, len(open)):] {
		c.closeNow()
		closed++
	}
	return closed
}

// stop makes the listener accept no more connections.
func (l *listener) stop() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.inner.Close()
}

// drain asks every client to leave, and waits until all have left. If ctx ends before that, it calls late and then cuts
// off the clients that are left.
func (l *listener) drain(ctx context.Context, late func()) {
	l.stop()
	grace := time.Duration(0)
	if deadline, ok := ctx.Deadline(); ok {
		grace = time.Until(deadline)
	}
	clients, others := l.listConns()
	for _, c := range clients {
		c.goAway(wire.CodeShuttingDown, grace)
	}
	for _, c := range others {
		c.closeNow()
	}
	gone := make(chan struct{})
	go func() {
		l.done.Wait()
		close(gone)
	}()
	select {
	case <-gone:
	case <-ctx.Done():
		late()
		clients, others = l.listConns()
		for _, c := range append(clients, others...) {
			c.closeNow()
		}
		<-gone
	}
}

// disconnectExpired ends the connections of clients whose certificates have expired since the handshake.
func (l *listener) disconnectExpired(now time.Time) {
	clients, _ := l.listConns()
	for _, c := range clients {
		if now.After(c.expires) {
			c.goAway(wire.CodeUnauthenticated, 0)
		}
	}
}

// disconnectBlocked ends the connections of clients that are blocked, or are outside their address ranges.
func (l *listener) disconnectBlocked() {
	clients, _ := l.listConns()
	for _, c := range clients {
		if isShutOut(l.server.control.Grants(), c.credential()) {
			c.dismiss(wire.CodeUnauthenticated)
		}
	}
}
