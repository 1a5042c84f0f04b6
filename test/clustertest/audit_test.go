package clustertest

import (
	"net"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/wire"
)

// valve holds up what the connections of a listener read, for as long as its barrier is closed.
type valve struct {
	net.Listener
	barrier
}

func (v *valve) Accept() (net.Conn, error) {
	c, err := v.Listener.Accept()
	return valveConn{c, v}, err
}

type valveConn struct {
	net.Conn
	valve *valve
}

func (c valveConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.valve.pass()
	return n, err
}

// The audit log begins while a follower gets no entries. Its grants are still fresh, so it takes requests, but it
// confirms none that the log lacks.
func TestNodeThatMissedTheStartOfTheAuditLog(t *testing.T) {
	simulate(t, testNodeThatMissedTheStartOfTheAuditLog)
}

func testNodeThatMissedTheStartOfTheAuditLog(t *testing.T) {
	c := try(provision(tempDir(t), 3, 1, nil)).in(t)
	t.Cleanup(func() { c.kill() })
	valves := map[string]*valve{}
	for name, o := range c.nodes {
		valves[name] = &valve{Listener: try(network.Listen(o.Peer.Address)).in(t)}
		o.PeerListener = valves[name]
		c.nodes[name] = o
	}
	check(t, c.start("n1", "n2"))
	late := "n2"
	if c.leaderOf(t, 0) == late {
		late = "n1"
	}
	open := valves[late].close()
	defer open()
	check(t, c.start("n3"))
	eventually(t, "an audit log", func() bool { return c.node("n3").Control().Level() >= machine.LevelAudit })

	conn := c.dial(t, late, "operator/admin")
	_, refused := conn.call(&wire.KeyRotate{}).(*wire.Failure)
	if open(); refused {
		retry[*wire.KeyStatusReply](t, conn, &wire.KeyRotate{})
	}
	log := retry[*wire.AuditListReply](t, c.leader(t, "operator/admin", 0), &wire.AuditList{Limit: 100})
	if !slices.ContainsFunc(log.Events, func(b []byte) bool {
		e := try(audit.Parse(b)).in(t)
		return e.Kind == audit.KeyRotate && e.Subject == "node/"+late
	}) {
		t.Errorf("%s has rotated its keys, and the audit log does not say so", late)
	}
}
