package sidecar

import (
	"fmt"
	"net"
	"os"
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
	address *net.UnixAddr

	mu       sync.Mutex
	listener *net.UnixListener
	file     os.FileInfo // the listener's socket, whose path may since name another file
	isClosed bool
	byPeer   map[int]map[*socketConn]bool // a goroutine watches each process ID in this map
}

// listenOnSocket opens a Unix socket. Its directory must keep other users out.
func listenOnSocket(path string) (*socketListener, error) {
	if len(path) > maxSocketPath {
		return nil, fmt.Errorf("the path of the socket has %d bytes, but may have only %d: choose a shorter directory",
			len(path), maxSocketPath)
	}
	l := &socketListener{address: &net.UnixAddr{Name: path, Net: "unix"}, byPeer: map[int]map[*socketConn]bool{}}
	return l, l.repair()
}

// repair creates the socket, unless it is in place.
func (l *socketListener) repair() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isClosed || l.isInPlace() {
		return nil
	}
	listener, err := net.ListenUnix("unix", l.address)
	if err != nil {
		return err
	}
	listener.SetUnlinkOnClose(false)
	if l.listener != nil {
		l.listener.Close()
	}
	l.listener = listener
	l.file, err = os.Lstat(l.address.Name)
	return err
}

func (l *socketListener) isInPlace() bool {
	found, err := os.Lstat(l.address.Name)
	return err == nil && os.SameFile(found, l.file)
}

func (l *socketListener) Addr() net.Addr { return l.address }

// Close removes the socket, unless another sidecar has put its own there.
func (l *socketListener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isClosed && l.isInPlace() {
		_ = os.Remove(l.address.Name) // The next sidecar removes a socket that is left.
	}
	l.isClosed = true
	return l.listener.Close()
}

func (l *socketListener) currentListener() *net.UnixListener {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.listener
}

func (l *socketListener) Accept() (net.Conn, error) {
	listener := l.currentListener()
	accepted, err := listener.AcceptUnix()
	if err != nil && listener != l.currentListener() {
		return l.Accept()
	}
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
