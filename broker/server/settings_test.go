package server

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// The protocol and the machine number reasons alike, so that nothing has to be translated.
func TestNumbersOfReasons(t *testing.T) {
	for mine, theirs := range map[wire.Empty]machine.Empty{
		wire.EmptyNotSaid: machine.EmptyNotSaid, wire.EmptyPaused: machine.EmptyPaused,
		wire.EmptyLimit: machine.EmptyLimit, wire.EmptyNoKey: machine.EmptyNoKey,
		wire.EmptyLeased: machine.EmptyLeased, wire.EmptyDelayed: machine.EmptyDelayed,
		wire.EmptyDead: machine.EmptyDead, wire.EmptyNothing: machine.EmptyNothing, wire.EmptyHeld: machine.EmptyHeld,
	} {
		if uint8(mine) != uint8(theirs) {
			t.Errorf("%q is %d to the machine", mine, theirs)
		}
	}
}

// A mailbox has settings, and says what it has.
func TestMailboxSet(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	id, owner, other := n.newBox(t, "ada", "a.box"), dial("ada"), dial("bob")
	set := func(settings ...wire.SettingValue) *wire.MailboxSet {
		return &wire.MailboxSet{Name: "a.box", ID: id, Settings: settings}
	}
	hour := wire.SettingValue{Setting: wire.SettingLife, Value: 3_600_000}
	short, long := wire.SettingValue{Setting: wire.SettingLife, Value: 1}, hour
	long.Value *= 24 * 60
	odd := wire.SettingValue{Setting: wire.SettingPause, Value: 4}
	answer[*wire.Done](owner, set(hour, wire.SettingValue{Setting: wire.SettingMaxMessages, Value: 7}))
	info := answer[*wire.MailboxInfo](owner, &wire.MailboxShow{Name: "a.box"})
	if s := info.Settings(); len(s) != 23 || s[0] != hour || s[3].Value != 7 || s[2].Value != 20 {
		t.Errorf("the mailbox says that it has %v", s)
	}
	if info.TTLMillis != hour.Value {
		t.Errorf("messages live for %d ms", info.TTLMillis)
	}
	for want, m := range map[string]*wire.MailboxSet{
		"bad_request: ttl must be from 1m to 400d":      set(short),
		"bad_request: pause must be from 1 to 3":        set(odd),
		"bad_request: the request contains no settings": set(),
		"bad_request: the owner's signature is required for a TTL above 14d, and is not allowed otherwise": {
			Name: "a.box", ID: id, Settings: []wire.SettingValue{long}},
		"unsupported: this node does not support setting 99": set(wire.SettingValue{Setting: 99, Value: 1}),
		"mailbox_gone: the mailbox with this name has a different id": {Name: "a.box", ID: [16]byte{9},
			Settings: []wire.SettingValue{hour}},
	} {
		if f := answer[*wire.Failure](owner, m); f.Code.String()+": "+f.Detail != want {
			t.Errorf("is answered %v: %s, want %s", f.Code, f.Detail, want)
		}
	}
	if f := answer[*wire.Failure](other, set(hour)); f.Code != wire.CodePermissionDenied {
		t.Errorf("somebody else: %v", f.Code)
	}
}

