package clustertest

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/wire"
)

// slowProgram counts restarts, and never gets to them.
type slowProgram struct{ restarts atomic.Int32 }

func (*slowProgram) Rehearse(context.Context, uint8) (string, error) { return "next", nil }
func (p *slowProgram) Restart()                                      { p.restarts.Add(1) }

// However many operators ask at once, one node restarts at a time.
func TestOneNodeRestartsAtATime(t *testing.T) { simulate(t, testOneNodeRestartsAtATime) }

func testOneNodeRestartsAtATime(t *testing.T) {
	var program slowProgram
	c := startCluster(t, 3, 1, func(o *broker.Options) { o.Program = &program })
	starts := map[*testConn][16]byte{}
	for _, name := range c.names {
		conn := c.dial(t, name, "operator/admin")
		eventually(t, "a full copy", func() bool {
			reply, whole := conn.call(&wire.NodeRestart{Step: wire.RestartNow}).(*wire.NodeRestartReply)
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
		conn.request(&wire.NodeRestart{Step: wire.RestartNow, Start: start})
	}
	for conn := range starts {
		conn.answer(conn.last)
	}
	eventually(t, "a restart", func() bool { // all may have given way
		for conn, start := range starts {
			conn.call(&wire.NodeRestart{Step: wire.RestartNow, Start: start})
		}
		return program.restarts.Load() > 0
	})
	if n := program.restarts.Load(); n != 1 {
		t.Errorf("%d restarts", n)
	}
}
