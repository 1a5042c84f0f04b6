package clustertest

import (
	"bytes"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestSendReceiveAck(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "sra", "sra.box")
	conn := c.Leading(t, "sra", "sra.box")
	s := NewSender(box)
	m := s.Batch(Sealed(28), Sealed(1000), Sealed(100_000))
	got := Results(t, conn.Call(m), wire.CodeOK)
	for i, r := range got {
		if r.Seq != uint64(i+1) || r.Duplicate {
			t.Errorf("item %d: %+v", i, r)
		}
	}
	d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
	if !slices.Equal(Seqs(d), []uint64{1, 2, 3}) || d.LeaseMillis == 0 || d.LeaseMillis > 30_000 {
		t.Fatalf("delivered %v for %d ms", Seqs(d), d.LeaseMillis)
	}
	if !bytes.Equal(d.Sessions[0].Init, s.Init) {
		t.Error("the session's header did not come along")
	}
	for i := range d.Items {
		want := wire.AppendClearHeader(nil, &m.Items[i].Header)
		if !bytes.Equal(wire.AppendClearHeader(nil, &d.Items[i].Header), want) || !bytes.Equal(d.Items[i].Sealed,
			m.Items[i].Sealed) {
			t.Errorf("item %d is not what was sent", i)
		}
		if d.Items[i].Attempts != 1 || d.Items[i].StoredMillis == 0 {
			t.Errorf("item %d: %+v", i, d.Items[i])
		}
	}
	if got := Codes(t, conn.Call(Ack(d, 1, 2, 3))); !slices.Equal(got, []wire.Code{0, 0, 0}) {
		t.Errorf("ack: %v", got)
	}
	if d := Expect[*wire.Deliver](t, conn.Call(Pull(box))); len(d.Items) != 0 {
		t.Errorf("acked messages came again: %v", Seqs(d))
	}
	info := Expect[*wire.MailboxInfo](t, conn.Call(&wire.MailboxShow{Name: "sra.box"}))
	if info.Ready != 0 || info.Leased != 0 || info.Bytes != 0 || info.NextSeq != 4 || info.Owner != "sra" {
		t.Errorf("after all was acked: %+v", info)
	}
}

func TestSendAgainGetsTheFirstAnswer(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "again", "again.box")
	c.Grant(t, "again2", wire.ActionSend|wire.ActionStat, "again.box")
	conn := c.Leading(t, "again", "again.box")
	s := NewSender(box)

	m := s.Batch(Sealed(50), Sealed(50))
	first := Results(t, conn.Call(m), wire.CodeOK)
	for i, r := range Results(t, conn.Call(m), wire.CodeOK) {
		if !r.Duplicate || r.Seq != first[i].Seq {
			t.Errorf("counted item %d again: %+v, first %+v", i, r, first[i])
		}
	}
	id, tag := Random16(), Random16()
	one := Results(t, conn.Call(s.Keyed(id, tag, Sealed(50))), wire.CodeOK)[0]
	two := Results(t, conn.Call(s.Keyed(id, tag, Sealed(60))), wire.CodeOK)[0]
	if one.Duplicate || !two.Duplicate || one.Seq != two.Seq {
		t.Errorf("keyed: %+v, again %+v", one, two)
	}
	Results(t, conn.Call(s.Keyed(id, Random16(), Sealed(50))), wire.CodeIDConflict)

	// Every principal has ids of its own.
	other := c.Leading(t, "again2", "again.box")
	o := NewSender(box)
	if r := Results(t, other.Call(o.Keyed(id, tag, Sealed(50))), wire.CodeOK)[0]; r.Duplicate {
		t.Errorf("another principal's id: %+v", r)
	}
	if d := Expect[*wire.Deliver](t, conn.Call(Pull(box))); len(d.Items) != 4 {
		t.Errorf("%d messages are there, not 4", len(d.Items))
	}
	// A counter below the lowest that the sender still waits for is refused.
	s.Counter = 10
	s.Put(conn, 1)
	s.Counter = 0
	old := s.Batch(Sealed(50))
	Results(t, conn.Call(old), wire.CodeIDTooOld)
}

