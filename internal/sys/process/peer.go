package process

import "net"

// FindPeer returns the ID of the process that has opened a connection, or 0 if the system does not tell.
func FindPeer(conn *net.UnixConn) (pid int) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { pid, _ = readPeerID(int(fd)) })
	}
	return pid
}
