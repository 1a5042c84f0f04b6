package clustertest

import (
	"bytes"
	"slices"
	"testing"
	"time"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func attempts(d *wire.Deliver) (all []uint32) {
	for i := range d.Items {
		all = append(all, d.Items[i].Attempts)
	}
	return all
}

func TestNackBringsMessagesBackInOrder(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "nacker", "nack.box")
	conn := c.Leading(t, "nacker", "nack.box")
	NewSender(box).Put(conn, 6)
	first := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
	for code, seq := range map[wire.NackCode]uint64{
		wire.NackRetry: 1, wire.NackRelease: 2, wire.NackReject: 3, wire.NackNoSession: 4, wire.NackBadSeal: 6,
	} {
		if got := Codes(t, conn.Call(Nack(first, code, seq))); !slices.Equal(got, []wire.Code{wire.CodeOK}) {
			t.Fatalf("nack %v: %v", code, got)
		}
	}
	d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
	// A released message counts as never delivered. A message whose seal did not verify is dead.
	if !slices.Equal(Seqs(d), []uint64{1, 2, 3, 4}) || !slices.Equal(attempts(d), []uint32{2, 1, 2, 2}) {
		t.Errorf("came back: %v, attempts %v", Seqs(d), attempts(d))
	}
	// The first lease has lost the message that was delivered again, and still holds the one that was not.
	if got := Codes(t, conn.Call(Ack(first, 1, 5))); !slices.Equal(got, []wire.Code{wire.CodeLeaseLost, wire.CodeOK}) {
		t.Errorf("ack under the first lease: %v", got)
	}
	if got := Codes(t, conn.Call(Ack(d, 1, 1+1, 3, 4))); !slices.Equal(got, []wire.Code{0, 0, 0, 0}) {
		t.Errorf("ack under the second: %v", got)
	}
	// A repeated ack is fine, even of a message that another lease could not ack.
	if got := Codes(t, conn.Call(Ack(d, 1))); !slices.Equal(got, []wire.Code{wire.CodeOK}) {
		t.Errorf("ack again: %v", got)
	}
	info := Expect[*wire.MailboxInfo](t, conn.Call(&wire.MailboxShow{Name: "nack.box"}))
	if info.Dead != 1 || info.Ready != 0 || info.Leased != 0 {
		t.Errorf("in the end: %+v", info)
	}
}

// A final nack kills at the first failure, the answer says who has died, and a release may have a delay.
func TestFinalNackAndDelayedRelease(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "judge", "judge.box")
	conn := c.Leading(t, "judge", "judge.box")
	NewSender(box).Put(conn, 2)
	d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
	release, final := Nack(d, wire.NackRelease, 1), Nack(d, wire.NackReject, 1, 2)
	release.DelayMillis = wire.NackDelayMillis
	final.SetFinal()
	conn.Call(release)
	if reply := Expect[*wire.LeaseReply](t, conn.Call(final)); reply.Died(0) || !reply.Died(1) {
		t.Errorf("%+v", reply)
	}
	info := Expect[*wire.MailboxInfo](t, conn.Call(&wire.MailboxShow{Name: "judge.box"}))
	if info.Dead != 1 || info.Parked != 1 {
		t.Errorf("%+v", info)
	}
}

func TestNackAfterADelay(t *testing.T) { Simulate(t, testNackAfterADelay) }

func testNackAfterADelay(t *testing.T) {
	c := StartCommon(t)
	box := c.Owned(t, "later", "later.box")
	conn := c.Leading(t, "later", "later.box")
	NewSender(box).Put(conn, 1)
	for _, code := range []wire.NackCode{wire.NackRetryAfter, wire.NackReject} {
		d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
		m := Nack(d, code, 1)
		m.DelayMillis = 400
		conn.Call(m)
		if d := Expect[*wire.Deliver](t, conn.Call(Pull(box))); len(d.Items) != 0 {
			t.Fatalf("%v: came at once: %v", code, Seqs(d))
		}
		waiting := Pull(box)
		waiting.WaitMillis = 20_000
		d = Expect[*wire.Deliver](t, conn.Call(waiting))
		if !slices.Equal(Seqs(d), []uint64{1}) {
			t.Errorf("%v: after the delay came %v", code, Seqs(d))
		}
		conn.Call(Nack(d, wire.NackRelease, 1))
	}
}

func TestLeaseRunsOut(t *testing.T) { Simulate(t, testLeaseRunsOut) }

