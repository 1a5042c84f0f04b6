package clustertest

import (
	"slices"
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestCreditBoundsDeliveries(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "credit", "credit.box")
	conn := c.Leading(t, "credit", "credit.box")
	NewSender(box).Put(conn, 20)
	m := Subscribe(box)
	m.CreditMessages = 3
	sub := conn.Request(m)
	if got := conn.Take(sub, 3); !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Fatalf("with credit for three came %v", got)
	}
	conn.Send(sub, &wire.Credit{Messages: 2, EpochHigh: 100})
	if got := conn.Take(sub, 2); !slices.Equal(got, []uint64{4, 5}) {
		t.Fatalf("with credit for two more came %v", got)
	}
	conn.Call(&wire.Ping{})
	if len(conn.Early) != 0 {
		t.Errorf("without credit came %+v", conn.Early)
	}
	conn.Send(sub, &wire.Unsubscribe{})
	if end := Expect[*wire.SubscriptionEnd](t, conn.Answer(sub)); end.Code != wire.CodeOK {
		t.Errorf("ended with %v", end.Code)
	}

	// Credit in bytes may go below zero. Then nothing comes until it is above zero again.
	m = Subscribe(box)
	m.CreditBytes = 150
	sub = conn.Request(m)
	if got := conn.Take(sub, 2); !slices.Equal(got, []uint64{6, 7}) {
		t.Fatalf("with credit for 150 bytes came %v", got)
	}
	conn.Send(sub, &wire.Credit{Bytes: 50, EpochHigh: 100}) // the credit was at -50 bytes
	conn.Send(sub, &wire.Credit{Messages: 10, EpochHigh: 100})
	conn.Call(&wire.Ping{})
	if len(conn.Early) != 0 {
		t.Errorf("at zero came %+v", conn.Early)
	}
	conn.Send(sub, &wire.Credit{Bytes: 1, EpochHigh: 100})
	if got := conn.Take(sub, 1); !slices.Equal(got, []uint64{8}) {
		t.Errorf("with one byte came %v", got)
	}
}

// TestNothingFollowsTheEnd checks that the end of a subscription is its last frame, and that messages that were leased
// by then come free.
func TestNothingFollowsTheEnd(t *testing.T) { Simulate(t, testNothingFollowsTheEnd) }

func testNothingFollowsTheEnd(t *testing.T) {
	c := StartCommon(t)
	box := c.Owned(t, "last", "last.box")
	conn, sending := c.Leading(t, "last", "last.box"), c.Leading(t, "last", "last.box")
	s := NewSender(box)
	delivered := map[uint64]bool{}
	for range 50 {
		sub := conn.Request(Subscribe(box))
		request := sending.Request(s.Batch(Sealed(50), Sealed(50)))
		conn.Send(sub, &wire.Unsubscribe{})
		for {
			m := conn.Answer(sub)
			if end, ok := m.(*wire.SubscriptionEnd); ok {
				if end.Code != wire.CodeOK {
					t.Fatalf("ended with %v", end.Code)
				}
				break
			}
			d := Expect[*wire.Deliver](t, m)
			for _, seq := range Seqs(d) {
				delivered[seq] = true
			}
			if len(d.Items) > 0 {
				conn.Call(Ack(d, Seqs(d)...))
			}
		}
		sending.Answer(request)
	}
	conn.Call(&wire.Ping{})
	if len(conn.Early) != 0 {
		t.Errorf("after the end came %+v", conn.Early)
	}
	for len(delivered) < 100 {
		m := Pull(box)
		m.WaitMillis = 10_000
		d := Expect[*wire.Deliver](t, conn.Call(m))
		if len(d.Items) == 0 {
			t.Fatalf("%d of 100 messages came, the others are stuck", len(delivered))
		}
		for _, seq := range Seqs(d) {
			delivered[seq] = true
		}
		conn.Call(Ack(d, Seqs(d)...))
	}
}

func TestSubscriptionEndsWithItsMailbox(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "deleted", "deleted.box")
	conn := c.Leading(t, "deleted", "deleted.box")
	sub := conn.Request(Subscribe(box))
	waiting := Pull(box)
	waiting.WaitMillis = 60_000
	request := conn.Request(waiting)
	Expect[*wire.Done](t, conn.Call(&wire.MailboxDelete{Name: "deleted.box", ID: box.ID}))
	if end := Expect[*wire.SubscriptionEnd](t, conn.Answer(sub)); end.Code != wire.CodeMailboxGone {
		t.Errorf("the subscription ended with %v", end.Code)
	}
	Refused(t, conn.Answer(request), wire.CodeMailboxGone)
	Refused(t, conn.Call(NewSender(box).Batch(Sealed(50))), wire.CodeMailboxGone)
	Refused(t, conn.Call(&wire.Resolve{Name: "deleted.box"}), wire.CodeNotFound)

	// A mailbox that is created again under the same name and id has another secret, and works.
	conn.Call(&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: "deleted.box", ID: box.ID}}})
	s := NewSender(box)
	s.Put(conn, 1)
	d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
	if len(d.Items) != 1 || string(d.Sessions[0].Init) != string(s.Init) {
		t.Errorf("of the mailbox made anew came %v", d)
	}
}

