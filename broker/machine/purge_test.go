package machine

import (
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// purge selects random states, and names a part of the queue and some of the messages as parked ones.
func (g *generator) purge() command {
	c := &Purge{
		Principal: g.principal(), Mailbox: g.box(), States: storage.States(g.Uint32()) & PurgeStates,
		Queued: SeqRange{g.Uint64N(400), g.Uint32N(600)},
	}
	if c.States &^= 1 << storage.SpanFresh; c.States.Has(storage.SpanReturned) { // The twin has one state for both.
		c.States |= 1 << storage.SpanFresh
	}
	for seq := g.Uint64N(600); seq > 0; seq-- {
		if g.IntN(2) == 0 {
			c.Parked = append(c.Parked, seq)
		}
	}
	return c
}

func (b *twinBox) purge(c *Purge, o *Outcome) {
	stored := map[twinState]storage.SpanState{
		twinReady: storage.SpanReturned, twinLeased: storage.SpanLeased, twinDelayed: storage.SpanDelayed,
		twinDead: storage.SpanDead, twinDone: storage.SpanDone,
	}
	for _, m := range b.messages {
		named := m.Seq-c.Queued.First < uint64(c.Queued.Count)
		if m.parked {
			named = slices.Contains(c.Parked, m.Seq)
		}
		if named && c.States.Has(stored[m.state]) {
			m.state, o.Codes = twinDone, addCode(o.Codes, CodeOK)
		}
	}
}

// One command removes a bounded number of retained messages, and none from its limit on.
func TestPurgeOfRetainedIsBounded(t *testing.T) {
	const n = MaxPurgeParked + 10
	b := newLimitBox(t)
	b.run(&Raise{Level})
	keep := []storage.Setting{{Number: SettingKeep, Value: dayMillis}}
	b.run(&MailboxSet{Principal: "ada", Mailbox: boxID(1), Settings: keep}, b.send(n, 1, 60), b.lease(n),
		&Ack{"ada", boxID(1), leaseID(1), []SeqRange{{1, n}}})
	c := &Purge{Principal: "ada", Mailbox: boxID(1), States: PurgeStates, RetainedBefore: n}
	out := b.run(c, c)
	mustEqual(t, "the first step", []any{out[0].Codes, out[0].More}, []any{[]CodeRun{{MaxPurgeParked, CodeOK}}, true})
	mustEqual(t, "the second step", []any{out[1].Codes, out[1].More}, []any{[]CodeRun{{9, CodeOK}}, false})
	if s, err := written(t, b.m).MailboxState(1); err != nil || s.Waiting() != 1 || s.Features.Retained.First != n {
		t.Errorf("left: %+v, %v", s, err)
	}
}

// A purge ends messages in every state. The senders of dead letters and of retained messages have been told already.
func TestPurgeGivesRemovedReceipts(t *testing.T) {
	p := newPostOffice(t)
	send := p.send(2, 0, 6, 60) // These become retained, dead, leased, waiting, delayed and ready.
	send.Items[1].Rules.Ordered, send.Items[3].Rules.Ordered = true, true
	send.Items[4].DueMillis = p.log.now + 10*minuteMillis
	p.run(setOne(2, SettingKeep, dayMillis), send, leaseOfAll(2, 1, 3),
		&Ack{"ada", boxID(2), leaseID(1), []SeqRange{{1, 1}}},
		&Nack{Principal: "ada", Mailbox: boxID(2), Lease: leaseID(1), Reason: NackFinal, Ranges: []SeqRange{{2, 1}}})
	purge := &Purge{
		Principal: "ada", Mailbox: boxID(2), States: PurgeStates, Parked: []uint64{6, 5, 4, 3, 2, 1}, RetainedBefore: 7,
	}
	mustEqual(t, "the purge", p.run(purge).Codes, []CodeRun{{6, CodeOK}})
	p.run(purge, &MailboxDelete{"ada", boxID(2)})
	p.run(&ReceiptsSweep{3})
	p.run(p.put(0, 100))
	want := []string{toldAs(boxID(1), storage.ReceiptAcknowledged), toldAs(boxID(2), storage.ReceiptDead)}
	for _, seq := range purge.Parked[:4] {
		want = append(want, toldAs(boxID(seq), storage.ReceiptRemoved))
	}
	mustEqual(t, "the receipts", p.stored(0), want)
}
