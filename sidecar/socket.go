package sidecar

import (
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/sys/process"
)

const (
	// maxSocketPath is the limit of macOS. That of Linux is 107 bytes.
	maxSocketPath = 103
	// checkPeersEvery is how often a socket checks whether the processes of its connections still run.
	checkPeersEvery = 200 * time.Millisecond
)

// A socketListener accepts connections on a Unix socket, and closes each when the process that has opened it exits. A
// fork of that process may still hold the connection, and would keep the leases of a dead worker alive.
type socketListener struct {
	*net.UnixListener

	mu     sync.Mutex
	byPeer map[int]map[*socketConn]bool // a goroutine watches each process ID in this map
}

// listenOnSocket opens a Unix socket. Its directory must keep other users out.
func listenOnSocket(path string) (net.Listener, error) {
	if len(path) > maxSocketPath {
		return nil, fmt.Errorf("the path of the socket has %d bytes, but may have only %d: choose a shorter directory",
			len(path), maxSocketPath)
	}
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	return &socketListener{UnixListener: listener, byPeer: map[int]map[*socketConn]bool{}}, nil
}

func (l *socketListener) Accept() (net.Conn, error) {
	accepted, err := l.AcceptUnix()
	if err != nil {
		return nil, err
	}
	conn := &socketConn{UnixConn: accepted, listener: l, peer: process.FindPeer(accepted)}
	if conn.peer == 0 {
		return accepted, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byPeer[conn.peer] == nil {
		l.byPeer[conn.peer] = map[*socketConn]bool{}
		go l.watchPeer(conn.peer)
	}
	l.byPeer[conn.peer][conn] = true
	return conn, nil
}

// watchPeer closes the connections of a process when it exits. It returns when the process has none.
func (l *socketListener) watchPeer(pid int) {
	for done := false; !done; {
		time.Sleep(checkPeersEvery)
		exited := process.HasExited(pid)
		l.mu.Lock()
		done = exited || len(l.byPeer[pid]) == 0
		if done {
			for conn := range l.byPeer[pid] {
				conn.UnixConn.Close()
			}
			delete(l.byPeer, pid)
		}
		l.mu.Unlock()
	}
}

type socketConn struct {
	*net.UnixConn
	listener *socketListener
	peer     int
}

func (c *socketConn) Close() error {
	c.listener.mu.Lock()
	delete(c.listener.byPeer[c.peer], c)
	c.listener.mu.Unlock()
	return c.UnixConn.Close()
}
