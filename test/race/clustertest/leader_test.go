package clustertest

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// ledger is what a sender of counted messages knows about them.
type ledger struct {
	acked map[uint64]uint64 // sequence number by counter
}

// stream sends one message after the other until stop is true, and repeats each until it is stored, whatever happens to
// the cluster. It checks that the node refuses a message only with a code that lets it be sent again.
func stream(c *Cluster, t testing.TB, principal, mailbox string, s *Sender, stop *atomic.Bool) *ledger {
	l := &ledger{acked: map[uint64]uint64{}}
	var conn *Conn
	for !stop.Load() {
		m := s.Batch(Sealed(200))
		for stuck := time.Now().Add(Patience); ; {
			if time.Now().After(stuck) {
				t.Error("a message cannot be sent any more")
				return l
			}
			if conn == nil {
				conn = tryLeading(c, principal, c.GroupOf(mailbox))
				if conn == nil {
					time.Sleep(5 * time.Millisecond)
					continue
				}
			}
			answer, err := conn.TryCall(m)
			if err != nil {
				conn.Close()
				conn = nil
				continue
			}
			if reply, ok := answer.(*wire.SendReply); ok && reply.Runs[0].Code == wire.CodeOK {
				l.acked[s.Counter] = reply.Runs[0].Seq
				break
			}
			f, ok := answer.(*wire.Failure)
			if !ok || !f.Code.Retryable() {
				t.Errorf("a send was answered by %+v", answer)
				return l
			}
			conn.Close()
			conn = nil
		}
	}
	if conn != nil {
		conn.Close()
	}
	return l
}

// tryLeading connects to the leader of a group. It returns nil if that fails.
func tryLeading(c *Cluster, principal string, group uint16) *Conn {
	for _, node := range c.Up() {
		conn := c.TryDial(principal, node)
		if conn == nil {
			continue
		}
		m, _ := conn.TryCall(&wire.SlotMap{})
		if slots, ok := m.(*wire.SlotMapReply); ok { // a node that is stopping may refuse
			for _, l := range slots.Leaders {
				if l.Group == group && l.Node == node {
					return conn
				}
			}
		}
		conn.Close()
	}
	return nil
}

// TestTransferInMidSend moves the leadership while messages are sent. Each message must be stored once, and nothing
// acknowledged may be lost.
func TestTransferInMidSend(t *testing.T) { Simulate(t, testTransferInMidSend) }

func testTransferInMidSend(t *testing.T) {
	c := StartCluster(t, 3, 1, nil)
	box := c.Owned(t, "mover", "move.box")
	var stop atomic.Bool
	var senders sync.WaitGroup
	ledgers := make([]*ledger, 4)
	for i := range ledgers {
		s := NewSender(box)
		senders.Go(func() { ledgers[i] = stream(c, t, "mover", "move.box", s, &stop) })
	}
	group := c.GroupOf("move.box")
	for range 3 {
		time.Sleep(200 * time.Millisecond) // The senders get up to speed.
		leader := c.LeaderOf(t, group)
		// A node that is shut down first hands its leaderships over, and tells its clients.
		if err := c.Stop(leader); err != nil {
			t.Error(err)
		}
		Eventually(t, "another leader", func() bool { return c.LeaderOf(t, group) != leader })
		if err := c.Start(leader); err != nil {
			t.Fatal(err)
		}
	}
	stop.Store(true)
	senders.Wait()
	checkAll(c, t, "mover", "move.box", box, ledgers)
}

// TestKillsInMidSend kills the leader again and again while messages are sent.
func TestKillsInMidSend(t *testing.T) { Simulate(t, testKillsInMidSend) }

func testKillsInMidSend(t *testing.T) {
	c := StartCluster(t, 3, 1, nil)
	box := c.Owned(t, "killer", "kill.box")
	var stop atomic.Bool
	var senders sync.WaitGroup
	ledgers := make([]*ledger, 2)
	for i := range ledgers {
		s := NewSender(box)
		senders.Go(func() { ledgers[i] = stream(c, t, "killer", "kill.box", s, &stop) })
	}
	group := c.GroupOf("kill.box")
	for range 2 {
		time.Sleep(200 * time.Millisecond) // The senders get up to speed.
		leader := c.LeaderOf(t, group)
		c.Kill(leader)
		Eventually(t, "another leader", func() bool { return c.LeaderOf(t, group) != leader })
		if err := c.Start(leader); err != nil {
			t.Fatal(err)
		}
	}
	stop.Store(true)
	senders.Wait()
	checkAll(c, t, "killer", "kill.box", box, ledgers)
}

