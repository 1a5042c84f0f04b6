package server

import (
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// A purge that needs many commands and requests continues at its cursor. It deletes neither newer messages nor those
// that become ready only because it has deleted the first message of their ordering key.
func TestPurgeInSteps(t *testing.T) {
	before := purgeFor
	t.Cleanup(func() { purgeFor = before })
	purgeFor = 0
	n := newFakeNode(t)
	_, dial := serve(t, n)
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	minutes, counter := uint32(n.NowMillis()/60_000)+60, uint64(0)
	send := func(count int, rules *storage.Rules) {
		c := &machine.Send{
			Principal: "ada", Mailbox: box.ID, Lowest: counter, Sessions: [][16]byte{{3}},
			NewSessions: []machine.SessionItem{{ID: [16]byte{3}, NotAfterMinutes: minutes}},
		}
		for range count {
			c.Items = append(c.Items, machine.SendItem{Counter: counter, NotAfterMinutes: minutes, Rules: rules})
			counter++
		}
		n.mail.apply(t, c)
	}
	const queued, keyed = machine.MaxPurgeQueued + 5, 3
	low, key := &storage.Rules{Priority: storage.PriorityLow}, &storage.Rules{Ordered: true}
	send(1, key)
	send(machine.MaxPurgeParked, low)
	send(queued, nil)
	send(keyed-1, key)

	c := dial("ada")
	purge := func(states uint32, meanwhile func()) (counted *wire.MailboxPurgeReply, removed uint64, requests int) {
		m := &wire.MailboxPurge{Mailbox: box, States: states}
		counted = answer[*wire.MailboxPurgeReply](c, m)
		meanwhile()
		for m.Before = counted.Before; requests == 0 || len(m.Cursor) > 0; requests++ {
			reply := answer[*wire.MailboxPurgeReply](c, m)
			removed, m.Cursor = removed+reply.Removed, reply.Cursor
		}
		return counted, removed, requests
	}
	counted, removed, requests := purge(1<<wire.StateReady, func() { send(1, nil); send(1, low) })
	want := uint64(2 + machine.MaxPurgeParked + queued) // The mailbox came with one message.
	if counted.Ready != want || removed != want || requests < 4 {
		t.Errorf("counted %+v and removed %d in %d requests, want %d", counted, removed, requests, want)
	}
	counted, removed, _ = purge(1<<wire.StateReady|1<<wire.StateWaiting, func() {})
	if counted.Ready != 3 || counted.Waiting != keyed-2 || removed != 2+keyed-1 {
		t.Errorf("then counted %+v and removed %d", counted, removed)
	}

	for want, m := range map[wire.Code]*wire.MailboxPurge{
		wire.CodeUnsupported: {Mailbox: box, States: 1 << 20},
		wire.CodeBadRequest:  {Mailbox: box, States: 1 << wire.StateReady, Before: counted.Before + 1},
	} {
		if f := answer[*wire.Failure](c, m); f.Code != want {
			t.Errorf("%+v is answered %v, want %v", m, f.Code, want)
		}
	}
	odd := &wire.MailboxPurge{Mailbox: box, States: 1 << wire.StateReady, Before: 1, Cursor: []byte{1}}
	if f := answer[*wire.Failure](c, odd); f.Code != wire.CodeBadRequest {
		t.Errorf("a damaged cursor is answered %v", f.Code)
	}
}