func TestSendRefusesItems(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "items", "items.box")
	conn := c.Leading(t, "items", "items.box")
	s := NewSender(box)

	m := s.Batch(Sealed(50), Sealed(50), Sealed(50), Sealed(50), Sealed(50))
	m.Items[1].Header.NotAfterMinutes += 6
	m.Items[2].Header.NotAfterMinutes -= 6
	m.Items[4].Header.Flags |= wire.HeaderReplace
	reply := Expect[*wire.SendReply](t, conn.Call(m))
	want := []wire.Code{wire.CodeOK, wire.CodeClockSkew, wire.CodeClockSkew, wire.CodeOK, wire.CodeUnsupported}
	for i, r := range reply.Results() {
		if r.Code != want[i] {
			t.Errorf("item %d: %v, not %v", i, r.Code, want[i])
		}
		if r.Code == wire.CodeOK && r.Seq != []uint64{1, 0, 0, 2}[i] {
			t.Errorf("item %d: number %d", i, r.Seq)
		}
	}
	now := NotAfter() - uint32(TTL.Minutes())
	if reply.TimeMinutes+1 < now || reply.TimeMinutes > now+1 {
		t.Errorf("the node's minute is %d, the clock's %d", reply.TimeMinutes, now)
	}

	lost := NewSender(box)
	m = lost.Batch(Sealed(50))
	m.Sessions[0].Init = nil
	Results(t, conn.Call(m), wire.CodeSessionUnknown)
	m.Sessions[0].Init = lost.Init
	Results(t, conn.Call(m), wire.CodeOK)

	// A session that was put before the send is known too.
	ahead := NewSender(box)
	put := Expect[*wire.SessionPutReply](t, conn.Call(&wire.SessionPut{Mailbox: box, Inits: [][]byte{ahead.Init}}))
	if !slices.Equal(put.Codes, []wire.Code{wire.CodeOK}) {
		t.Errorf("session put: %v", put.Codes)
	}
	m = ahead.Batch(Sealed(50))
	m.Sessions[0].Init = nil
	Results(t, conn.Call(m), wire.CodeOK)
	get := Expect[*wire.SessionGetReply](t, conn.Call(&wire.SessionGet{Mailbox: box, IDs: [][16]byte{ahead.Session,
		Random16()}}))
	if !bytes.Equal(get.Items[0].Init, ahead.Init) || len(get.Items[1].Init) != 0 {
		t.Errorf("session get: %+v", get.Items)
	}
}

func TestSendRefusesWhole(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "whole", "whole.box")
	conn := c.Leading(t, "whole", "whole.box")
	s := NewSender(box)
	change := func(f func(m *wire.Send)) *wire.Send {
		m := s.Batch(Sealed(50))
		f(m)
		return m
	}
	for _, x := range []struct {
		name string
		m    *wire.Send
		code wire.Code
	}{
		{"plain body", change(func(m *wire.Send) { m.Items[0].Header.Type = wire.BodyPlain }), wire.CodePlainRefused},
		{"blob", change(func(m *wire.Send) { m.Items[0].Header.Type = wire.BodyBlob }), wire.CodeUnsupported},
		{"reserved flag", change(func(m *wire.Send) { m.Items[0].Header.Flags = 1 << 9 }), wire.CodeUnsupported},
		{"unknown critical option", change(func(m *wire.Send) {
			m.Options = wire.Options{{Tag: wire.OptionCritical | 9, Value: []byte{1}}}
		}), wire.CodeUnsupported},
		{"sealed above the limit", change(func(m *wire.Send) { m.Items[0].Sealed = Sealed(wire.SealedBytes + 1) }),
			wire.CodeTooLarge},
		{"another mailbox id", change(func(m *wire.Send) {
			m.Mailbox.ID = Random16()
			m.Items[0].Header.Session = wire.SessionID(m.Mailbox.ID, s.Init)
			m.Sessions[0].ID = m.Items[0].Header.Session
		}), wire.CodeMailboxGone},
		{"session header of an unknown version", change(func(m *wire.Send) {
			init := bytes.Clone(s.Init)
			init[0] = 2
			m.Sessions[0].Init = init
			m.Sessions[0].ID = wire.SessionID(box.ID, init)
			m.Items[0].Header.Session = m.Sessions[0].ID
		}), wire.CodeUnsupported},
	} {
		f, ok := conn.Call(x.m).(*wire.Failure)
		if !ok || f.Code != x.code || x.code.Outcome() != wire.Definite {
			t.Errorf("%s: %+v, not %v", x.name, f, x.code)
		}
	}
	// Nothing was stored, and the connection goes on.
	if info := Expect[*wire.MailboxInfo](t, conn.Call(&wire.MailboxShow{Name: "whole.box"})); info.NextSeq != 1 {
		t.Errorf("something was stored: %+v", info)
	}
	// An empty batch gets an empty answer.
	empty := &wire.Send{Mailbox: box}
	if r := Results(t, conn.Call(empty), wire.CodeOK); len(r) != 0 {
		t.Errorf("an empty batch: %+v", r)
	}
}

