package machine

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
)

// trickle makes commands for a mailbox whose messages come and go one by one, with a disturbance now and then.
type trickle struct {
	*generator
	sent uint64
	held []Ack
}

func (g *trickle) command() command {
	box := boxID(0)
	switch n := g.IntN(100); {
	case n < 25 && g.IntN(40) == 0: // seldom, because no ack takes the shortcut while a shared body is live
		return g.fanout()
	case n < 25:
		return g.send()
	case n < 55:
		c := g.lease().(*Lease)
		if c.Mailbox = box; g.IntN(4) > 0 {
			c.EpochLow, c.EpochHigh, c.MaxBytes = 0, 100, uint64(g.IntN(600))
		}
		return c
	case n < 97 && len(g.held) > 0:
		return g.settle()
	case n == 97:
		return &Expire{Mailbox: box, Ranges: everyMessage}
	case n == 98 && g.IntN(4) == 0:
		return &MailboxSet{Principal: "ada", Mailbox: box, Settings: []storage.Setting{
			{Number: SettingMaxBytes, Value: uint64(g.IntN(2)) * (settingBounds[SettingMaxBytes].min + 900)},
			{Number: SettingOverflow, Value: uint64(g.IntN(2))},
		}}
	}
	return &Tick{}
}

func (g *trickle) send() *Send {
	now := minutes(g.log.now)
	session := SessionItem{sessionID(uint64(now / 60)), now/60*60 + 120, []byte("header")}
	c := &Send{
		Principal: "ada", Mailbox: boxID(0), Lowest: g.sent,
		NewSessions: []SessionItem{session}, Sessions: [][16]byte{session.ID},
	}
	for range 1 + g.IntN(5)/3 {
		it := SendItem{Counter: g.sent, Epoch: 3, NotAfterMinutes: now + 60, Sealed: make([]byte, 28+g.IntN(100))}
		switch g.sent++; g.IntN(60) {
		case 0:
			it.Epoch = 4
		case 1, 2, 3:
			it.NotAfterMinutes = now + 1
		case 4:
			it.DueMillis = g.log.now + 5000
		case 5:
			it.Rules = &storage.Rules{Priority: storage.Priority(1 + g.IntN(3))}
		}
		c.Items = append(c.Items, it)
	}
	return c
}

// fanout makes a fan-out of the items of a send.
func (g *trickle) fanout() command {
	c, all := &Fanout{Shared: g.sharedBody(300)}, g.send()
	for i := range all.Items {
		one := *all
		one.Items = all.Items[i : i+1]
		c.Sends = append(c.Sends, one)
	}
	return c
}

// settle mostly acks all that one lease holds.
func (g *trickle) settle() command {
	i := g.IntN(len(g.held))
	c := g.held[i]
	switch r := c.Ranges[0]; g.IntN(30) {
	case 0:
		c.Principal = g.principal()
	case 1:
		c.Lease = g.held[0].Lease
	case 2:
		c.Ranges = []SeqRange{{r.First, 1}}
	case 3:
		c.Ranges = []SeqRange{{r.First + uint64(r.Count) - 1, 1 + uint32(g.IntN(2))}}
	case 4:
		return &Nack{Principal: c.Principal, Mailbox: c.Mailbox, Lease: c.Lease, Ranges: c.Ranges, Reason: NackRelease}
	case 5:
		return &Extend{Principal: c.Principal, Mailbox: c.Mailbox, Lease: c.Lease, Ranges: []SeqRange{{r.First, 1}}}
	case 6: // it is acked again later
	default:
		g.held = slices.Delete(g.held, i, i+1)
	}
	return &c
}

func (g *trickle) note(c command, o *Outcome) {
	if l, ok := c.(*Lease); ok && len(o.Deliveries) > 0 {
		ack := Ack{Principal: l.Principal, Mailbox: l.Mailbox, Lease: o.Lease}
		for _, d := range o.Deliveries {
			if n := len(ack.Ranges) - 1; n >= 0 && ack.Ranges[n].First+uint64(ack.Ranges[n].Count) == d.Seq {
				ack.Ranges[n].Count++
			} else {
				ack.Ranges = append(ack.Ranges, SeqRange{d.Seq, 1})
			}
		}
		g.held = append(g.held, ack)
	}
}

