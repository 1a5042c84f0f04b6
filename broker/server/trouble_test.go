package server

import (
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// sendOf returns a command that sends a message in a new session.
func (n *fakeNode) sendOf(id [16]byte, counter byte, dueMillis int64) *machine.Send {
	minutes, session := uint32(n.NowMillis()/60_000), [16]byte{9, counter}
	return &machine.Send{
		Principal: "ada", Mailbox: id, Producer: [8]byte{9, counter}, Lowest: 1, Sessions: [][16]byte{session},
		NewSessions: []machine.SessionItem{{ID: session, NotAfterMinutes: minutes + 60, Header: make([]byte, 100)}},
		Items: []machine.SendItem{{
			Counter: 1, NotAfterMinutes: minutes + uint32(timeToLive.Minutes()), Sealed: make([]byte, 50),
			DueMillis: dueMillis,
			Header:    wire.AppendClearHeader(nil, &wire.ClearHeader{Type: wire.BodySealed, Session: session}),
		}},
	}
}

// One mailbox goes through every trouble, and through what only looks like one.
func TestTroubles(t *testing.T) {
	n := newFakeNode(t)
	s, dial := serve(t, n)
	box, ada := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}, dial("ada")
	n.mail.apply(t, n.sendOf(box.ID, 1, 0))
	explain := &wire.MailboxExplain{Name: "a.box"}
	after := func(minutes int64, want string) *wire.MailboxCondition {
		t.Helper()
		n.millis.Add(minutes * 60_000)
		c := answer[*wire.MailboxCondition](ada, explain)
		if got := strings.Join(c.Troubles.Names(), " "); got != want {
			t.Fatalf("the troubles are %q, not %q: %+v", got, want, c)
		}
		return c
	}
	set := func(number uint8, value uint64) {
		n.mail.apply(t, &machine.MailboxSet{
			Principal: "ada", Mailbox: box.ID, Settings: []storage.Setting{{Number: number, Value: value}},
		})
	}
	lease := func(attempt byte) [8]byte {
		return answer[*wire.Deliver](ada, &wire.Pull{
			Mailbox: box, Receiver: [16]byte{1}, Attempt: [16]byte{attempt}, LeaseMillis: 3_600_000, MaxMessages: 1,
			MaxBytes: 1 << 20, WaitMillis: wire.WaitMillis,
		}).Lease
	}
	after(9, "")
	after(2, "no_receiver too_old")
	set(machine.SettingTargetAge, 3_600_000)
	set(machine.SettingMaxMessages, 2)
	after(0, "full")
	set(machine.SettingTargetAge, 0)
	set(machine.SettingMaxMessages, 0)

	stranger := &receiver{epochs: []epochRange{{5, 6}}}
	s.mail[0].waits.join(box.ID, stranger)
	after(0, "no_key too_old")
	s.mail[0].waits.leave(box.ID, stranger)

	held := lease(1)
	if c := after(11, "no_progress too_old"); c.Holder != "ada" || c.HeldMillis != 49*60_000 || c.Seq != 1 {
		t.Errorf("%+v", c)
	}
	answer[*wire.LeaseReply](ada, &wire.Ack{Mailbox: box, Lease: held, Seqs: wire.AddSeq(nil, 1)})
	after(1, "too_old") // a receiver that comes and goes is one, too

	answer[*wire.LeaseReply](ada, &wire.Nack{
		Mailbox: box, Lease: lease(2), Code: wire.NackBadSeal, Seqs: wire.AddSeq(nil, 2),
	})
	n.mail.apply(t, n.sendOf(box.ID, 2, n.NowMillis()+90*60_000))
	after(50, "dead_growing")
	if c := after(11, ""); c.DueMillis != 29*60_000 || c.Seq != 0 {
		t.Errorf("%+v", c)
	}
	n.millis.Add(30 * 60_000)
	n.mail.apply(t, &machine.Expire{Mailbox: box.ID, Ranges: []machine.SeqRange{{First: 3, Count: 1}}})
	after(0, "") // stored long ago, and due only now
	after(11, "no_receiver too_old")
}

func TestRemovedMessageIsNotTakenForAnAck(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	box, ada := n.boxOfThree(t), dial("ada")
	n.millis.Add(13 * 60_000)
	for _, when := range []string{"before", "after"} {
		c := answer[*wire.MailboxCondition](ada, &wire.MailboxExplain{Name: "a.box"})
		if c.Troubles != wire.TroubleNoReceiver|wire.TroubleTooOld {
			t.Errorf("%s the removal, the troubles are %v", when, c.Troubles.Names())
		}
		first := machine.SeqRange{First: 1, Count: 1}
		n.mail.apply(t, &machine.Purge{Principal: "ada", Mailbox: box.ID, States: machine.PurgeStates, Queued: first})
	}
}