// A paused mailbox takes nothing and gives nothing, and says so.
func TestPausedMailbox(t *testing.T) {
	n := newFakeNode(t)
	s, dial := serve(t, n)
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	both := []storage.Setting{{Number: machine.SettingPause, Value: machine.PauseSending | machine.PauseReceiving}}
	n.mail.apply(t, &machine.MailboxSet{Principal: "ada", Mailbox: box.ID, Settings: both})
	header := wire.ClearHeader{
		Type: wire.BodySealed, Session: [16]byte{2}, ID: wire.CountedID([8]byte{7}, 1),
		NotAfterMinutes: uint32(n.NowMillis()/60_000) + uint32(timeToLive.Minutes()),
	}
	send := &wire.Send{
		Mailbox: box, Producer: [8]byte{7}, LowestUnanswered: 1, Sessions: []wire.SessionRef{{ID: [16]byte{2}}},
		Items: []wire.SendItem{{Header: header, Sealed: make([]byte, wire.SealedMinBytes)}},
	}
	c, waiter := dial("ada"), dial("ada")
	r := answer[*wire.SendReply](c, send)
	if len(r.Runs) != 1 || r.Runs[0].Code != wire.CodePaused || r.RetryAfterMillis == 0 {
		t.Errorf("a send is answered %+v", r)
	}
	pull := &wire.Pull{Mailbox: box, Receiver: [16]byte{1}, MaxMessages: 1, MaxBytes: 1 << 20, EpochHigh: 1<<32 - 1}
	if d := answer[*wire.Deliver](c, pull); len(d.Items) != 0 || d.Empty() != wire.EmptyPaused {
		t.Errorf("a pull gets %d messages, because %q", len(d.Items), d.Empty())
	}
	// Whoever waits gets the message as soon as receiving goes on.
	waiting := make(chan *wire.Deliver)
	go func() {
		later := *pull
		later.Receiver, later.WaitMillis = [16]byte{2}, wire.WaitMillis
		waiting <- answer[*wire.Deliver](waiter, &later)
	}()
	for waits, began := false, time.Now(); !waits; time.Sleep(time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("the pull does not wait")
		}
		s.mail[0].waits.forEachOf(box.ID, func(r *receiver) {
			r.mu.Lock()
			defer r.mu.Unlock()
			waits = !r.busy && r.emptyReason == wire.EmptyPaused // it has asked, and got nothing
		})
	}
	answer[*wire.Done](c, &wire.MailboxSet{Name: "a.box", ID: box.ID,
		Settings: []wire.SettingValue{{Setting: wire.SettingPause}}})
	if d := <-waiting; len(d.Items) != 1 {
		t.Errorf("then %d messages come, because %q", len(d.Items), d.Empty())
	}
	if d := answer[*wire.Deliver](c, pull); d.Empty() != wire.EmptyLeased {
		t.Errorf("then nothing comes because %q", d.Empty())
	}
}

// The level of a group is raised for those that may, once all nodes know it.
func TestUpgradeFinish(t *testing.T) {
	n := newFakeNodeAt(t, machine.Level-1)
	_, dial := serve(t, n)
	c := dial("ada")
	finish := &wire.UpgradeFinish{Group: 1, Level: machine.Level}
	if f := answer[*wire.Failure](c, finish); f.Code != wire.CodePermissionDenied {
		t.Errorf("without a grant: %v", f.Code)
	}
	n.control.apply(t, &machine.GrantAdd{
		Principal: "operator/admin", ID: [8]byte{1}, Subject: "ada", Actions: machine.ActionAdmin, Resource: ">",
	})
	for level, want := range map[uint8]string{0: "does not respond", machine.Level - 1: "runs an older version"} {
		n.level = level
		f := answer[*wire.Failure](c, finish)
		if f.Code != wire.CodePreconditionFailed || !strings.Contains(f.Detail, want) {
			t.Errorf("with a node that knows level %d: %v, %s", level, f.Code, f.Detail)
		}
	}
	n.level = machine.Level
	for _, group := range []uint16{0, 1} {
		finish.Group = group
		answer[*wire.Done](c, finish)
	}
	if n.mail.Level() != machine.Level || n.control.Level() != machine.Level {
		t.Errorf("the groups have the levels %d and %d", n.control.Level(), n.mail.Level())
	}
	finish.Group = 2
	if f := answer[*wire.Failure](c, finish); f.Code != wire.CodeBadRequest {
		t.Errorf("a group that is not there: %v", f.Code)
	}
}

// A message that has a shorter life of its own is removed then.
func TestLifeOfAMessage(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	minutes := uint32(n.NowMillis() / 60_000)
	item := func(counter uint64, life uint32) wire.SendItem {
		return wire.SendItem{Sealed: make([]byte, wire.SealedMinBytes), Header: wire.ClearHeader{
			Type: wire.BodySealed, Session: [16]byte{2}, ID: wire.CountedID([8]byte{7}, counter),
			NotAfterMinutes: minutes + life,
		}}
	}
	short, skewed := item(1, 2), item(2, 2)
	short.SetLife(2 * time.Minute)
	c := dial("ada")
	r := answer[*wire.SendReply](c, &wire.Send{
		Mailbox: box, Producer: [8]byte{7}, LowestUnanswered: 1, Sessions: []wire.SessionRef{{ID: [16]byte{2}}},
		Items: []wire.SendItem{short, skewed},
	})
	if len(r.Runs) != 2 || r.Runs[0].Code != wire.CodeOK || r.Runs[1].Code != wire.CodeClockSkew {
		t.Fatalf("the sends are answered %+v", r.Runs)
	}
	n.millis.Add(3 * 60_000)
	pull := &wire.Pull{Mailbox: box, Receiver: [16]byte{1}, MaxMessages: 9, MaxBytes: 1 << 20, EpochHigh: 1<<32 - 1}
	if d := answer[*wire.Deliver](c, pull); len(d.Items) != 1 {
		t.Errorf("three minutes later %d messages come, and not the other one only", len(d.Items))
	}
	if expired, _ := answer[*wire.MailboxInfo](c, &wire.MailboxShow{Name: "a.box"}).Ended(); expired != 1 {
		t.Errorf("%d messages are counted as expired", expired)
	}
}

