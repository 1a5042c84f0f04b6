package clustertest

import (
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// TestPullIsAnsweredByOneFrame checks that a pull gets one frame, and that messages that do not fit into it are left to
// other pulls.
func TestPullIsAnsweredByOneFrame(t *testing.T) { Simulate(t, testPullIsAnsweredByOneFrame) }

func testPullIsAnsweredByOneFrame(t *testing.T) {
	c := StartCommon(t)
	box := c.Owned(t, "frames", "frames.box")
	c.Grant(t, "frames2", wire.ActionSend, "frames.box")
	conn := c.Leading(t, "frames", "frames.box")
	for _, who := range []string{"frames", "frames2"} {
		sending := c.Leading(t, who, "frames.box")
		for range 50 {
			NewSender(box).Put(sending, 1)
		}
	}
	d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
	if len(d.Items) != 64 || len(d.Sessions) != 64 {
		t.Fatalf("the first pull brought %d messages of %d sessions", len(d.Items), len(d.Sessions))
	}
	rest := Pull(box)
	rest.WaitMillis = 20_000
	more := Expect[*wire.Deliver](t, conn.Call(rest))
	if len(more.Items) != 36 || more.Items[0].Seq != 65 || more.Items[0].Attempts != 1 {
		t.Errorf("the rest: %d messages from %d on, attempt %d", len(more.Items), more.Items[0].Seq,
			more.Items[0].Attempts)
	}
	if _, err := conn.Tls.Write(wire.AppendFrame(nil, 1000, &wire.Ping{})); err != nil {
		t.Fatal(err)
	}
	if _, ok := conn.Answer(1000).(*wire.Pong); !ok || len(conn.Early) != 0 {
		t.Errorf("a pull was answered more than once: %v", conn.Early)
	}
}
