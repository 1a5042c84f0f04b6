package clustertest

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/storage"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// held stops the next caller once it is armed, until goOn is closed.
type held struct {
	armed         atomic.Bool
	reached, goOn chan struct{}
}

func newHeld() *held { return &held{reached: make(chan struct{}), goOn: make(chan struct{})} }

// stop stops the first caller after held was armed.
func (h *held) stop() {
	if h.armed.CompareAndSwap(true, false) {
		h.reached <- struct{}{}
		<-h.goOn
	}
}

// inFrontOfHeaders makes h stop the server just before it reads session headers for a delivery. By then it has read the
// bodies.
func (h *held) inFrontOfHeaders(o *broker.Options) {
	o.Testing.WrapMail = func(g server.Mail) server.Mail { return &headersHeld{g, h} }
}

type headersHeld struct {
	server.Mail
	by *held
}

func (g *headersHeld) Headers(mb *storage.Mailbox, sessions [][16]byte) (map[[16]byte][]byte, error) {
	g.by.stop()
	return g.Mail.Headers(mb, sessions)
}

// awaitLeased waits until n messages of a mailbox are leased.
func awaitLeased(t testing.TB, conn *Conn, mailbox string, n uint64) {
	t.Helper()
	Eventually(t, "leases of "+mailbox, func() bool {
		return Expect[*wire.MailboxInfo](t, conn.Call(&wire.MailboxShow{Name: mailbox})).Leased == n
	})
}

// TestAckedMessagesAreNotBroughtAgain lets a receiver come back without credit, because it is still working on all
// messages that it may hold. What it has acked by the time that it has credit again must not be delivered again.
func TestAckedMessagesAreNotBroughtAgain(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "busy", "busy.box")
	conn := c.Leading(t, "busy", "busy.box")
	s := NewSender(box)
	s.Put(conn, 6)
	m := Subscribe(box)
	m.CreditMessages = 6
	d := conn.Next(conn.Request(m))
	if len(d.Items) != 6 {
		t.Fatalf("came %v", Seqs(d))
	}
	conn.Close()

	conn = c.Leading(t, "busy", "busy.box")
	m.CreditMessages = 0
	sub := conn.Request(m)
	if got := Codes(t, conn.Call(Ack(d, 1, 2, 3, 5, 6))); !slices.Equal(got, make([]wire.Code, 5)) {
		t.Fatalf("ack: %v", got)
	}
	extended := Expect[*wire.LeaseReply](t, conn.Call(&wire.Extend{Mailbox: box, Lease: d.Lease, Seqs: Ranges(4),
		LeaseMillis: 600_000}))
	conn.Send(sub, &wire.Credit{Messages: 6, EpochHigh: 100})
	again := conn.Next(sub)
	if !slices.Equal(Seqs(again), []uint64{4}) || again.Lease != d.Lease || again.LeaseMillis > extended.LeaseMillis ||
		again.LeaseMillis < extended.LeaseMillis/2 {
		t.Errorf("came again: %v for %d ms", Seqs(again), again.LeaseMillis)
	}
	s.Put(conn, 1)
	if got := conn.Take(sub, 1); !slices.Equal(got, []uint64{7}) {
		t.Errorf("then came %v", got)
	}
}

// TestWhatIsAckedMeanwhileIsNotBroughtAgain checks that a message is not delivered again if its ack was answered while
// the delivery was being made.
func TestWhatIsAckedMeanwhileIsNotBroughtAgain(t *testing.T) {
	Simulate(t, testWhatIsAckedMeanwhileIsNotBroughtAgain)
}

func testWhatIsAckedMeanwhileIsNotBroughtAgain(t *testing.T) {
	h := newHeld()
	c := StartCluster(t, 1, 1, h.inFrontOfHeaders)
	box := c.Owned(t, "meanwhile", "meanwhile.box")
	conn := c.Dial(t, "n1", "meanwhile")
	NewSender(box).Put(conn, 4)
	m := Subscribe(box)
	d := conn.Next(conn.Request(m))
	if len(d.Items) != 4 {
		t.Fatalf("came %v", Seqs(d))
	}
	conn.Close()

	conn = c.Dial(t, "n1", "meanwhile")
	h.armed.Store(true)
	sub := conn.Request(m)
	<-h.reached
	conn.Call(Ack(d, 2))
	close(h.goOn)
	again := conn.Next(sub)
	if !slices.Equal(Seqs(again), []uint64{1, 3, 4}) {
		t.Errorf("came again: %v", Seqs(again))
	}
	if len(again.Sessions[0].Init) == 0 {
		t.Error("the header went with the delivery that was not sent")
	}
}