// checkAll receives and acknowledges everything in a mailbox. Every acknowledged message must be there once, under its
// sequence number and in the order of its sender.
func checkAll(c *Cluster, t *testing.T, principal, mailbox string, box wire.MailboxRef, ledgers []*ledger) {
	t.Helper()
	conn := c.Leading(t, principal, mailbox)
	bySeq := map[uint64][16]byte{}
	last := map[[8]byte]uint64{}
	for {
		m := Pull(box)
		m.WaitMillis = 200
		d := Retry[*wire.Deliver](t, conn, m)
		if len(d.Items) == 0 {
			break
		}
		for i := range d.Items {
			h := &d.Items[i].Header
			if _, twice := bySeq[d.Items[i].Seq]; twice {
				t.Errorf("number %d came twice", d.Items[i].Seq)
			}
			bySeq[d.Items[i].Seq] = h.ID
			if before := last[h.Producer()]; h.Counter() <= before {
				t.Errorf("counter %d of a producer came after %d", h.Counter(), before)
			}
			last[h.Producer()] = h.Counter()
		}
		conn.Call(Ack(d, Seqs(d)...))
	}
	messages := 0
	for _, l := range ledgers {
		messages += len(l.acked)
		for counter, seq := range l.acked {
			if id, ok := bySeq[seq]; !ok || wire.CountedID([8]byte(id[:8]), counter) != id {
				t.Errorf("the message with counter %d, acknowledged as number %d, is lost", counter, seq)
			}
		}
	}
	if messages == 0 || messages != len(bySeq) {
		t.Errorf("%d messages were acknowledged, %d are there", messages, len(bySeq))
	}
	t.Logf("%d messages", messages)
}

// TestWaitersLearnOfANewLeader checks that a node that no longer leads ends the pulls and subscriptions that wait
// there, with a hint to the new leader.
func TestWaitersLearnOfANewLeader(t *testing.T) { Simulate(t, testWaitersLearnOfANewLeader) }

