package clustertest

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// slowProgram counts restarts, and never gets to them.
type slowProgram struct{ restarts atomic.Int32 }

func (*slowProgram) Rehearse(context.Context, uint8) (string, error) { return "next", nil }
func (p *slowProgram) Restart()                                      { p.restarts.Add(1) }

// However many operators ask at once, one node restarts at a time.
func TestOneNodeRestartsAtATime(t *testing.T) { Simulate(t, testOneNodeRestartsAtATime) }

func testOneNodeRestartsAtATime(t *testing.T) {
	var program slowProgram
	c := StartCluster(t, 3, 1, func(o *broker.Options) { o.Program = &program })
	starts := map[*Conn][16]byte{}
	for _, name := range c.Names {
		conn := c.Dial(t, name, "operator/admin")
		Eventually(t, "a full copy", func() bool {
			reply, whole := conn.Call(&wire.NodeRestart{Step: wire.RestartNow}).(*wire.NodeRestartReply)
			if whole {
				starts[conn] = reply.Start
			}
			return whole
		})
	}
	if program.restarts.Load() > 0 {
		t.Fatal("a request about another start restarts a node")
	}
	for conn, start := range starts {
		conn.Request(&wire.NodeRestart{Step: wire.RestartNow, Start: start})
	}
	for conn := range starts {
		conn.Answer(conn.Last)
	}
	Eventually(t, "a restart", func() bool { // all may have given way
		for conn, start := range starts {
			conn.Call(&wire.NodeRestart{Step: wire.RestartNow, Start: start})
		}
		return program.restarts.Load() > 0
	})
	if n := program.restarts.Load(); n != 1 {
		t.Errorf("%d restarts", n)
	}
}
