package sidecar

import (
	"net"
	"net/http"
	"sync"
	"time"
)

// evictIdleAfter is how long a connection must have been idle before it gives way to a new one. A request that crosses
// the closing has an unknown outcome, so the Python package stops using a connection well before that.
const evictIdleAfter = 5 * time.Second

// limitedListener serves a connection only while fewer than the maximum are open. The others wait, and idle connections
// make room for them.
type limitedListener struct {
	net.Listener
	places    chan struct{}
	unused    sync.Map // the connections that have not begun a request
	idleSince sync.Map // a time for each connection that is between two requests
	closed    chan struct{}
	closeOnce sync.Once
}

func (l *limitedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	for {
		if len(l.places) == cap(l.places) {
			l.evictIdlest()
		}
		select {
		case l.places <- struct{}{}:
			return conn, nil
		case <-time.After(evictIdleAfter / 20):
		case <-l.closed:
			conn.Close()
			return nil, net.ErrClosed
		}
	}
}

// evictIdlest closes the connection that has been idle for the longest time.
func (l *limitedListener) evictIdlest() {
	var idlest net.Conn
	oldest := time.Now().Add(-evictIdleAfter)
	for conn, since := range l.idleSince.Range {
		if since.(time.Time).Before(oldest) {
			idlest, oldest = conn.(net.Conn), since.(time.Time)
		}
	}
	if l.idleSince.CompareAndDelete(idlest, oldest) {
		go idlest.Close() // With TLS, that may wait for the client.
	}
}

func (l *limitedListener) changed(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		l.unused.Store(conn, nil)
	case http.StateIdle:
		l.idleSince.Store(conn, time.Now())
	case http.StateActive:
		l.unused.Delete(conn)
		l.idleSince.Delete(conn)
	case http.StateClosed, http.StateHijacked:
		l.unused.Delete(conn)
		l.idleSince.Delete(conn)
		<-l.places
	}
}

// closeUnused closes the connections that clients have opened in advance. Shutdown would wait for them.
func (l *limitedListener) closeUnused() {
	for conn := range l.unused.Range {
		conn.(net.Conn).Close()
	}
}

func (l *limitedListener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return l.Listener.Close()
}