// Dead messages are listed, delivered again and removed.
func TestDeadMessages(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	id := n.newBox(t, "ada", "a.box")
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: id}
	n.mail.apply(t, &machine.Lease{Principal: "ada", Mailbox: id, Lease: [8]byte{4}, MaxMessages: 1, MaxBytes: 1 << 20},
		&machine.Nack{Principal: "ada", Mailbox: id, Lease: [8]byte{4}, Reason: machine.NackBadSeal,
			Ranges: []machine.SeqRange{{First: 1, Count: 1}}})
	owner, other := dial("ada"), dial("bob")
	list := &wire.DeadList{Name: "a.box", Limit: 10}
	dead := answer[*wire.DeadListReply](owner, list)
	if len(dead.Items) != 1 || dead.Next != 0 {
		t.Fatalf("dead are %+v", dead)
	}
	d := dead.Items[0]
	if d.Seq != 1 || d.Reason != wire.DeadBadSeal || d.Attempts != 1 || d.StoredMillis != n.NowMillis() {
		t.Errorf("the dead message is %+v", d)
	}
	const kept = 14 * 24 * 3_600_000
	n.millis.Add(kept + 60_000)
	if gone := answer[*wire.DeadListReply](owner, list); len(gone.Items) != 0 {
		t.Errorf("listed although its time is over: %+v", gone.Items)
	}
	n.millis.Add(-kept - 60_000)
	move := &wire.DeadMove{Mailbox: box, Seqs: []wire.SeqRange{{First: 1, Count: 2}}}
	for _, m := range []wire.Message{list, move} {
		if f := answer[*wire.Failure](other, m); f.Code != wire.CodePermissionDenied && f.Code != wire.CodeMailboxGone {
			t.Errorf("somebody else: %v is answered %v", m.Type(), f.Code)
		}
	}
	want := []wire.LeaseRun{{Count: 1, Code: wire.CodeOK}, {Count: 1, Code: wire.CodeNotFound}}
	if r := answer[*wire.LeaseReply](owner, move); !slices.Equal(r.Runs, want) {
		t.Errorf("delivered again: %+v", r.Runs)
	}
	pull := &wire.Pull{Mailbox: box, Receiver: [16]byte{1}, MaxMessages: 1, MaxBytes: 1 << 20, EpochHigh: 1<<32 - 1}
	if d := answer[*wire.Deliver](owner, pull); len(d.Items) != 1 || d.Items[0].Attempts != 2 {
		t.Errorf("then %d messages come", len(d.Items))
	}
}

