package server

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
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
	n.mail.apply(t, &machine.Raise{Level: 2}, &machine.Raise{Level: 3})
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

// Surveys and the census see each of many mailboxes once. With -long, it says what a million of them take.
func TestCensusOfManyMailboxes(t *testing.T) {
	testkit.NotInShortRace(t)
	count := surveyPart + 8
	if testkit.Long(t) {
		count = 1_000_000
	}
	n := newFakeNode(t)
	batch := n.mail.stores.NewBatch(1)
	for i := range uint64(count) {
		mb := &storage.Mailbox{Number: i + 1, Name: fmt.Sprint("m", i)}
		binary.BigEndian.PutUint64(mb.ID[:], mb.Number)
		batch.AddMailbox(mb)
		batch.PutState(mb.Number, &storage.MailboxState{
			Head: 1, Next: 2, Base: 1, Bytes: 100 + i, Epochs: []storage.EpochState{{Waiting: 1, Ready: 1}},
			Inline: []storage.Address{{Index: 1, Term: 1, Length: 100, StoredMillis: n.NowMillis() - int64(i%2)*1e6}},
		})
	}
	err := errors.Join(batch.Commit(&storage.Marks{}, nil), batch.Close(), n.mail.stores.Flush(t.Context()))
	if err != nil {
		t.Fatal(err)
	}
	s := n.server()
	worked := s.census.countLedGroups(t.Context())
	t.Logf("%d mailboxes with messages: %v of work, every %v", count, worked, (censusRest * worked).Round(time.Second))
	if c := (*s.census.last.Load())[0]; int(c.ready) != count || int(c.troubles[0]) != count/2 {
		t.Errorf("counted %+v", c)
	}
	m, found := &wire.MailboxSurvey{Troubles: wire.TroubleTooOld, By: wire.OrderBytes, Limit: 2}, 0
	for {
		part, err := s.mail[0].surveyMailboxes(m)
		if err != nil || part.Found > surveyPart/2 || len(part.Items) != 2 {
			t.Fatalf("%+v, %v", part, err)
		}
		if found += int(part.Found); part.Items[0].Name != fmt.Sprint("m", 2*found-1) {
			t.Fatalf("the largest of the first %d is %s", 2*found, part.Items[0].Name)
		}
		if m.From = part.Rest; m.From == 0 {
			break
		}
	}
	if found != count/2 {
		t.Errorf("found %d", found)
	}
}

func TestSightingsAreBounded(t *testing.T) {
	var all sightings
	var id [16]byte
	for round, step := range []struct {
		now    int64
		active bool
		want   int
	}{{1, false, sightingsKept / 2}, {2, true, sightingsKept}, {2 * sightingMillis, false, sightingsKept / 2}} {
		for i := range sightingsKept {
			binary.BigEndian.PutUint32(id[:], uint32(round<<20|i))
			all.observe(id, &storage.MailboxState{}, 0, step.now, step.active)
		}
		if len(all.by) != step.want {
			t.Errorf("round %d leaves %d, not %d", round, len(all.by), step.want)
		}
	}
}
