package machine

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// priorityLetters has a letter for each priority, at the index of its number.
const priorityLetters = "nlhu"

// priorityBox is a mailbox that remembers the priority of each message.
type priorityBox struct {
	*limitBox
	sent string
}

func newPriorityBox(t *testing.T) *priorityBox {
	b := &priorityBox{limitBox: newLimitBox(t)}
	b.run(&Raise{Level})
	return b
}

// sendAll sends one message for each letter.
func (b *priorityBox) sendAll(letters string) {
	c := b.send(len(letters), 1, 60)
	for i := range letters {
		if p := storage.Priority(strings.IndexByte(priorityLetters, letters[i])); p != storage.PriorityNormal {
			c.Items[i].Rules = &storage.Rules{Priority: p}
		}
	}
	b.run(c)
	b.sent += letters
}

// take leases up to n messages, and returns their letters.
func (b *priorityBox) take(n uint32) (letters string) {
	for _, d := range b.run(b.lease(n))[0].Deliveries {
		letters += b.sent[d.Seq-1 : d.Seq]
	}
	return letters
}

// The order of delivery is the same for every size of a lease, and no priority is passed over more than 15 times.
func TestPriorityOrder(t *testing.T) {
	times := strings.Repeat
	for _, c := range []struct{ sent, want string }{
		{"lnhulnhu", "uuhhnnll"},
		{"ll" + times("n", 31), times("n", 15) + "l" + times("n", 15) + "ln"},
		{"nn" + times("u", 31), times("u", 15) + "n" + times("u", 15) + "nu"},
		{"llnnhh" + times("u", 31), times("u", 15) + "lnh" + times("u", 13) + "lunuhu"},
	} {
		for _, size := range []uint32{1, 7, 100} {
			b, got := newPriorityBox(t), ""
			b.sendAll(c.sent)
			for more := b.take(size); more != ""; more = b.take(size) {
				got += more
			}
			if got != c.want {
				t.Errorf("%s in leases of %d came as %s, want %s", c.sent, size, got, c.want)
			}
			if s, err := written(t, b.m).MailboxState(1); err != nil || s.Passed != (storage.PassedOver{}) ||
				s.Features != (storage.FeatureCounts{}) {
				t.Errorf("nothing is ready, but the state row has %+v and %+v: %v", s.Passed, s.Features, err)
			}
		}
	}
}

// Under a flood of every priority, each gets at least one of any 20 consecutive deliveries.
func TestPriorityBound(t *testing.T) {
	b := newPriorityBox(t)
	b.sendAll(strings.Repeat("lnhu", 1000))
	got := b.take(1000)
	for _, letter := range priorityLetters {
		for between := range strings.SplitSeq(got, string(letter)) {
			if len(between) >= 20 {
				t.Fatalf("%c waits for %s", letter, between)
			}
		}
	}
}

