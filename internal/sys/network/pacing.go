package network

import (
	"net/netip"
	"syscall"
)

// unpaced is a Control function for a [net.Dialer] or a [net.ListenConfig]. It turns off TCP pacing for connections to
// a loopback address and for connections that a loopback listener accepts. With pacing, as on Linux with BBR, a timer
// decides when each connection may send. The loopback interface needs no such protection, and the timers cost a cluster
// on one machine a tenth of its throughput. Other connections keep the system's setting.
func unpaced(_, address string, c syscall.RawConn) error {
	if at, err := netip.ParseAddrPort(address); err == nil && at.Addr().Unmap().IsLoopback() {
		return c.Control(dontPace)
	}
	return nil
}
