package clustertest

import (
	"testing"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
)

// The name n3 is used three times. Each former node is told of its removal, both before and after the present one has
// connected, and the present one keeps running.
func TestRemovedNodeIsToldAfterItsNameIsReused(t *testing.T) { Simulate(t, testRemovedNodeIsTold) }

func testRemovedNodeIsTold(t *testing.T) {
	f, ctx := newFleet(t, 3), t.Context()
	f.stopLoad()
	var former []broker.Options
	areTold := func() {
		t.Helper()
		for _, o := range former {
			o.Fatal = func(err error) { f.recordEnd("former", err) }
			f.Nodes["former"] = o
			f.launch("former")
			f.isTold("former")
			delete(f.Nodes, "former")
		}
	}
	for range 2 {
		f.down("n3")
		former = append(former, f.Nodes["n3"])
		Eventually(t, "n3 to count as dead", func() bool { return f.ops.ForceOutNode(ctx, "n3") == nil })
		f.reaches("n1 n2")
		Check(t, f.ops.NodeDestroyed(ctx, "n3"))
		f.announce("n3")
		areTold()
		f.launch("n3")
		f.reaches("n1 n2 n3")
		areTold()
	}
	f.finish()
}
