package clustertest

import (
	"net"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/internal/sys/network"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// valve holds up what the connections of a listener read, for as long as its barrier is closed.
type valve struct {
	net.Listener
	Barrier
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
	c.valve.Pass()
	return n, err
}

// The audit log begins while a follower gets no entries. Its grants are still fresh, so it takes requests, but it
// confirms none that the log lacks.
func TestNodeThatMissedTheStartOfTheAuditLog(t *testing.T) {
	Simulate(t, testNodeThatMissedTheStartOfTheAuditLog)
}

func testNodeThatMissedTheStartOfTheAuditLog(t *testing.T) {
	c := Try(Provision(TempDir(t), 3, 1, nil)).In(t)
	t.Cleanup(func() { c.Kill() })
	valves := map[string]*valve{}
	for name, o := range c.Nodes {
		valves[name] = &valve{Listener: Try(network.Listen(o.Peer.Address)).In(t)}
		o.PeerListener = valves[name]
		c.Nodes[name] = o
	}
	Check(t, c.Launch("n1", "n2")) // They wait a moment for n3, before they raise their groups.
	Eventually(t, "fresh grants", func() bool {
		return c.Node("n1").Control().Fresh() && c.Node("n2").Control().Fresh()
	})
	late := "n2"
	if c.Node("n1").Control().Leader() == late {
		late = "n1"
	}
	open := valves[late].Shut()
	defer open()
	Check(t, c.Launch("n3"))
	Eventually(t, "an audit log", func() bool { return c.Node("n3").Control().Level() >= release.FloorLevel })
	if !c.Node(late).Control().Fresh() || c.Node(late).Control().Level() >= release.FloorLevel {
		t.Fatalf("%s is not in the state that the test needs", late)
	}

	conn := c.Dial(t, late, "operator/admin")
	_, refused := conn.Call(&wire.KeyRotate{}).(*wire.Failure)
	if open(); refused {
		Retry[*wire.KeyStatusReply](t, conn, &wire.KeyRotate{})
	}
	log := Retry[*wire.AuditListReply](t, c.Leader(t, "operator/admin", 0), &wire.AuditList{Limit: 100})
	if !slices.ContainsFunc(log.Events, func(b []byte) bool {
		e := Try(audit.Parse(b)).In(t)
		return e.Kind == audit.KeyRotate && e.Subject == "node/"+late
	}) {
		t.Errorf("%s has rotated its keys, and the audit log does not say so", late)
	}
}