func TestShortcuts(t *testing.T) {
	testkit.NotUnderRace(t)
	seeds := testkit.Size[uint64](t, 2, 6, 60)
	levels := []uint8{Level, levelSQSRules - 1, levelSpill - 1}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			g := &trickle{generator: newGenerator(2 * seed)}
			short, long := newMail(t), newMail(t)
			long.longWay = true
			both := func(c command) {
				t.Helper()
				e := g.log.entry(c)
				got, want := apply(t, short, e)[0], apply(t, long, e)[0]
				mustEqual(t, describe(e, 0), got, want)
				g.note(c, &got[0])
			}
			both(&Raise{levels[int(seed)%len(levels)]})
			both(&MailboxCreate{Principal: "ada", Items: []MailboxCreateItem{{"box.0", boxID(0)}}})
			for i := 0; i < 6000 && !t.Failed(); i++ {
				if g.log.now += int64(g.IntN(200)); g.IntN(100) == 0 {
					g.log.now += 60_000
				}
				if both(g.command()); g.IntN(10) == 0 {
					compareRows(t, rows(t, short), rows(t, long))
				}
			}
			if head := short.mailboxByID(boxID(0)).queue.head; head < 4*storage.PageSeqs {
				t.Errorf("only %d messages have come and gone", head)
			}
		})
	}
}

// TestShortcuts would also pass if no shortcut were ever taken.
func TestShortcutsAreTaken(t *testing.T) {
	m, log := newMail(t), testLog{now: testNow}
	session := SessionItem{sessionID(1), minutes(testNow) + 60, []byte("header")}
	apply(t, m, log.entry(&MailboxCreate{Principal: "ada", Items: []MailboxCreateItem{{"box.0", boxID(0)}}}))
	apply(t, m, log.entry(&SessionPut{Principal: "ada", Mailbox: boxID(0), Items: []SessionItem{session}}))
	apply(t, m, log.entry(
		&Send{
			Principal: "ada", Mailbox: boxID(0), Sessions: [][16]byte{session.ID},
			Items: []SendItem{{NotAfterMinutes: session.NotAfterMinutes}},
		},
	))
	var o Outcome
	mb, rows := m.findMailbox(boxID(0), &o)
	g := leasing{
		picking: picking{mailbox: mb, rows: rows, keys: everyEpoch}, outcome: &o, left: 1,
		lease: storage.PageLease{ID: leaseID(1)},
	}
	if !g.pickNewest() {
		t.Fatal("the lease of the only message takes the long way")
	}
	if !mb.ackNewest(rows, &o, &holder{lease: leaseID(1)}, SeqRange{1, 1}) {
		t.Error("its ack takes the long way")
	}
}

// Each write has a row for every busy mailbox, so with thousands of them it must be rare.
func TestMessageThatComesAndGoesCountsOnce(t *testing.T) {
	m, log := newMail(t), testLog{now: testNow}
	m.cache.limit = minPending * pendingMessageBytes
	session := SessionItem{sessionID(1), minutes(testNow) + 60, []byte("header")}
	apply(t, m, log.entry(
		&MailboxCreate{Principal: "ada", Items: []MailboxCreateItem{{"box.0", boxID(0)}}},
		&SessionPut{Principal: "ada", Mailbox: boxID(0), Items: []SessionItem{session}},
	))
	for seq := uint64(1); seq <= minPending; seq++ {
		e := log.entry(
			&Send{
				Principal: "ada", Mailbox: boxID(0), Lowest: seq, Sessions: [][16]byte{session.ID},
				Items: []SendItem{{Counter: seq, NotAfterMinutes: session.NotAfterMinutes}},
			},
			&Lease{Principal: "ada", Mailbox: boxID(0), Lease: leaseID(seq), MaxMessages: 1},
			&Ack{Principal: "ada", Mailbox: boxID(0), Lease: leaseID(seq), Ranges: []SeqRange{{seq, 1}}},
		)
		if _, err := m.Apply([]Entry{e}, nil, false); err != nil {
			t.Fatal(err)
		}
		if !m.pending.any.Load() {
			if seq < minPending*9/10 {
				t.Errorf("it has written after %d messages, want about %d", seq, minPending)
			}
			return
		}
	}
	t.Errorf("it has not written after %d messages", minPending)
}
