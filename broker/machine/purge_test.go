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
		if m.aside {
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
