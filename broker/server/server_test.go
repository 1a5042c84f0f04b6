package server

import (
	"errors"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// apply applies commands, and fails the test unless all succeed.
func (g *fakeGroup) apply(t *testing.T, commands ...interface{ Append([]byte) []byte }) {
	t.Helper()
	for _, c := range commands {
		done := make(outcome, 1)
		if err := g.ProposeNow(node.NewCommand(c.Append, done)); err != nil {
			t.Fatal(err)
		}
		if o := <-done; o == nil || o.Code != machine.CodeOK {
			t.Fatalf("%T comes to %+v", c, o)
		}
	}
}

type outcome chan *machine.Outcome

func (c outcome) Done(o *machine.Outcome, _ error) {
	if o != nil {
		o = new(*o)
	}
	c <- o
}

// newBox creates a mailbox for an owner, with one message in it.
func (n *fakeNode) newBox(t *testing.T, owner, name string) [16]byte {
	t.Helper()
	id, minutes := [16]byte{1}, uint32(n.NowMillis()/60_000)
	n.mail.apply(t, &machine.MailboxCreate{Principal: owner, Items: []machine.MailboxCreateItem{{Name: name, ID: id}}},
		&machine.Send{
			Principal: owner, Mailbox: id, Producer: [8]byte{3}, Lowest: 1, Sessions: [][16]byte{{2}},
			NewSessions: []machine.SessionItem{{ID: [16]byte{2}, NotAfterMinutes: minutes + 60,
				Header: append([]byte{1}, make([]byte, 99)...)}},
			Items: []machine.SendItem{{
				Counter: 1, NotAfterMinutes: minutes + uint32(timeToLive.Minutes()), Sealed: make([]byte, 50),
				Header: wire.AppendClearHeader(nil, &wire.ClearHeader{Type: wire.BodySealed, Session: [16]byte{2}}),
			}},
		})
	return id
}

// TestExpiredLeaseGoesToTheNextReceiver checks that a message that a client does not acknowledge in time is delivered
// to the next receiver.
func TestExpiredLeaseGoesToTheNextReceiver(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	pull := &wire.Pull{
		Mailbox: box, Receiver: [16]byte{1}, LeaseMillis: 60_000, WaitMillis: wire.WaitMillis, MaxMessages: 1,
		MaxBytes: 1 << 20, EpochHigh: 1<<32 - 1,
	}
	slow, next := dial("ada"), dial("ada")
	if d := answer[*wire.Deliver](slow, pull); len(d.Items) != 1 || d.Items[0].Attempts != 1 {
		t.Fatalf("came %+v", d)
	}
	again := make(chan *wire.Deliver)
	go func() {
		other := *pull
		other.Receiver = [16]byte{2}
		again <- answer[*wire.Deliver](next, &other)
	}()
	n.millis.Add(59_000)
	select {
	case d := <-again:
		t.Fatalf("before the lease is over comes %+v", d)
	case <-time.After(3 * expireEvery):
	}
	n.millis.Add(1000)
	if d := <-again; len(d.Items) != 1 || d.Items[0].Attempts != 2 {
		t.Errorf("then came %+v", d)
	}
	n.full.Store(true)
	if f := answer[*wire.Failure](slow, &wire.Send{Mailbox: box, LowestUnanswered: 1}); f.Code != wire.CodeFull {
		t.Errorf("a send to a full cluster comes to %v", f.Code)
	}
}

// A client's connection ends when its certificate expires.
func TestConnectionsEndWithTheirCertificates(t *testing.T) {
	s, dial := serve(t, newFakeNode(t))
	c := dial("ada")
	s.clients.disconnectExpired(time.Now().Add(30 * time.Minute))
	answer[*wire.Pong](c, &wire.Ping{})
	s.clients.disconnectExpired(time.Now().Add(2 * time.Hour))
	m, _, err := c.read()
	if away, ok := m.(*wire.GoAway); !ok || away.Code != wire.CodeUnauthenticated {
		t.Errorf("then came %+v, %v", m, err)
	}
	if m, _, err := c.read(); err == nil {
		t.Errorf("the connection goes on with %+v", m)
	}
}

// A node that leads a group can write any entry into the log. Replicas cannot tell whether anybody has asked for it,
// and docs/reference/threat-model.md says so.
func TestForgedEntryIsApplied(t *testing.T) {
	n := newFakeNode(t)
	id, done := n.newBox(t, "owner", "a.b"), make(outcome, 1)
	command := machine.MailboxDelete{Principal: "nobody", Mailbox: id}
	if err := n.mail.ProposeNow(node.NewCommand(command.Append, done)); err != nil {
		t.Fatal(err)
	}
	<-done
	if _, err := n.mail.Lookup(id); err == nil {
		t.Error("the mailbox is still there: docs/reference/threat-model.md can promise more")
	}
}

// TestListingEndsWhenRightsGoStale checks that a listing fails when the node can no longer decide rights, instead of
// leaving mailboxes out.
func TestListingEndsWhenRightsGoStale(t *testing.T) {
	n := newFakeNode(t)
	s := n.server()
	g, c := s.mail[0], &caller{server: s, principal: "owner"}
	n.mail.apply(t, boxesOf("owner", "a", "b"))
	goStale := func() error { n.stale.Store(true); return nil }
	q := query{groups: c.server.mail, in: storage.AllNames(), limit: 3, step: goStale}
	if got, _, err := c.listVisibleMailboxes(q); !errors.Is(err, errStale) {
		t.Errorf("listed %d mailboxes, %v", len(got), err)
	}

	if _, err := c.authorizeByName(g, "none", wire.ActionStat); !errors.Is(err, errStale) {
		t.Errorf("a mailbox that is not there: %v", err)
	}
	item := &wire.MailboxNew{Name: "new.box", ID: [16]byte{1}}
	if code, _, err := checkCreate(&request{caller: c}, g, item, g.Rows().MailboxByName); !errors.Is(err, errStale) {
		t.Errorf("create: %v, %v", code, err)
	}
	n.stale.Store(false)
	code, _, err := checkCreate(&request{caller: c}, g, item, g.Rows().MailboxByName)
	if err != nil || code != wire.CodePermissionDenied {
		t.Errorf("create when fresh: %v, %v", code, err)
	}
}

// TestDeadlinesAreFoundBesideServing checks that a new leader can serve, and can stop leading, while it still reads the
// deadlines of leases from the rows.
func TestDeadlinesAreFoundBesideServing(t *testing.T) {
	n := newFakeNode(t)
	now, box := n.NowMillis(), n.newBox(t, "p", "b")
	n.mail.apply(t, &machine.Lease{
		Principal: "p", Mailbox: box, Lease: [8]byte{4}, MaxMessages: 1, MaxBytes: 1 << 20, LeaseMillis: 5000,
	})
	g := n.server().mail[0]

	// Holding this lock stops the search at the first deadline that it finds.
	g.deadlines.mu.Lock()
	led, lost := make(chan struct{}), make(chan struct{})
	go func() {
		g.handleLeaderChange(true)
		close(led)
		g.handleLeaderChange(false)
		close(lost)
	}()
	await(t, "the beginning of a term", led)
	waiting := &receiver{}
	for g.waits.join(box, waiting) {
		g.waits.leave(box, waiting)
		time.Sleep(time.Millisecond)
	}
	g.deadlines.mu.Unlock()
	await(t, "the end of a term", lost)
	if due := g.deadlines.popDue(now+10_000, 10); len(due) != 0 {
		t.Errorf("%d deadlines are kept of a term that is over", len(due))
	}

	g.handleLeaderChange(true)
	g.search.work.Wait()
	if due := g.deadlines.popDue(now+4999, 10); len(due) != 0 {
		t.Error("a deadline comes too early")
	}
	if due := g.deadlines.popDue(now+5000, 10); len(due) != 1 || due[0] != box {
		t.Errorf("due are %x", due)
	}
	if g.loadDeadlines(func() bool { return true }); len(g.deadlines.nearest) != 0 {
		t.Error("a search that is over goes on")
	}
}

func await(t *testing.T, what string, c <-chan struct{}) {
	t.Helper()
	select {
	case <-c:
	case <-time.After(5 * time.Minute):
		t.Fatalf("waited for %s in vain", what)
	}
}

func TestLeaseTimeLeft(t *testing.T) {
	n := newFakeNode(t)
	g, now := n.server().mail[0], n.NowMillis()
	for _, x := range []struct {
		deadline int64
		want     uint32
	}{
		{now + 30_000, 30_000}, {now + 1, 1}, {now, 0}, {now - 1000, 0},
		{now + wire.LeaseMaxMillis + 5, wire.LeaseMaxMillis}, // the most that the protocol allows
	} {
		if got := g.millisLeft(x.deadline); got != x.want {
			t.Errorf("%d ms from now: %d, not %d", x.deadline-now, got, x.want)
		}
	}
	// The lease has ended, so another receiver may have its messages by now.
	late := &machine.Outcome{Deadline: now - 1}
	m, passed, err := g.buildDelivery(nil, wire.MailboxRef{}, late, make([]machine.Delivery, 7))
	if m != nil || passed != 7 || err != nil {
		t.Errorf("of a lease that is over comes %v, %d, %v", m, passed, err)
	}
}

func TestPingIntervalGrowsWithConnections(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, test := range []struct {
		connections, cpus int
		least, most       uint32
	}{
		{2000, 2, 0, 0},
		{10_000, 16, 0, 0},
		{10_000, 2, 7500, 12_500},
		{16_000, 1, 15_000, 25_000},
	} {
		runtime.GOMAXPROCS(test.cpus)
		s := &Server{node: newFakeNode(t), clients: &listener{conns: map[*conn]struct{}{}}}
		for range test.connections {
			s.clients.conns[new(conn)] = struct{}{}
		}
		var got []uint32
		for range 200 {
			reply, err := handlePing(&request{caller: &caller{server: s}}, new(wire.Ping))
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, reply.(*wire.Pong).IntervalMillis())
		}
		least, most := slices.Min(got), slices.Max(got)
		if least < test.least || most > test.most || most-least < (test.most-test.least)/2 {
			t.Errorf("%+v: the intervals range from %d to %d ms", test, least, most)
		}
	}
}
