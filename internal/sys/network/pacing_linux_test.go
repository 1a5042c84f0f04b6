package network

import (
	"context"
	"net"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// congestionOf returns the congestion control algorithm of a connection.
func congestionOf(t *testing.T, c net.Conn) string {
	t.Helper()
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var name string
	var failed error
	if err := raw.Control(func(fd uintptr) {
		name, failed = unix.GetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION)
	}); err != nil || failed != nil {
		t.Fatal(err, failed)
	}
	return strings.TrimRight(name, "\x00")
}

// pair connects to a new listener. Each end has a Control function of its own.
func pair(t *testing.T, address string, listen net.ListenConfig, dial net.Dialer) (dialled, accepted net.Conn) {
	t.Helper()
	l, err := listen.Listen(context.Background(), "tcp", address)
	if err != nil {
		t.Skip(err) // the machine may have no IPv6
	}
	defer l.Close()
	if dialled, err = dial.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialled.Close() })
	if accepted, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return dialled, accepted
}

func TestUnpaced(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		t.Run(address, func(t *testing.T) {
			dialled, accepted := pair(t, address, net.ListenConfig{Control: unpaced}, net.Dialer{Control: unpaced})
			if got := congestionOf(t, dialled); got != congestion {
				t.Errorf("the end that dialled has %s, want %s", got, congestion)
			}
			if got := congestionOf(t, accepted); got != congestion {
				t.Errorf("the end that accepted has %s, want %s", got, congestion)
			}
		})
	}
}

// unpaced does not touch connections that may leave the machine.
func TestOtherAddressesAreLeftAlone(t *testing.T) {
	for _, address := range []string{"192.0.2.1:4222", "[2001:db8::1]:4222", "0.0.0.0:0", ":0", "[::]:0", "nothing"} {
		if err := unpaced("tcp", address, nil); err != nil { // with a nil connection, any call on it would panic
			t.Errorf("%s: %v", address, err)
		}
	}
}
