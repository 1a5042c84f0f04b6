package clustertest

import (
	"fmt"
	"slices"
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// patternSub is a subscription by pattern, with all that it was told.
type patternSub struct {
	*Conn
	id, probe uint32
	wire.PatternMatches
}

func byPattern(c *Conn, pattern string, receiver byte) *patternSub {
	m := &wire.PatternSubscribe{Group: 1, Pattern: pattern, Receiver: [16]byte{receiver}, Resumes: true}
	return &patternSub{Conn: c, id: c.Request(m)}
}

// ask gives credit, and returns the frame that answers its probe.
func (s *patternSub) ask(m wire.PatternCredit) *wire.DeliverMany {
	s.T.Helper()
	s.probe++
	m.Probe = s.probe
	s.Send(s.id, &m)
	var earlier []wire.Deliver
	for {
		answer := s.Answer(s.id)
		if m, ok := answer.(*wire.PatternMatches); ok {
			s.Left, s.Held, s.Found = append(s.Left, m.Left...), append(s.Held, m.Held...), append(s.Found, m.Found...)
			continue
		}
		d := Expect[*wire.DeliverMany](s.T, answer)
		if earlier = append(earlier, d.Deliveries...); d.Probe == s.probe {
			d.Deliveries = earlier
			return d
		}
	}
}

// join joins what is found, with the epochs from one on, and returns the names.
func (s *patternSub) join(from uint32) (names []string) {
	s.T.Helper()
	var m wire.PatternCredit
	s.ask(m)
	for _, f := range s.Found {
		names, m.Joins = append(names, f.Name), append(m.Joins, wire.Join{ID: f.ID, EpochLow: from, EpochHigh: 999})
	}
	s.Found = nil
	s.ask(m)
	slices.Sort(names)
	return names
}

func (s *patternSub) get(n uint32) *wire.DeliverMany {
	s.T.Helper()
	return s.ask(wire.PatternCredit{Messages: n, Bytes: 1 << 20})
}

func itemCounts(m *wire.DeliverMany) (counts []int) {
	for _, d := range m.Deliveries {
		counts = append(counts, len(d.Items))
	}
	return counts
}

func TestPatternsOnTheWire(t *testing.T) {
	t.Parallel()
	run := func(name string, test func(*testing.T, *Cluster)) {
		SimulateSubtest(t, name, func(t *testing.T) {
			c := StartCluster(t, 1, 1, nil)
			c.Grant(t, "owner", wire.ActionManage, ">")
			test(t, c)
		})
	}
	// fill makes mailboxes, and puts so many messages into the first ones.
	fill := func(t *testing.T, c *Cluster, prefix string, n int, messages ...int) (*Conn, []wire.MailboxRef) {
		conn := c.Leader(t, "owner", 1)
		var boxes []wire.MailboxRef
		var items []wire.MailboxNew
		for i := range n {
			item := wire.MailboxNew{Name: fmt.Sprint(prefix, ".", i), ID: Random16()}
			items = append(items, item)
			boxes = append(boxes, wire.MailboxRef{Slot: wire.SlotOf(item.Name), ID: item.ID})
		}
		for part := range slices.Chunk(items, wire.CreateItems) {
			Retry[*wire.MailboxCreateReply](t, conn, &wire.MailboxCreate{Items: part})
		}
		for i, n := range messages {
			NewSender(boxes[i]).Put(conn, n)
		}
		return conn, boxes
	}

	run("SearchAmongManyNames", func(t *testing.T, c *Cluster) {
		conn, boxes := fill(t, c, "wide", 1030, 1)
		NewSender(boxes[999]).Put(conn, 1) // the last name
		PrintsAs(t, "[wide.0 wide.999]", byPattern(conn, "wide.*", 1).join(0))
	})
	run("OneRoundAndOneAckForAll", func(t *testing.T, c *Cluster) {
		conn, _ := fill(t, c, "round", 3, 50, 2, 2)
		s := byPattern(conn, "round.>", 1)
		PrintsAs(t, "[round.0 round.1 round.2]", s.join(0))
		first := s.get(6)
		PrintsAs(t, "[2 2 2] 1 0", itemCounts(first), first.Waiting, first.Returned)
		var acks wire.AckMany
		for _, d := range first.Deliveries {
			PrintsAs(t, "true", d.Lease == first.Deliveries[0].Lease)
			acks.Acks = append(acks.Acks, wire.Leased{Mailbox: d.Mailbox, Lease: d.Lease, Seqs: Ranges(1)})
		}
		acks.Acks[1].Lease[0]++
		gone := wire.Leased{Seqs: Ranges(1)}
		acks.Acks = append(append([]wire.Leased{gone}, acks.Acks...), gone)
		PrintsAs(t, "[mailbox_gone ok lease_lost ok mailbox_gone]", Codes(t, conn.Call(&acks)))
		rest := s.ask(wire.PatternCredit{Messages: 100, Keep: 2})
		PrintsAs(t, "[48] 0 50", itemCounts(rest), rest.Waiting, rest.Returned)
	})
	run("BytesBoundARound", func(t *testing.T, c *Cluster) {
		conn, _ := fill(t, c, "bytes", 4, 1, 1, 1, 1)
		s := byPattern(conn, "bytes.*", 1)
		s.join(0)
		PrintsAs(t, "[1 1]", itemCounts(s.ask(wire.PatternCredit{Messages: 9, Bytes: 150})))
		var attempts []uint32
		Eventually(t, "the rest", func() bool {
			for _, d := range s.get(9).Deliveries {
				attempts = append(attempts, d.Items[0].Attempts)
			}
			return len(attempts) >= 2
		})
		PrintsAs(t, "[1 1]", attempts)
	})
	run("RightsOfEachMailbox", func(t *testing.T, c *Cluster) {
		conn, boxes := fill(t, c, "rights", 3, 2, 2, 2)
		s := byPattern(c.Leader(t, "guest", 1), ">", 1)
		PrintsAs(t, "[]", s.join(0))
		id := c.Grant(t, "guest", wire.ActionReceive, "rights.0")
		c.Grant(t, "guest", wire.ActionReceive, "rights.1")
		PrintsAs(t, "[rights.0 rights.1]", s.join(0))
		Retry[*wire.GrantRemoveReply](t, c.Leader(t, "operator/admin", 0), &wire.GrantRemove{ID: id})
		byPattern(conn, "rights.*", 1).join(0)
		s.ask(wire.PatternCredit{Joins: []wire.Join{
			{ID: boxes[0].ID, EpochHigh: 999}, {ID: boxes[2].ID, EpochHigh: 999},
		}})
		m := s.get(9)
		PrintsAs(t, "[2] true true", itemCounts(m), m.Deliveries[0].Mailbox == boxes[1], s.Left[0] == boxes[0].ID)
		Retry[*wire.Done](t, conn, &wire.MailboxDelete{Name: "rights.1", ID: boxes[1].ID})
		Eventually(t, "the deleted one to leave", func() bool { s.get(0); return len(s.Left) == 2 })
	})
	run("OtherEpochsAreAskedFor", func(t *testing.T, c *Cluster) {
		conn, _ := fill(t, c, "epochs", 1, 1)
		s := byPattern(conn, "epochs.*", 1)
		s.join(900)
		PrintsAs(t, "[]", itemCounts(s.get(1)))
		condition := Retry[*wire.MailboxCondition](t, conn, &wire.MailboxExplain{Name: "epochs.0"})
		PrintsAs(t, "1 1", condition.Receivers, condition.Keyless)
		PrintsAs(t, "[epochs.0] [1]", s.join(0), itemCounts(s.get(1)))
	})
	run("ComingBack", func(t *testing.T, c *Cluster) {
		conn, _ := fill(t, c, "back", 1, 2)
		old := byPattern(conn, "back.*", 1)
		old.join(0)
		d := old.get(2).Deliveries[0]
		other, again := byPattern(conn, "back.*", 2), byPattern(c.Leader(t, "owner", 1), "back.*", 1)
		other.join(0)
		again.join(0)
		PrintsAs(t, "0 [{1 2}] true", len(other.Held), again.Held[0].Seqs, again.Held[0].Lease == d.Lease)
		PrintsAs(t, "unavailable", Expect[*wire.SubscriptionEnd](t, conn.Answer(old.id)).Code)
	})
}
