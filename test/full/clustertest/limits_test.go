package clustertest

import (
	"fmt"
	"testing"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// The subscriptions of one client are bounded for all of its connections together.
func TestSubscriptionsOfOneClientAreBounded(t *testing.T) {
	Simulate(t, testSubscriptionsOfOneClientAreBounded)
}

func testSubscriptionsOfOneClientAreBounded(t *testing.T) {
	const most = 16 << 10 // allowed for one connection
	c := StartCluster(t, 1, 1, func(o *broker.Options) { o.MemoryBytes, o.SharePercent = 128<<20, 25 })
	c.Grant(t, "waiter", wire.ActionManage, "waiter.*")
	var boxes []wire.MailboxRef // Ending the subscriptions of one mailbox takes quadratic time.
	for i := range 16 {
		boxes = append(boxes, c.Mailbox(t, "waiter", fmt.Sprint("waiter.", i)))
	}
	m := Subscribe(boxes[0])
	m.CreditMessages, m.CreditBytes = 0, 0
	refusals := 0
	var conn *Conn
	for _, n := range []int{most - 100, 1000} {
		conn = c.Dial(t, "n1", "waiter")
		var frames []byte
		for i := range n {
			conn.Last++
			m.Mailbox = boxes[i%len(boxes)]
			frames = wire.AppendFrame(frames, conn.Last, m)
		}
		conn.Write(frames)
		Expect[*wire.Pong](t, conn.Call(&wire.Ping{}))
		for _, f := range conn.Early {
			if f, failed := f.Message.(*wire.Failure); failed && f.Code == wire.CodeOverloaded {
				refusals++
			}
		}
	}
	if refusals != 900 {
		t.Errorf("%d subscriptions are refused, want 900", refusals)
	}
	other := Pull(c.Owned(t, "other", "other.box"))
	other.WaitMillis = 0
	Expect[*wire.Deliver](t, c.Dial(t, "n1", "other").Call(other))
	conn.Close()
	conn, other.Mailbox = c.Dial(t, "n1", "waiter"), m.Mailbox
	Eventually(t, "room after a connection has ended", func() bool {
		return conn.Call(other).Type() == wire.TypeDeliver
	})
}
