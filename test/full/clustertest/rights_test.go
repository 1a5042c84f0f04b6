package clustertest

import (
	"slices"
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// TestRevocationHoldsEverywhere checks that every node honours a grant once it was answered, unless the answer names
// the node as late, and that no node does once its removal was answered.
func TestRevocationHoldsEverywhere(t *testing.T) { Simulate(t, testRevocationHoldsEverywhere) }

func testRevocationHoldsEverywhere(t *testing.T) {
	c := StartCommon(t)
	control := c.Leader(t, "operator/admin", 0)
	conns := map[string]*Conn{}
	for name := range c.Nodes {
		conns[name] = c.Dial(t, name, "onlooker")
	}
	for i := range 50 {
		added := Retry[*wire.GrantAddReply](t, control,
			&wire.GrantAdd{Subject: "onlooker", Actions: wire.ActionStat, Resource: ">"})
		for name, conn := range conns {
			serves := func() bool {
				_, ok := conn.Call(&wire.ClusterStatus{}).(*wire.ClusterStatusReply)
				return ok
			}
			if slices.Contains(added.Late, name) {
				Eventually(t, "the grant on "+name, serves)
			} else if !serves() {
				t.Fatalf("round %d: %s does not serve a grant that is there", i, name)
			}
		}
		removed := &wire.GrantRemoveReply{}
		if reply := control.Call(&wire.GrantRemove{ID: added.ID}); reply.Type() == removed.Type() {
			removed = reply.(*wire.GrantRemoveReply)
		} else {
			Refused(t, reply, wire.CodeNotFound) // an answer was lost, and the request repeated
		}
		for name, conn := range conns {
			f, ok := conn.Call(&wire.ClusterStatus{}).(*wire.Failure)
			if !ok || f.Code != wire.CodePermissionDenied && !slices.Contains(removed.Late, name) {
				t.Fatalf("round %d: %s serves a grant that is gone, or says %+v", i, name, f)
			}
		}
	}
}
