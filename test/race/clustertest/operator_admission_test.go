package clustertest

import (
	"net"
	"sync/atomic"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/network"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// farListener makes its connections look as if they came from another host, while far is set.
type farListener struct {
	net.Listener
	far atomic.Bool
}

func (l *farListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil && l.far.Load() {
		c = farConn{c}
	}
	return c, err
}

type farConn struct{ net.Conn }

func (farConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

func TestMonitorsOnlyReadMetrics(t *testing.T) { Simulate(t, testMonitorsOnlyReadMetrics) }

func testMonitorsOnlyReadMetrics(t *testing.T) {
	var l farListener
	c := StartCluster(t, 1, 1, func(o *broker.Options) {
		var err error
		if l.Listener, err = network.Listen(HostOf(*o) + ":0"); err != nil {
			t.Fatal(err)
		}
		o.OperatorListener = &l
	})
	check := func(who string, want [4]int) {
		t.Helper()
		config := c.TLSConfig()
		if who != "" {
			config = c.TLSConfig(c.Certificate(t, who))
		}
		client := WebClient(config)
		defer client.CloseIdleConnections()
		var got [4]int
		for i, path := range []string{"/livez", "/readyz", "/metrics", "/bodies"} {
			if response, err := client.Get("https://" + l.Addr().String() + path); err == nil {
				got[i] = response.StatusCode
				response.Body.Close()
			}
		}
		if got != want {
			t.Errorf("%q gets %v, want %v", who, got, want)
		}
	}
	check("", [4]int{200, 200, 403, 403})
	l.far.Store(true)
	check("", [4]int{})
	check("service", [4]int{})
	check("monitor/m", [4]int{200, 200, 200, 403})
	check("operator/m", [4]int{200, 200, 200, 200})
	if c.TryDial("monitor/m", "n1") != nil {
		t.Error("a monitor gets into the client listener")
	}
	Retry[*wire.BlockAddReply](t, c.Leader(t, "operator/m", 0), &wire.BlockAdd{Subject: "monitor/m"})
	check("monitor/m", [4]int{403, 403, 403, 403})
}
