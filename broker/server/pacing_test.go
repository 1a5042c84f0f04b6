package server

import (
	"runtime"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
)

// hookedClock is a mail group that only tells the time.
type hookedClock struct {
	Mail
	nowMillis func() int64
}

func (c hookedClock) NowMillis() int64 { return c.nowMillis() }

// After a slow commit, the timer that a lease asks for is due at once. If its wake finds no credit and the lease then
// marks the mailbox as drained, later credit starts no lease, and nothing else does.
func TestOverduePaceLeavesTheMailboxUndrained(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	g := &mailGroup{waits: newWaitList[*receiver](), deadlines: new(deadlines)}
	// The list is locked until the timer has fired, as it may be for other mailboxes. The timer then gets it first.
	g.Mail = hookedClock{nowMillis: func() int64 {
		g.waits.mu.Lock()
		return 100
	}}
	fired := make(chan struct{})
	g.waits.onWake = func([16]byte, uint64) {
		close(fired)
		g.waits.mu.Unlock()
	}
	r := &receiver{conn: &conn{out: new(outbox)}, group: g, busy: true}
	box := r.mailbox.ID
	g.waits.join(box, r)
	r.line = g.waits.beginLease(box)

	(*leaseDone)(r).Done(&machine.Outcome{Pace: machine.Pace{AtMillis: 10, Messages: 1, Exhausted: true}}, nil)
	<-fired
	for deadline := time.Now().Add(5 * time.Second); g.waits.isDrained(box); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the mailbox counts as drained, although the rate allows a message and no timer is left")
		}
	}
}