func testLeaseRunsOut(t *testing.T) {
	c := StartCommon(t)
	box := c.Owned(t, "expire", "expire.box")
	conn := c.Leading(t, "expire", "expire.box")
	NewSender(box).Put(conn, 3)
	first := Pull(box)
	first.LeaseMillis = 1000
	d := Expect[*wire.Deliver](t, conn.Call(first))
	if len(d.Items) != 3 || d.LeaseMillis > 1000 {
		t.Fatalf("leased %v for %d ms", Seqs(d), d.LeaseMillis)
	}
	extended := Expect[*wire.LeaseReply](t, conn.Call(&wire.Extend{Mailbox: box, Lease: d.Lease, Seqs: Ranges(2),
		LeaseMillis: 60_000}))
	if extended.LeaseMillis < 59_000 || extended.LeaseMillis > 60_000 {
		t.Errorf("extended to %d ms", extended.LeaseMillis)
	}
	waiting := Pull(box)
	waiting.WaitMillis = 20_000
	again := Expect[*wire.Deliver](t, conn.Call(waiting))
	if !slices.Equal(Seqs(again), []uint64{1, 3}) || !slices.Equal(attempts(again), []uint32{2, 2}) {
		t.Errorf("came again: %v, attempts %v", Seqs(again), attempts(again))
	}
	if got := Codes(t, conn.Call(Ack(d, 1, 2, 3))); !slices.Equal(got, []wire.Code{wire.CodeLeaseLost, wire.CodeOK,
		wire.CodeLeaseLost}) {
		t.Errorf("ack under the old lease: %v", got)
	}
}

func TestLeaseBelongsToItsPrincipal(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "holder", "holder.box")
	c.Grant(t, "thief", wire.ActionReceive|wire.ActionAck, "holder.box")
	conn, thief := c.Leading(t, "holder", "holder.box"), c.Leading(t, "thief", "holder.box")
	NewSender(box).Put(conn, 1)
	d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
	for _, m := range []wire.Message{
		Ack(d, 1), Nack(d, wire.NackBadSeal, 1), &wire.Extend{Mailbox: box, Lease: d.Lease, Seqs: Ranges(1)},
	} {
		if got := Codes(t, thief.Call(m)); !slices.Equal(got, []wire.Code{wire.CodeLeaseLost}) {
			t.Errorf("%v of another's lease: %v", m.Type(), got)
		}
	}
	// The principal that holds the lease may ack on any connection.
	if got := Codes(t, c.Leading(t, "holder", "holder.box").Call(Ack(d, 1))); !slices.Equal(got,
		[]wire.Code{wire.CodeOK}) {
		t.Errorf("on another connection: %v", got)
	}
	// Messages that do not exist, or were never leased, count as lost leases.
	if got := Codes(t, conn.Call(&wire.Ack{Mailbox: box, Lease: d.Lease, Seqs: Ranges(7, 1<<40)})); !slices.Equal(got,
		[]wire.Code{wire.CodeLeaseLost, wire.CodeLeaseLost}) {
		t.Errorf("ack of what is not there: %v", got)
	}
}

func TestPullAgainUnderTheSameAttempt(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "attempt", "attempt.box")
	conn := c.Leading(t, "attempt", "attempt.box")
	NewSender(box).Put(conn, 3)
	m := Pull(box)
	m.MaxMessages = 2
	first := Expect[*wire.Deliver](t, conn.Call(m))
	again := Expect[*wire.Deliver](t, c.Leading(t, "attempt", "attempt.box").Call(m))
	if again.Lease != first.Lease || !slices.Equal(Seqs(again), []uint64{1, 2}) || !slices.Equal(attempts(again),
		[]uint32{1, 1}) {
		t.Errorf("again: lease %x %v, first %x %v", again.Lease, Seqs(again), first.Lease, Seqs(first))
	}
	m.Attempt = Random16()
	if other := Expect[*wire.Deliver](t, conn.Call(m)); !slices.Equal(Seqs(other), []uint64{3}) {
		t.Errorf("another attempt: %v", Seqs(other))
	}
}

func TestPullWaits(t *testing.T) { Simulate(t, testPullWaits) }

func testPullWaits(t *testing.T) {
	c := StartCommon(t)
	box := c.Owned(t, "waits", "waits.box")
	conn, sending := c.Leading(t, "waits", "waits.box"), c.Leading(t, "waits", "waits.box")
	m := Pull(box)
	m.WaitMillis = 100
	began := time.Now()
	if d := Expect[*wire.Deliver](t, conn.Call(m)); len(d.Items) != 0 || d.Mailbox != box {
		t.Errorf("of an empty mailbox came %+v", d)
	}
	if waited := time.Since(began); waited < 100*time.Millisecond {
		t.Errorf("it waited %v", waited)
	}
	// Each of several waiting pulls gets a message, with one commit for all of them.
	var waiting []uint32
	for range 5 {
		one := Pull(box)
		one.WaitMillis, one.MaxMessages = 60_000, 1
		waiting = append(waiting, conn.Request(one))
	}
	conn.Call(&wire.Ping{}) // the pulls wait in line when this is answered
	NewSender(box).Put(sending, 5)
	var got []uint64
	for _, request := range waiting {
		got = append(got, Seqs(Expect[*wire.Deliver](t, conn.Answer(request)))...)
	}
	slices.Sort(got)
	if !slices.Equal(got, []uint64{1, 2, 3, 4, 5}) {
		t.Errorf("five pulls got %v", got)
	}
}