// A message that is sent with a delay comes when it is due, by the cluster's time and also if nothing else happens.
// Until then it is listed, and the owner or its sender can take it back.
func TestDelayedMessages(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	id := n.newBox(t, "ada", "a.box")
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: id}
	c, other := dial("ada"), dial("bob")
	item := func(counter uint64, due int64) wire.SendItem {
		it := wire.SendItem{Sealed: make([]byte, wire.SealedMinBytes), Header: wire.ClearHeader{
			Type: wire.BodySealed, Session: [16]byte{2}, ID: wire.CountedID([8]byte{7}, counter),
			NotAfterMinutes: uint32(n.NowMillis()/60_000) + 14*24*60,
		}}
		minute := binary.BigEndian.AppendUint32(nil, uint32(due/60_000))
		it.Header.Options = it.Header.Options.Set(wire.HeaderNotBefore|wire.OptionCritical, minute)
		it.SetDue(due)
		return it
	}
	send := func(items ...wire.SendItem) (codes []wire.Code) {
		m := &wire.Send{Mailbox: box, Producer: [8]byte{7}, LowestUnanswered: 1,
			Sessions: []wire.SessionRef{{ID: [16]byte{2}}}, Items: items}
		for _, r := range answer[*wire.SendReply](c, m).Results() {
			codes = append(codes, r.Code)
		}
		return codes
	}
	due := n.NowMillis() + 10_000
	odd, late := item(1, due), item(1, due+20*24*3_600_000)
	odd.SetDue(due + 120_000)
	if codes := send(odd, late, item(1, due), item(2, due+1), item(3, due+2)); !slices.Equal(codes,
		[]wire.Code{wire.CodeBadRequest, wire.CodeBadRequest, wire.CodeOK, wire.CodeOK, wire.CodeOK}) {
		t.Errorf("sent: %v", codes)
	}

	list := &wire.ScheduledList{Name: "a.box", Limit: 2}
	first := answer[*wire.ScheduledListReply](c, list)
	list.After = first.Next
	last := answer[*wire.ScheduledListReply](c, list)
	if len(first.Items) != 2 || len(last.Items) != 1 || last.Next != (wire.ScheduledPlace{}) ||
		last.Items[0].Place.DueMillis != due+2 {
		t.Errorf("listed %+v and %+v", first, last)
	}
	seqs := []wire.SeqRange{{First: last.Items[0].Place.Seq, Count: 1}}
	cancel := &wire.ScheduledCancel{Mailbox: box, Seqs: seqs, IDs: [][16]byte{wire.CountedID([8]byte{7}, 2), {9}}}
	for _, m := range []wire.Message{list, cancel} {
		if f := answer[*wire.Failure](other, m); f.Code != wire.CodePermissionDenied && f.Code != wire.CodeMailboxGone {
			t.Errorf("somebody else: %v is answered %v", m.Type(), f.Code)
		}
	}
	want := []wire.LeaseRun{{Count: 2, Code: wire.CodeOK}, {Count: 1, Code: wire.CodeNotFound}}
	if r := answer[*wire.LeaseReply](c, cancel); !slices.Equal(r.Runs, want) {
		t.Errorf("cancelled: %+v", r.Runs)
	}

	pull := &wire.Pull{Mailbox: box, Receiver: [16]byte{1}, MaxMessages: 9, MaxBytes: 1 << 20, EpochHigh: 1<<32 - 1}
	n.millis.Store(due - 1)
	if d := answer[*wire.Deliver](c, pull); len(d.Items) != 1 || d.Items[0].Seq != 1 {
		t.Errorf("%d messages came, and not only the one that the mailbox had before", len(d.Items))
	}
	pull.WaitMillis = 60_000
	time.AfterFunc(100*time.Millisecond, func() { n.millis.Store(due) })
	if d := answer[*wire.Deliver](c, pull); len(d.Items) != 1 {
		t.Errorf("%d messages came when one was due", len(d.Items))
	}
}

// When a receiver is lost, all its messages are delivered again, and each has had an attempt.
func TestLostReceiver(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	id := n.newBox(t, "ada", "a.box")
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: id}
	c := dial("ada")
	for i := range uint64(4) {
		it := wire.SendItem{Sealed: make([]byte, wire.SealedMinBytes), Header: wire.ClearHeader{
			Type: wire.BodySealed, Session: [16]byte{2}, ID: wire.CountedID([8]byte{7}, 1+i),
			NotAfterMinutes: uint32(n.NowMillis()/60_000) + 14*24*60,
		}}
		answer[*wire.SendReply](c, &wire.Send{Mailbox: box, Producer: [8]byte{7}, LowestUnanswered: 1,
			Sessions: []wire.SessionRef{{ID: [16]byte{2}}}, Items: []wire.SendItem{it}})
	}
	subscribe := &wire.Subscribe{Mailbox: box, Receiver: [16]byte{1}, EpochHigh: 1<<32 - 1, CreditMessages: 5,
		CreditBytes: 1 << 20}
	subscribe.SetWorkers(2)
	if d := answer[*wire.Deliver](dial("ada"), subscribe); len(d.Items) != 5 {
		t.Fatalf("%d messages came", len(d.Items))
	}
	n.millis.Add(31_000)
	pull := &wire.Pull{Mailbox: box, Receiver: [16]byte{3}, MaxMessages: 9, MaxBytes: 1 << 20, EpochHigh: 1<<32 - 1,
		WaitMillis: 60_000}
	var attempts []uint32
	for _, item := range answer[*wire.Deliver](c, pull).Items {
		attempts = append(attempts, item.Attempts)
	}
	if !slices.Equal(attempts, []uint32{2, 2, 2, 2, 2}) {
		t.Errorf("the messages come for the %v time", attempts)
	}
}