// TestNoKey checks that a client that lacks the key of an epoch gets no more of its messages on that connection. It
// still gets those of other epochs, and other connections get all.
func TestNoKey(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "nokey", "nokey.box")
	conn, other := c.Leading(t, "nokey", "nokey.box"), c.Leading(t, "nokey", "nokey.box")
	s := NewSender(box)
	for epoch := uint32(1); epoch <= 3; epoch++ {
		s.Epoch = epoch
		s.Put(conn, 2) // messages 1 and 2 of epoch 1, 3 and 4 of epoch 2, 5 and 6 of epoch 3
	}
	m := Subscribe(box)
	m.EpochLow, m.EpochHigh, m.CreditMessages = 1, 3, 6
	sub := conn.Request(m)
	first := conn.Next(sub)
	for len(first.Items) < 6 {
		t.Fatalf("came %v", Seqs(first))
	}
	if got := Codes(t, conn.Call(Nack(first, wire.NackNoKey, 3, 4))); !slices.Equal(got, []wire.Code{0, 0}) {
		t.Fatalf("nack: %v", got)
	}
	conn.Call(Ack(first, 1, 2, 5, 6))
	conn.Send(sub, &wire.Credit{Messages: 100, EpochLow: 1, EpochHigh: 3})
	for epoch := uint32(3); epoch >= 1; epoch-- {
		s.Epoch = epoch
		s.Put(conn, 1) // message 7 of epoch 3, 8 of epoch 2, 9 of epoch 1
	}
	if got := conn.Take(sub, 2); !slices.Contains(got, 7) || !slices.Contains(got, 9) || len(got) != 2 {
		t.Errorf("the subscription went on with %v", got)
	}
	if d := Expect[*wire.Deliver](t, conn.Call(Pull(box))); len(d.Items) != 0 {
		t.Errorf("a pull on the same connection got %v", Seqs(d))
	}
	if d := Expect[*wire.Deliver](t, other.Call(Pull(box))); !slices.Equal(Seqs(d), []uint64{3, 4, 8}) {
		t.Errorf("another connection got %v", Seqs(d))
	}
}

// TestReceiverComesBack checks that a client that has lost its connection gets the messages that it holds again at
// once, under the same lease, and then new ones.
func TestReceiverComesBack(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "back", "back.box")
	conn := c.Leading(t, "back", "back.box")
	s := NewSender(box)
	s.Put(conn, 5)
	m := Subscribe(box)
	m.CreditMessages = 4
	d := conn.Next(conn.Request(m))
	if len(d.Items) != 4 {
		t.Fatalf("came %v", Seqs(d))
	}
	conn.Call(Ack(d, 2))
	// On the same connection, the client knows the messages that it holds, and does not get them again.
	m.CreditMessages = 1
	if got := conn.Take(conn.Request(m), 1); !slices.Equal(got, []uint64{5}) {
		t.Errorf("a second subscription got %v", got)
	}
	s.Put(conn, 3)

	// The node may not know yet that the first connection is gone.
	again := c.Leading(t, "back", "back.box")
	m.CreditMessages = 2
	sub := again.Request(m)
	got := again.Next(sub)
	if !slices.Equal(Seqs(got), []uint64{1, 3}) || got.Lease != d.Lease || !slices.Equal(attempts(got), []uint32{1,
		1}) {
		t.Errorf("came back: %v under %x, attempts %v", Seqs(got), got.Lease, attempts(got))
	}
	again.Send(sub, &wire.Credit{Messages: 100, EpochHigh: 100})
	if got := again.Take(sub, 5); !slices.Equal(got, []uint64{4, 5, 6, 7, 8}) {
		t.Errorf("with more credit came %v", got)
	}
	if got := Codes(t, again.Call(Ack(d, 1, 3, 4))); !slices.Equal(got, []wire.Code{0, 0, 0}) {
		t.Errorf("the lease does not hold any more: %v", got)
	}
	// Another receiver of the same principal gets none of these messages, nor does one without their key.
	if d := Expect[*wire.Deliver](t, again.Call(Pull(box))); len(d.Items) != 0 {
		t.Errorf("another receiver got %v", Seqs(d))
	}
	m.EpochLow = 2
	other := c.Leading(t, "back", "back.box")
	sub = other.Request(m)
	other.Call(&wire.Ping{})
	other.Send(sub, &wire.Unsubscribe{})
	if end := Expect[*wire.SubscriptionEnd](t, other.Answer(sub)); end.Code != wire.CodeOK {
		t.Errorf("without the key: %v", end.Code)
	}
}

func TestManySubscriptionsShare(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "share", "share.box")
	conn := c.Leading(t, "share", "share.box")
	var subs []uint32
	for range 10 {
		m := Subscribe(box)
		m.CreditMessages = 10
		subs = append(subs, conn.Request(m))
	}
	s := NewSender(box)
	var asked []uint32
	for range 10 {
		var bodies [][]byte
		for range 10 {
			bodies = append(bodies, Sealed(50))
		}
		asked = append(asked, conn.Request(s.Batch(bodies...)))
	}
	for _, request := range asked {
		Results(t, conn.Answer(request), wire.CodeOK)
	}
	var all []uint64
	for _, sub := range subs {
		all = append(all, conn.Take(sub, 10)...)
	}
	slices.Sort(all)
	for i, seq := range all {
		if seq != uint64(i+1) {
			t.Fatalf("the %dth message has number %d", i+1, seq)
		}
	}
}