// TestSequenceNumbersAreForThoseWhoMayStat checks that a sender without the right to stat gets no sequence numbers,
// which tell how much others have sent.
func TestSequenceNumbersAreForThoseWhoMayStat(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "seqs", "seqs.box")
	c.Grant(t, "blind", wire.ActionSend, "seqs.box")
	conn := c.Leading(t, "blind", "seqs.box")
	if r := Results(t, conn.Call(NewSender(box).Batch(Sealed(50))), wire.CodeOK)[0]; r.Seq != 0 {
		t.Errorf("a sender without stat was told number %d", r.Seq)
	}
	Refused(t, conn.Call(&wire.MailboxShow{Name: "seqs.box"}), wire.CodePermissionDenied)
}

func TestFollowersPointToTheLeader(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "hint", "hint.box")
	conn := c.Follower(t, "hint", "hint.box")
	leader := c.LeaderOf(t, c.GroupOf("hint.box"))
	for _, m := range []wire.Message{
		NewSender(box).Batch(Sealed(50)), Pull(box), Subscribe(box), &wire.Ack{Mailbox: box, Seqs: Ranges(1)},
		&wire.Resolve{Name: "hint.box"}, &wire.MailboxDelete{Name: "hint.box", ID: box.ID},
	} {
		f := Refused(t, conn.Call(m), wire.CodeNotLeader)
		if f.Leader.Node != leader || f.Leader.Address != c.Nodes[leader].Client.Address {
			t.Errorf("%v: hint %+v, the leader is %s", m.Type(), f.Leader, leader)
		}
	}
}

// TestKeyedIDsAreBounded checks that keyed ids take only their share of a node's memory. Beyond it, messages with new
// keyed ids are refused for a while, and other messages are not.
func TestKeyedIDsAreBounded(t *testing.T) { Simulate(t, testKeyedIDsAreBounded) }

func testKeyedIDsAreBounded(t *testing.T) {
	const most, idBytes = 12, 8
	var looks atomic.Int64 // a node counts its ids after each look at its disk
	c := StartCluster(t, 1, 1, func(o *broker.Options) {
		o.Testing.KeyedBytes = most * idBytes
		o.Testing.DiskBytes = func(string) (total, free int64, err error) {
			looks.Add(1)
			return 64 << 30, 32 << 30, nil
		}
	})
	box := c.Owned(t, "keyed", "keyed.box")
	conn := c.Dial(t, "n1", "keyed")
	s := NewSender(box)
	id, tag := Random16(), Random16()
	Results(t, conn.Call(s.Keyed(id, tag, Sealed(50))), wire.CodeOK)
	for stored := 1; stored < most; stored++ {
		if before := looks.Load(); stored == most-1 {
			Eventually(t, "a count with room for one more", func() bool { return looks.Load() >= before+2 })
		}
		Results(t, conn.Call(s.Keyed(Random16(), Random16(), Sealed(50))), wire.CodeOK)
	}
	Eventually(t, "the node to count its ids", func() bool {
		return strings.Contains(c.Logs.String(), "refusing messages with idempotency keys")
	})
	refused := Expect[*wire.SendReply](t, conn.Call(s.Keyed(Random16(), Random16(), Sealed(50))))
	if refused.Runs[0].Code != wire.CodeOverloaded || refused.RetryAfterMillis == 0 {
		t.Errorf("after %d messages: %+v", most, refused)
	}
	if again := Results(t, conn.Call(s.Keyed(id, tag, Sealed(50))), wire.CodeOK)[0]; !again.Duplicate {
		t.Errorf("the first message sent again: %+v", again)
	}
	s.Put(conn, 1)
	c.Kill()
	if err := c.Start("n1"); err != nil {
		t.Fatal(err)
	}
	conn = c.Leading(t, "keyed", "keyed.box")
	Eventually(t, "a refusal after a restart", func() bool {
		m := Retry[*wire.SendReply](t, conn, s.Keyed(Random16(), Random16(), Sealed(50)))
		return m.Runs[0].Code == wire.CodeOverloaded
	})
}
