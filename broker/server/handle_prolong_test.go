package server

import (
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Each request continues where the last one has stopped, and the sealed expiry time limits each message.
func TestProlongInSteps(t *testing.T) {
	before := prolongFor
	t.Cleanup(func() { prolongFor = before })
	n := newFakeNode(t)
	_, dial := serve(t, n)
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	n.mail.apply(t, &machine.Discard{Mailbox: box.ID, Ranges: []machine.SeqRange{{First: 1, Count: 1}}})
	setTTL := func(minutes uint64) {
		ttl := storage.Setting{Number: machine.SettingLife, Value: minutes * 60_000}
		n.mail.apply(t, &machine.MailboxSet{Principal: "ada", Mailbox: box.ID, Settings: []storage.Setting{ttl}})
	}
	now, counter := uint32(n.NowMillis()/60_000), uint64(0)
	send := func(count int, sealedFor uint32, headerBytes int) {
		c := &machine.Send{
			Principal: "ada", Mailbox: box.ID, Lowest: counter, Sessions: [][16]byte{{3}},
			NewSessions: []machine.SessionItem{{ID: [16]byte{3}, NotAfterMinutes: now + 60}},
		}
		fields := wire.ClearHeader{Type: wire.BodySealed, NotAfterMinutes: now + sealedFor}
		header := wire.AppendClearHeader(nil, &fields)
		for range count {
			c.Items = append(c.Items, machine.SendItem{
				Counter: counter, NotAfterMinutes: now + sealedFor, Header: header[:min(headerBytes, len(header))],
			})
			counter++
		}
		n.mail.apply(t, c)
	}
	c := dial("ada")
	prolong := func(countOnly bool, want [2]uint64) (requests int) {
		t.Helper()
		var got [2]uint64
		for m := (&wire.MailboxProlong{Mailbox: box, CountOnly: countOnly}); requests == 0 || m.From != 0; requests++ {
			reply := answer[*wire.MailboxProlongReply](c, m)
			got, m.From = [2]uint64{got[0] + reply.Prolonged, got[1] + reply.Earlier}, reply.Next
		}
		if got != want {
			t.Errorf("the prolonged and the earlier messages are %v, want %v", got, want)
		}
		return requests
	}
	const usual, whole = 14 * 24 * 60, wire.ClearHeaderMaxBytes
	setTTL(60)
	send(1, usual, 1) // Its header is unreadable.
	send(1, 90, whole)
	send(3, usual, whole)
	prolong(true, [2]uint64{0, 0})
	setTTL(120)
	prolongFor = 0
	prolong(true, [2]uint64{0, 5})
	if requests := prolong(false, [2]uint64{4, 2}); requests != 5 {
		t.Errorf("it took %d requests", requests)
	}
	prolongFor = before
	send(machine.MaxProlongItems, usual, whole)
	setTTL(usual)
	prolong(false, [2]uint64{machine.MaxProlongItems + 3, 2})
	prolong(false, [2]uint64{0, 2})
}