// Urgent messages that arrive one by one starve nobody either, even if the node restarts after each.
func TestPriorityTrickle(t *testing.T) {
	b, got := newPriorityBox(t), ""
	b.sendAll("n")
	for range MaxPassedOver + 1 {
		b.sendAll("u")
		got += b.take(1)
		written(t, b.m)
		var err error
		if b.m, err = OpenMail(b.m.stores, 1, 0); err != nil {
			t.Fatal(err)
		}
	}
	if want := strings.Repeat("u", MaxPassedOver) + "n"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// An urgent message that overtakes a long backlog leaves the backlog in the queue.
func TestPriorityParksNoBacklog(t *testing.T) {
	b := newPriorityBox(t)
	b.sendAll(strings.Repeat("n", int(farBehind+2)*storage.PageSeqs) + "u")
	got := b.take(2)
	if s, err := written(t, b.m).MailboxState(1); err != nil || got != "un" || s.Parked.Ready != 0 {
		t.Errorf("got %s, and %d ready messages are parked: %v", got, s.Parked.Ready, err)
	}
}

// A receiver with one handler gets an urgent message before an older one. Its crash must not count as a failure of the
// older message, which it has not begun.
func TestPriorityBlame(t *testing.T) {
	b := newPriorityBox(t)
	b.sendAll("nu")
	lease := b.lease(2)
	lease.Workers, lease.Blame = 1, storage.BlameShared
	b.run(lease)
	b.log.now += DefaultLeaseMillis
	b.run(&Expire{Mailbox: boxID(1), Ranges: everyMessage})
	again := b.run(b.lease(2))[0].Deliveries
	wrong := func(d Delivery) bool { return d.Failures > 0 || d.Crashes != 1 }
	if len(again) != 2 || slices.ContainsFunc(again, wrong) {
		t.Errorf("both messages should count a crash and no failure: %+v", again)
	}
}

// Below level 4, a command with rules has no effect at all, as on a replica that does not know rules.
func TestRulesNeedTheirLevel(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{levelRules - 1})
	plain, urgent := b.send(1, 1, 60), b.send(1, 1, 60)
	rules := &storage.Rules{Priority: storage.PriorityUrgent}
	urgent.Items[0].Rules = rules
	imported := &Import{Principal: "ada", Mailbox: boxID(1), Source: id16(1), Items: []ImportItem{
		{Seq: 1, Epoch: 1, NotAfterMinutes: minutes(testNow) + 60, Rules: rules, Record: make([]byte, 80)},
	}}
	for _, o := range b.run(urgent, &Fanout{Shared: []byte("body"), Sends: []Send{*plain, *urgent}}, imported) {
		if o.Code != CodeUnsupported {
			t.Errorf("the outcome is %+v", o)
		}
	}
	if o := b.run(b.lease(9))[0]; o.Empty != EmptyNothing {
		t.Errorf("something was stored: %+v", o)
	}
}

// prioritize gives the items of some sends priorities, and seldom does so before the group's level allows it.
func (g *generator) prioritize(c *Send) {
	if g.IntN(4) > 0 || len(g.twin.raised)+1 < levelRules && g.IntN(10) > 0 {
		return
	}
	usual := g.IntN(4)
	for i := range c.Items {
		p := storage.Priority(usual)
		if g.IntN(3) == 0 {
			p = storage.Priority(g.IntN(4))
		}
		if p != storage.PriorityNormal && c.Items[i].Rules == nil {
			c.Items[i].Rules = &storage.Rules{Priority: p}
		}
	}
}

func hasRules(c Send) bool {
	return slices.ContainsFunc(c.Items, func(it SendItem) bool { return it.Rules != nil })
}

// rank returns 0 for an urgent message, and so on up to 3 for a low one.
func (m *twinMessage) rank() int {
	return strings.IndexByte("uhnl", priorityLetters[m.rules.Priority])
}

// inLeaseOrder yields the ready messages that a lease command can get. The caller leases each, lets it expire, or
// stops.
func (b *twinBox) inLeaseOrder(c *Lease) func(func(*twinMessage) bool) {
	var queues [4]twinQueue
	for _, m := range b.messages {
		if m.state == twinReady && c.EpochLow <= m.Epoch && m.Epoch <= c.EpochHigh {
			queues[m.rank()][m.lane] = append(queues[m.rank()][m.lane], m)
		}
	}
	return func(yield func(*twinMessage) bool) {
		for {
			var next [4]*twinMessage
			turn := -1
			for rank := range queues {
				next[rank] = b.nextByLanes(&queues[rank], rank)
				if next[rank] != nil && (turn < 0 || b.passed[rank] == 15) {
					turn = rank
				}
			}
			if turn < 0 {
				return
			}
			m, q := next[turn], &queues[turn]
			lane, more := m.lane, yield(m)
			if m.state == twinLeased {
				b.passed[turn] = 0
				for rank := turn + 1; rank < len(queues); rank++ {
					if next[rank] != nil {
						b.passed[rank]++
					}
				}
				b.countLaneTurn(q, turn, lane)
			}
			if lane != 0 {
				b.forgetLanes()
			}
			if !more {
				return
			}
			q[lane] = q[lane][1:]
		}
	}
}

// twinQueue has the ready messages of one priority in the main lane and in the two retry lanes, oldest first.
type twinQueue [3][]*twinMessage