// TestOldConnectionTakesNothingBack checks that messages that wait for a connection that is about to end go to the
// connection on which the receiver has come back, and that the old connection does not give them back.
func TestOldConnectionTakesNothingBack(t *testing.T) { Simulate(t, testOldConnectionTakesNothingBack) }

func testOldConnectionTakesNothingBack(t *testing.T) {
	h := newHeld()
	c := StartCluster(t, 1, 1, h.inFrontOfHeaders)
	connections := func() float64 { return c.Node("n1").Metric("sealmq_connections", "") }
	c.Grant(t, "twice", wire.ActionManage, "twice.*")
	first, second, third := c.Mailbox(t, "twice", "twice.1"), c.Mailbox(t, "twice", "twice.2"),
		c.Mailbox(t, "twice", "twice.3")
	looking, sending := c.Dial(t, "n1", "operator/looker"), c.Dial(t, "n1", "twice")
	old := c.Dial(t, "n1", "twice")

	// The old connection is held up by the first mailbox. The messages that it has leased from the other two wait
	// behind that.
	h.armed.Store(true)
	old.Request(Subscribe(first))
	NewSender(first).Put(sending, 1)
	<-h.reached
	sub, one := Subscribe(second), Pull(third)
	sub.CreditMessages, one.WaitMillis = 3, 60_000
	old.Request(sub)
	old.Request(one)
	old.Call(&wire.Ping{})
	NewSender(second).Put(sending, 3)
	NewSender(third).Put(sending, 3)
	awaitLeased(t, looking, "twice.2", 3)
	awaitLeased(t, looking, "twice.3", 3)

	back := c.Dial(t, "n1", "twice")
	subscribed := back.Next(back.Request(sub))
	pulled := Expect[*wire.Deliver](t, back.Call(one))
	for _, d := range []*wire.Deliver{subscribed, pulled} {
		if !slices.Equal(Seqs(d), []uint64{1, 2, 3}) {
			t.Errorf("came %v", Seqs(d))
		}
	}
	before := connections()
	old.Close()
	time.Sleep(10 * Latency) // The node has begun to end the old connection by now.
	close(h.goOn)
	Eventually(t, "the old connection to be gone", func() bool { return connections() == before-1 })
	for _, d := range []*wire.Deliver{subscribed, pulled} {
		if got := Codes(t, back.Call(Ack(d, 1, 2, 3))); !slices.Equal(got, []wire.Code{0, 0, 0}) {
			t.Errorf("what was brought to the new connection: %v", got)
		}
	}
	// Messages that no receiver has come back for are given back at once.
	if d := Expect[*wire.Deliver](t, back.Call(Pull(first))); !slices.Equal(Seqs(d), []uint64{1}) {
		t.Errorf("of the first mailbox came %v", Seqs(d))
	}
}

// TestOldConnectionIsGivenNothing checks that a receiver that has come back on another connection gets no messages on
// the old one.
func TestOldConnectionIsGivenNothing(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "moved", "moved.box")
	old, back := c.Leading(t, "moved", "moved.box"), c.Leading(t, "moved", "moved.box")
	m := Subscribe(box)
	before := old.Request(m)
	old.Call(&wire.Ping{})
	sub := back.Request(m)
	back.Call(&wire.Ping{})
	s := NewSender(box)
	s.Put(back, 3)
	if got := back.Take(sub, 3); !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Errorf("came %v", got)
	}
	if end := Expect[*wire.SubscriptionEnd](t, old.Answer(before)); end.Code != wire.CodeUnavailable {
		t.Errorf("the old one ended with %v", end.Code)
	}
}
