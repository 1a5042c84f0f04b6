package machine

import (
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// prolong names most of the newest messages of a mailbox, and some numbers that it does not have.
func (g *generator) prolong() command {
	c := &Prolong{Principal: g.principal(), Mailbox: g.box()}
	last := 3
	if b := g.twin.boxes[c.Mailbox]; b != nil {
		last += len(b.messages)
	}
	for seq := max(0, last-600); seq <= last; seq++ {
		if g.IntN(4) > 0 {
			c.Items = append(c.Items, ProlongItem{uint64(seq), minutes(g.log.now) + g.Uint32N(200)})
		}
	}
	return c
}

func (t *twin) prolong(b *twinBox, c *Prolong, o *Outcome) {
	for _, it := range c.Items {
		if it.Seq == 0 || it.Seq > uint64(len(b.messages)) {
			continue
		}
		m := b.messages[it.Seq-1]
		end := m.StoredMillis + int64(b.setting(SettingLife, 14*86_400_000))
		until := min(it.SealedMinutes, uint32((end+59_999)/60_000))
		waits := m.state != twinDone && m.state != twinDead && !t.past(m.NotAfterMinutes)
		if waits && !m.senderTTL && until > m.NotAfterMinutes {
			m.NotAfterMinutes, o.Codes = until, addCode(o.Codes, CodeOK)
		}
	}
}

func TestProlongChangesOnlyWaitingMessages(t *testing.T) {
	b := gapBox{newLimitBox(t), " "}
	b.run(&Raise{levelProlong - 1})
	b.setOne(SettingLife, 20*minuteMillis)
	b.setOne(SettingKeep, 500*minuteMillis)
	b.setOne(SettingDeadKeep, 30*minuteMillis)
	b.store(500, 500, 500, 1, -15, 40) // retained, dead, leased, expired, and two with their sender's TTL
	first := b.lease(1)
	b.run(first, &Ack{"ada", boxID(1), first.Lease, everyMessage})
	b.nackFirst(NackFinal)
	delayed := b.send(1, 1, 500)
	delayed.Items[0].DueMillis = b.log.now + 10*minuteMillis
	b.run(b.lease(1), delayed, withKeys(b.send(2, 1, 500), "kk"), b.send(300, 1, 500), b.send(20, 1, 500))
	b.store(500) // Its address is in the state row.
	const last = 330
	c := &Prolong{Principal: "ada", Mailbox: boxID(1)}
	for seq := range uint64(last + 2) {
		c.Items = append(c.Items, ProlongItem{seq, minutes(testNow) + 500})
	}
	c.Items[6].SealedMinutes = minutes(testNow) + 40
	stored := func() []storage.Peeked {
		row, _ := b.m.Lookup(boxID(1))
		all, err := written(t, b.m).Peek(row.Number, 0, 1_000, storage.Retention{KeepMinutes: 500})
		mustEqual(t, "the error", err, nil)
		return all
	}
	want := stored()
	b.log.now += 2 * minuteMillis
	mustEqual(t, "below its level", b.run(c)[0].Code, CodeUnsupported)
	b.run(&Raise{levelProlong})
	b.setOne(SettingLife, 5*minuteMillis)
	b.run(c)
	b.setOne(SettingLife, 100*minuteMillis)
	mustEqual(t, "after the upgrade, a shorter TTL and a longer one", stored(), want)

	mustEqual(t, "the count", b.run(c)[0].Codes, []CodeRun{{last - 4, CodeOK}})
	for i, m := range stored() {
		until := want[i].NotAfterMinutes
		if m.Seq == 3 || m.Seq >= 6 {
			until = min(until+80, c.Items[m.Seq].SealedMinutes)
		}
		mustEqual(t, "the expiry time", m.NotAfterMinutes, until)
	}
	b.wait(90)
	mustEqual(t, "the messages before the new TTL", len(stored()), last-5)
	b.wait(20)
	mustEqual(t, "the messages after it, of which one is leased", len(stored()), 1)
}