func testWaitersLearnOfANewLeader(t *testing.T) {
	c := StartCluster(t, 3, 1, nil)
	box := c.Owned(t, "waiter", "wait.box")
	group := c.GroupOf("wait.box")
	conn := c.Leading(t, "waiter", "wait.box")
	sub := conn.Request(Subscribe(box))
	waiting := Pull(box)
	waiting.WaitMillis = 60_000
	pulling := conn.Request(waiting)
	conn.Call(&wire.Ping{})
	before := c.LeaderOf(t, group)
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	ended := make(chan error, 1)
	b := c.Take(before)
	go func() { ended <- b.Shutdown(ctx) }()
	end := Expect[*wire.SubscriptionEnd](t, conn.Answer(sub))
	f := Expect[*wire.Failure](t, conn.Answer(pulling))
	if end.Code != f.Code || end.Code != wire.CodeNotLeader && end.Code != wire.CodeShuttingDown {
		t.Errorf("ended with %v and %v", end.Code, f.Code)
	}
	if end.Code == wire.CodeNotLeader && (end.Leader.Node == before || f.Leader.Node == before) {
		t.Errorf("the hint is %+v", end.Leader)
	}
	goaway := false
	for {
		f, err := conn.Read()
		if err != nil {
			if !IsEnd(err) {
				t.Error(err)
			}
			break
		}
		if away, ok := f.Message.(*wire.GoAway); ok {
			goaway = away.Code == wire.CodeShuttingDown
		}
	}
	for _, f := range conn.Early {
		if away, ok := f.Message.(*wire.GoAway); ok {
			goaway = away.Code == wire.CodeShuttingDown
		}
	}
	if !goaway {
		t.Error("the node went without a goaway")
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// TestLeaseRunsOutUnderANewLeader checks that a node that begins to lead knows all leases, even those that it has only
// in memory.
func TestLeaseRunsOutUnderANewLeader(t *testing.T) { Simulate(t, testLeaseRunsOutUnderANewLeader) }

func testLeaseRunsOutUnderANewLeader(t *testing.T) {
	c := StartCluster(t, 3, 1, nil)
	box := c.Owned(t, "heir", "heir.box")
	conn := c.Leading(t, "heir", "heir.box")
	NewSender(box).Put(conn, 2)
	first := Pull(box)
	first.LeaseMillis = 3_000
	if d := Expect[*wire.Deliver](t, conn.Call(first)); len(d.Items) != 2 {
		t.Fatalf("leased %v", Seqs(d))
	}
	c.Kill(c.LeaderOf(t, c.GroupOf("heir.box")))
	waiting := Pull(box)
	waiting.WaitMillis = 40_000 // The lease gets a grace.
	again := Expect[*wire.Deliver](t, c.Leading(t, "heir", "heir.box").Call(waiting))
	if !slices.Equal(Seqs(again), []uint64{1, 2}) || !slices.Equal(attempts(again), []uint32{2, 2}) {
		t.Errorf("came again: %v, attempts %v", Seqs(again), attempts(again))
	}
}

// TestDelayOutlivesItsLeader checks that a message with a delay comes when it is due, and not before, although its
// leader was lost and nothing else happens in the cluster.
func TestDelayOutlivesItsLeader(t *testing.T) { Simulate(t, testDelayOutlivesItsLeader) }

func testDelayOutlivesItsLeader(t *testing.T) {
	c := StartCluster(t, 3, 1, nil)
	box := c.Owned(t, "later", "later.box")
	conn := c.Leading(t, "later", "later.box")
	due := time.Now().Add(5 * time.Second).UnixMilli()
	Eventually(t, "a delayed message", func() bool { // which the cluster takes once it has seen all nodes
		m := NewSender(box).Batch(Sealed(50))
		item := &m.Items[0]
		minute := binary.BigEndian.AppendUint32(nil, uint32(due/60_000))
		item.Header.Options = item.Header.Options.Set(wire.HeaderNotBefore|wire.OptionCritical, minute)
		item.SetDue(due)
		return Retry[*wire.SendReply](t, conn, m).Runs[0].Code == wire.CodeOK
	})
	c.Kill(c.LeaderOf(t, c.GroupOf("later.box")))
	waiting := Pull(box)
	waiting.WaitMillis = 60_000
	d := Expect[*wire.Deliver](t, c.Leading(t, "later", "later.box").Call(waiting))
	if early := due - time.Now().UnixMilli(); len(d.Items) != 1 || early > 0 {
		t.Errorf("%d messages came, %d ms early", len(d.Items), early)
	}
}

// TestRestartOfAll ends all nodes at once and starts them again. Acknowledged messages must be there, and messages that
// were acked must not come again.
func TestRestartOfAll(t *testing.T) { Simulate(t, testRestartOfAll) }

func testRestartOfAll(t *testing.T) {
	c := StartCluster(t, 3, 2, nil)
	boxes := map[string]wire.MailboxRef{}
	for i := range 4 {
		name := fmt.Sprintf("restart.b%d", i)
		boxes[name] = c.Owned(t, "restarter", name)
	}
	held := map[string]*wire.Deliver{}
	for name, box := range boxes {
		conn := c.Leading(t, "restarter", name)
		NewSender(box).Put(conn, 20)
		m := Pull(box)
		m.MaxMessages, m.LeaseMillis = 10, 60_000
		d := Expect[*wire.Deliver](t, conn.Call(m))
		if got := Codes(t, conn.Call(Ack(d, 1, 2, 3, 7))); !slices.Equal(got, []wire.Code{0, 0, 0, 0}) {
			t.Fatalf("ack: %v", got)
		}
		held[name] = d
		conn.Close()
	}
	for _, how := range []func(){func() { c.Kill() }, func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	}} {
		how()
		if err := c.Start(c.Names...); err != nil {
			t.Fatal(err)
		}
	}
	for name, box := range boxes {
		conn := c.Leading(t, "restarter", name)
		d := Retry[*wire.Deliver](t, conn, Pull(box))
		if got := Seqs(d); !slices.Equal(got, []uint64{11, 12, 13, 14, 15, 16, 17, 18, 19, 20}) {
			t.Errorf("%s: free messages are %v", name, got)
		}
		// The earlier lease still holds, and so do its acks.
		if got := Codes(t, conn.Call(Ack(held[name], 1, 4, 5, 7))); !slices.Equal(got, []wire.Code{0, 0, 0, 0}) {
			t.Errorf("%s: ack under the lease from before: %v", name, got)
		}
		conn.Call(Nack(held[name], wire.NackRelease, 6, 8, 9, 10))
		if got := Seqs(Expect[*wire.Deliver](t, conn.Call(Pull(box)))); !slices.Equal(got, []uint64{6, 8, 9, 10}) {
			t.Errorf("%s: what was given back is %v", name, got)
		}
	}
	c.Logs.Errors(t)
}

// TestLeadershipGoesHome checks that a node that was away leads its groups again.
func TestLeadershipGoesHome(t *testing.T) { Simulate(t, testLeadershipGoesHome) }

func testLeadershipGoesHome(t *testing.T) {
	c := StartCluster(t, 3, 2, func(o *broker.Options) {
		o.Testing.LeadAfter = time.Second
		if o.Node == "n2" {
			o.Members = slices.Clone(o.Members)
			slices.Reverse(o.Members) // the order in a configuration does not matter
		}
	})
	home := func(group uint16) string { return c.Names[int(group)%len(c.Names)] }
	away := home(1)
	c.Kill(away)
	Eventually(t, "another leader", func() bool { return c.LeaderOf(t, 1) != away })
	if err := c.Start(away); err != nil {
		t.Fatal(err)
	}
	atHome := func() bool {
		for group := range uint16(3) {
			if c.LeaderOf(t, group) != home(group) {
				return false
			}
		}
		return true
	}
	Eventually(t, "leaderships that stay at home", func() bool {
		if !atHome() {
			return false
		}
		time.Sleep(3 * time.Second)
		return atHome()
	})
	c.Logs.Errors(t)
}

// TestTimeMovesByItself checks that a tick moves the time by which messages expire when nothing else does.
func TestTimeMovesByItself(t *testing.T) { Simulate(t, testTimeMovesByItself) }

func testTimeMovesByItself(t *testing.T) {
	c := StartCluster(t, 1, 1, func(o *broker.Options) { o.Testing.TickEvery = 200 * time.Millisecond })
	for range 3 {
		before := c.Node("n1").Mail(1).TimeMillis()
		Eventually(t, "a tick", func() bool { return c.Node("n1").Mail(1).TimeMillis() > before })
	}
}

// Whichever node is asked, and however often leaders change, a term has only one leader. Clients rely on that: they
// believe the latest term.
func TestOneLeaderOfATerm(t *testing.T) { Simulate(t, testOneLeaderOfATerm) }

func testOneLeaderOfATerm(t *testing.T) {
	c := StartCluster(t, 3, 1, nil)
	var mu sync.Mutex
	leaders, stop := map[uint64]map[string]bool{}, make(chan struct{})
	var all sync.WaitGroup
	for _, name := range c.Names {
		conn := c.Dial(t, name, "looker")
		all.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				m, ok := conn.Call(&wire.SlotMap{}).(*wire.SlotMapReply)
				if !ok {
					continue
				}
				mu.Lock()
				for _, l := range m.Leaders {
					if leaders[l.Term] == nil {
						leaders[l.Term] = map[string]bool{}
					}
					if l.Group == 1 {
						leaders[l.Term][l.Node] = true
					}
				}
				mu.Unlock()
			}
		})
	}
	seen := func() int {
		mu.Lock()
		defer mu.Unlock()
		return len(leaders)
	}
	for n := 0; n < 40 || seen() < 10; n++ { // a busy machine lets fewer of them through
		c.Node(c.LeaderOf(t, 1)).GiveAway()
	}
	close(stop)
	all.Wait()
	for term, of := range leaders {
		if len(of) > 1 {
			t.Errorf("term %d has the leaders %v", term, of)
		}
	}
}

// A leader whose open file limit admits no client hands its groups over. It gets them back only with a higher limit.
func TestLeaderWithoutRoomForClientsHandsOver(t *testing.T) {
	Simulate(t, testLeaderWithoutRoomForClientsHandsOver)
}

func testLeaderWithoutRoomForClientsHandsOver(t *testing.T) {
	const group, home = 1, "n2"
	var limit atomic.Int64
	limit.Store(1 << 20)
	c := StartCluster(t, 3, 1, func(o *broker.Options) {
		o.Testing.LeadAfter = time.Second
		if o.Node == home {
			o.Testing.FileLimit = func() int { return int(limit.Load()) }
		}
	})
	atHome := func() bool { return c.LeaderOf(t, group) == home }
	Eventually(t, "the preferred leader", atHome)

	limit.Store(57)
	Eventually(t, "another leader", func() bool { return !atHome() })
	for range 100 {
		time.Sleep(100 * time.Millisecond)
		if atHome() {
			t.Fatal("the group went back to a node that admits no client")
		}
	}

	limit.Store(1 << 20)
	Eventually(t, "the preferred leader again", atHome)
}