// twinLanes is the state of the retry lanes of one priority.
type twinLanes struct {
	swapped bool // lane 2 is being emptied, and lane 1 fills
	passed  int  // messages of the main lane since the last retry
}

func (l twinLanes) roles() (emptying, filling int) {
	if l.swapped {
		return 2, 1
	}
	return 1, 2
}

// keepsComingBack reports whether a message that has had so many attempts loses its place.
func (b *twinBox) keepsComingBack(m *twinMessage, attempts uint32) bool {
	return b.level >= 8 && (attempts >= 3 || m.handedBack)
}

// nextByLanes moves the first messages of the main lane to a retry lane if they keep coming back, and returns the
// message whose turn it is, or nil.
func (b *twinBox) nextByLanes(q *twinQueue, rank int) *twinMessage {
	emptying, filling := b.lanes[rank].roles()
	for ; len(q[0]) > 0 && b.keepsComingBack(q[0][0], q[0][0].Attempts); q[0] = q[0][1:] {
		q[0][0].lane, q[0][0].parked = filling, true
		q[filling] = append(q[filling], q[0][0])
		slices.SortFunc(q[filling], func(x, y *twinMessage) int { return cmp.Compare(x.Seq, y.Seq) })
	}
	order := []int{0, emptying, filling}
	if b.lanes[rank].passed >= 10 {
		order = []int{emptying, filling, 0}
	}
	for _, lane := range order {
		if len(q[lane]) > 0 {
			return q[lane][0]
		}
	}
	return nil
}

// countLaneTurn records that a message of a lane was leased.
func (b *twinBox) countLaneTurn(q *twinQueue, rank, lane int) {
	l := &b.lanes[rank]
	if _, filling := l.roles(); lane != 0 {
		l.passed, l.swapped = 0, l.swapped != (lane == filling)
	} else if len(q[1])+len(q[2]) > 0 {
		l.passed++
	}
}

// forgetLanes takes the messages that are not ready out of the retry lanes, and resets the lanes if all are empty.
func (b *twinBox) forgetLanes() {
	used := false
	for _, m := range b.messages {
		if m.state != twinReady {
			m.lane = 0
		}
		used = used || m.lane != 0
	}
	if !used {
		b.lanes = [4]twinLanes{}
	}
}

// forgetPassed resets the count of each priority that has no ready message, and the empty retry lanes.
func (b *twinBox) forgetPassed() {
	b.forgetLanes()
	for rank, n := range b.passed {
		ready := func(m *twinMessage) bool { return m.state == twinReady && m.rank() == rank }
		if n > 0 && !slices.ContainsFunc(b.messages, ready) {
			b.passed[rank] = 0
		}
	}
}

// forgetWorkOrder treats all messages of a receiver as being handled if their priorities differ, or if one may
// have come from a retry lane.
func (b *twinBox) forgetWorkOrder(of *twinMessage) {
	held := func(m *twinMessage) bool {
		return m.state == twinLeased && m.principal == of.principal && m.receiver == of.receiver
	}
	other := func(m *twinMessage) bool {
		return held(m) && (m.rules.Priority != of.rules.Priority || m.parked && b.keepsComingBack(m, m.Attempts-1))
	}
	if of.workers > 0 && slices.ContainsFunc(b.messages, other) {
		for _, m := range b.messages {
			if held(m) {
				m.workers = 0
			}
		}
	}
}

// checkPriorities compares the counts of a state row with the twin's messages.
func checkPriorities(t *testing.T, s *storage.MailboxState, b *twinBox) {
	t.Helper()
	var ready [4]uint64
	for _, m := range b.messages {
		if m.state == twinReady {
			ready[m.rank()]++
		}
	}
	f, p := s.Features, s.Passed
	mustEqual(t, "ready by priority", []uint64{f.Urgent, f.High, f.Low}, []uint64{ready[0], ready[1], ready[3]})
	mustEqual(t, "passed over", [4]int{0, int(p.High), int(p.Normal), int(p.Low)}, b.passed)
}