// TestWakeGoesOn checks that other receivers get a message at once if the receiver that it was offered to cannot take
// it.
func TestWakeGoesOn(t *testing.T) { Simulate(t, testWakeGoesOn) }

func testWakeGoesOn(t *testing.T) {
	c := StartCommon(t)
	box := c.Owned(t, "goeson", "goeson.box")
	conn, sending := c.Leading(t, "goeson", "goeson.box"), c.Leading(t, "goeson", "goeson.box")
	s := NewSender(box)
	for range 10 {
		for range 3 {
			other := Pull(box)
			other.WaitMillis, other.EpochLow, other.EpochHigh = 60_000, 7, 7
			conn.Request(other)
		}
		right := Pull(box)
		right.WaitMillis, right.EpochLow, right.EpochHigh = 60_000, 1, 1
		request := conn.Request(right)
		conn.Call(&wire.Ping{})
		s.Put(sending, 1)
		if d := Expect[*wire.Deliver](t, conn.Answer(request)); len(d.Items) != 1 {
			t.Fatalf("got %v", Seqs(d))
		}
	}
	// That also holds if the connection of that receiver has ended meanwhile.
	for range 10 {
		leaving := c.Leading(t, "goeson", "goeson.box")
		one := Pull(box)
		one.WaitMillis = 60_000
		leaving.Request(one)
		leaving.Call(&wire.Ping{})
		leaving.Write(wire.AppendFrame(nil, 99, s.Batch(Sealed(50))))
		leaving.Close()
		two := Pull(box)
		two.WaitMillis = 5000
		if d := Expect[*wire.Deliver](t, conn.Call(two)); len(d.Items) != 1 && len(d.Items) != 2 {
			t.Fatalf("a message went with a connection that ended: %v", Seqs(d))
		} else {
			conn.Call(Ack(d, Seqs(d)...))
		}
	}
}

func TestLargestMessage(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "large", "large.box")
	conn := c.Leading(t, "large", "large.box")
	s := NewSender(box)
	s.Init = append(s.Init, Sealed(wire.SessionInitBytes-len(s.Init))...)
	s.Session = wire.SessionID(box.ID, s.Init)
	body := Sealed(wire.SealedBytes)
	Results(t, conn.Call(s.Batch(body)), wire.CodeOK)
	s.Put(conn, 1)
	m := Pull(box)
	m.MaxBytes = 1 // the first message comes, however large it is
	d := Expect[*wire.Deliver](t, conn.Call(m))
	if len(d.Items) != 1 || !bytes.Equal(d.Items[0].Sealed, body) || !bytes.Equal(d.Sessions[0].Init, s.Init) {
		t.Fatalf("came %d messages", len(d.Items))
	}
	if d := Expect[*wire.Deliver](t, conn.Call(Pull(box))); len(d.Items) != 1 || len(d.Sessions[0].Init) != 0 {
		t.Errorf("then %d messages; the header again: %v", len(d.Items), len(d.Sessions[0].Init) != 0)
	}
}

func TestHeadersAreBroughtOnceAndAgainWhenMissing(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "headers", "headers.box")
	conn := c.Leading(t, "headers", "headers.box")
	s := NewSender(box)
	header := func(conn *Conn) []byte {
		t.Helper()
		d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
		if len(d.Items) != 1 {
			t.Fatalf("came %v", Seqs(d))
		}
		init := d.Sessions[0].Init
		conn.Call(Nack(d, wire.NackRelease, Seqs(d)...))
		return init
	}
	s.Put(conn, 1)
	if !bytes.Equal(header(conn), s.Init) || len(header(conn)) != 0 || len(header(conn)) != 0 {
		t.Error("the header is not brought the first time, and then only")
	}
	if !bytes.Equal(header(c.Leading(t, "headers", "headers.box")), s.Init) {
		t.Error("another connection is not brought the header")
	}
	d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
	conn.Call(Nack(d, wire.NackNoSession, 1))
	if !bytes.Equal(header(conn), s.Init) {
		t.Error("the header is not brought again to who says that it is missing")
	}
	forgetful := c.Dial(t, c.LeaderOf(t, c.GroupOf("headers.box")), "headers", func(h *wire.Hello) { h.SetSessions(0) })
	if header(forgetful); !bytes.Equal(header(forgetful), s.Init) {
		t.Error("the header is not brought again to who said that it keeps none")
	}
}
