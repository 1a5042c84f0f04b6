package server

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const oneDay = 24 * time.Hour

// expiryRig is one mailbox, and a client that speaks to it as a released one does.
type expiryRig struct {
	*testing.T
	node    *fakeNode
	ada     *client
	box     wire.MailboxRef
	counter byte
}

func newExpiryRig(t *testing.T, settings ...storage.Setting) *expiryRig {
	return newExpiryRigAt(t, machine.Level, settings...)
}

func newExpiryRigAt(t *testing.T, level uint8, settings ...storage.Setting) *expiryRig {
	r := &expiryRig{T: t, node: newFakeNodeAt(t, level), counter: 100}
	_, dial := serve(t, r.node)
	r.box = wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: [16]byte{7}}
	r.node.mail.apply(t, &machine.MailboxCreate{
		Principal: "ada", Items: []machine.MailboxCreateItem{{Name: "a.box", ID: r.box.ID}},
	})
	if len(settings) > 0 {
		r.node.mail.apply(t, &machine.MailboxSet{Principal: "ada", Mailbox: r.box.ID, Settings: settings})
	}
	r.ada = dial("ada")
	return r
}

func duration(number uint8, d time.Duration) storage.Setting {
	return storage.Setting{Number: number, Value: uint64(d.Milliseconds())}
}

// send stores a message with a TTL of its sender, or with that of the mailbox if ttl is 0.
func (r *expiryRig) send(ttl, delay time.Duration) {
	r.Helper()
	r.counter++
	now := r.node.NowMillis()
	m := &wire.Send{Producer: [8]byte{r.counter}, LowestUnanswered: 1}
	stored := r.node.sendOf(r.box.ID, r.counter, 0)
	item := wire.SendItem{Sealed: make([]byte, 50), Header: wire.ClearHeader{
		Type: wire.BodySealed, Session: stored.Sessions[0], NotAfterMinutes: stored.Items[0].NotAfterMinutes,
		ID: wire.CountedID(m.Producer, 1),
	}}
	if ttl > 0 {
		item.Header.NotAfterMinutes = uint32((now + ttl.Milliseconds()) / 60_000)
		item.SetLife(ttl)
	}
	m.Sessions, m.Items = []wire.SessionRef{{ID: stored.Sessions[0]}}, []wire.SendItem{item}
	mb, err := r.node.mail.rules.Lookup(r.box.ID)
	if err != nil {
		r.Fatal(err)
	}
	s := r.node.server()
	var command machine.Send
	c := &conn{caller: caller{server: s, principal: "ada"}}
	u := &mailboxAccess{right: right{mailbox: mb, group: s.mail[0]}}
	if err = c.buildSendCommand(&command, m, u, uint32(now/60_000), &sendDone{group: s.mail[0]}); err != nil {
		r.Fatal(err)
	}
	if command.NewSessions = stored.NewSessions; delay > 0 {
		command.Items[0].DueMillis = now + delay.Milliseconds()
	}
	r.node.mail.apply(r.T, &command)
}

// pass lets time pass, and has the machine do what is due.
func (r *expiryRig) pass(d time.Duration) {
	r.node.millis.Add(d.Milliseconds())
	r.node.mail.apply(r.T, &machine.Tick{},
		&machine.Expire{Mailbox: r.box.ID, Ranges: []machine.SeqRange{{First: 1, Count: 100}}})
}

// handBack takes the next n messages, and gives them back as nack says.
func (r *expiryRig) handBack(n uint32, nack wire.Nack) {
	r.Helper()
	r.counter++
	d := answer[*wire.Deliver](r.ada, &wire.Pull{
		Mailbox: r.box, Receiver: [16]byte{1}, Attempt: [16]byte{r.counter}, LeaseMillis: 3_600_000, MaxMessages: n,
		MaxBytes: 1 << 20,
	})
	if len(d.Items) != int(n) {
		r.Fatalf("%d messages were delivered, not %d", len(d.Items), n)
	}
	nack.Mailbox, nack.Lease = r.box, d.Lease
	slices.SortFunc(d.Items, func(a, b wire.DeliverItem) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, it := range d.Items {
		nack.Seqs = wire.AddSeq(nack.Seqs, it.Seq)
	}
	answer[*wire.LeaseReply](r.ada, &nack)
}

// handBackInLog is handBack for the first n messages, with the commands that every feature level has.
func (r *expiryRig) handBackInLog(n uint32, nack machine.Nack) {
	nack.Principal, nack.Mailbox, nack.Lease = "ada", r.box.ID, [8]byte{4}
	nack.Ranges = []machine.SeqRange{{First: 1, Count: n}}
	r.node.mail.apply(r.T, &machine.Lease{
		Principal: "ada", Mailbox: r.box.ID, Lease: nack.Lease, MaxMessages: n, MaxBytes: 1 << 20,
	}, &nack)
}

var (
	cannotOpen = wire.Nack{Code: wire.NackRetryAfter, DelayMillis: 60_000}
	badSeal    = wire.Nack{Code: wire.NackBadSeal}
)

func (r *expiryRig) requeue(first uint64, count uint32) *wire.LeaseReply {
	r.Helper()
	seqs := []wire.SeqRange{{First: first, Count: count}}
	return answer[*wire.LeaseReply](r.ada, &wire.DeadMove{Mailbox: r.box, Seqs: seqs})
}

func (r *expiryRig) explain() *wire.MailboxCondition {
	r.Helper()
	return answer[*wire.MailboxCondition](r.ada, &wire.MailboxExplain{Name: "a.box"})
}

func (r *expiryRig) mustHave(troubles string, age time.Duration) {
	r.Helper()
	c := r.explain()
	if got := strings.Join(c.Troubles.Names(), " "); got != troubles || int64(c.WaitedMillis) != age.Milliseconds() {
		r.Fatalf("troubles %q and an age of %d ms, want %q and %v", got, c.WaitedMillis, troubles, age)
	}
}

func (r *expiryRig) mustBeDead(want ...string) {
	r.Helper()
	var got []string
	for _, it := range answer[*wire.DeadListReply](r.ada, &wire.DeadList{Name: "a.box", Limit: 100}).Items {
		got = append(got, string(rune('0'+it.Seq))+" "+it.Reason.String())
	}
	if !slices.Equal(got, want) {
		r.Fatalf("the dead messages are %q, want %q", got, want)
	}
}

func TestRequeuedMessageKeepsItsTTL(t *testing.T) {
	for name, diesAt := range map[string]uint8{"died at level 3": 3, "died today": machine.Level} {
		t.Run(name, func(t *testing.T) {
			r := newExpiryRigAt(t, diesAt, duration(machine.SettingDeadKeep, oneDay))
			r.send(0, 0)
			r.send(3*oneDay, 0)
			r.send(time.Hour, 0)
			r.handBackInLog(3, machine.Nack{Reason: machine.NackBadSeal})
			r.node.mail.apply(t, &machine.Raise{Level: machine.Level})
			r.pass(2 * time.Hour)
			if expired, shortened, ok := r.requeue(1, 4).Requeued(); expired != 1 || shortened != 0 || !ok {
				t.Fatalf("%d are past their expiry time, and %d lose a part of their TTL", expired, shortened)
			}
			for i, step := range []time.Duration{21 * time.Hour, 2 * oneDay, 11 * oneDay} {
				if r.pass(step); int(r.explain().Ready) != 3-i {
					t.Fatalf("step %d: %+v", i, r.explain())
				}
			}
			if r.pass(2 * time.Hour); r.explain().Ready != 0 {
				t.Fatalf("a message has outlived its sealed expiry time: %+v", r.explain())
			}
		})
	}
}

// A verdict that comes after the message has expired under its lease still makes it dead.
func TestExpiryUnderLease(t *testing.T) {
	r := newExpiryRig(t, duration(machine.SettingLife, time.Hour))
	r.send(0, 0)
	r.send(0, 0)
	r.pass(30 * time.Minute)
	d := answer[*wire.Deliver](r.ada, &wire.Pull{
		Mailbox: r.box, Receiver: [16]byte{1}, LeaseMillis: 3_600_000, MaxMessages: 2, MaxBytes: 1 << 20,
	})
	r.pass(50 * time.Minute)
	r.mustBeDead()
	answer[*wire.LeaseReply](r.ada, &wire.Nack{
		Mailbox: r.box, Lease: d.Lease, Code: wire.NackBadSeal, Seqs: wire.AddSeq(nil, 1),
	})
	r.pass(time.Hour)
	r.mustBeDead("1 bad_seal", "2 expired")
}

func TestImportKnowsTTLOfSender(t *testing.T) {
	const sent, day = 30_000_000, 24 * 60
	sessions := []machine.SessionItem{{NotAfterMinutes: sent + day}}
	for _, c := range []struct {
		sealed, stored uint32
		want           bool
	}{{60, 60, true}, {12 * day, 12 * day, true}, {14 * day, 14 * day, false}, {2 * day, day, false}} {
		header := wire.AppendClearHeader(nil,
			&wire.ClearHeader{Type: wire.BodySealed, NotAfterMinutes: sent + c.sealed})
		item := &wire.StoredItem{NotAfterMinutes: sent + c.stored, Body: header}
		if got := hadSenderTTL(item, sessions); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestHandedBackMessageExpiresIntoDeadLetters(t *testing.T) {
	r := newExpiryRig(t, duration(machine.SettingLife, oneDay))
	r.send(0, 0)
	r.send(time.Hour, 0)
	r.send(2*oneDay, 0) // it is the mailbox's TTL that ends it
	r.send(0, 0)
	r.send(0, 0)
	r.handBack(3, cannotOpen)
	r.handBack(1, wire.Nack{Code: wire.NackRelease})
	r.pass(oneDay + time.Hour)
	r.mustBeDead("1 expired", "3 expired")
	if c := r.explain(); c.Ready+c.Delayed > 0 || c.Troubles != wire.TroubleDeadGrowing {
		t.Fatalf("%+v", c)
	}
	if r.pass(15 * oneDay); r.explain().Dead != 0 {
		t.Fatal("dead messages stay beyond dead-keep")
	}
}

// At level 3, a returned message did not record since when it waits.
func TestRefusedMessageKeepsItsAge(t *testing.T) {
	for _, returnedAt := range []uint8{3, machine.Level} {
		r := newExpiryRigAt(t, returnedAt)
		r.send(0, 0)
		r.handBackInLog(1, machine.Nack{Reason: machine.NackRetry, DelayMillis: 60_000})
		r.node.mail.apply(t, &machine.Raise{Level: machine.Level})
		r.mustHave("", 0)
		r.pass(time.Hour)
		r.handBack(1, cannotOpen)
		r.send(0, time.Second) // is due before it, and must not hide it
		r.mustHave("too_old handed_back", time.Hour)
	}
}

func TestAgeCountsFromDueTimeAndRequeue(t *testing.T) {
	r := newExpiryRig(t)
	r.send(0, oneDay)
	r.pass(oneDay + time.Minute)
	r.mustHave("", time.Minute)
	r.handBack(1, wire.Nack{Code: wire.NackRetryAfter, DelayMillis: wire.NackDelayMillis})
	for range 40 {
		r.send(0, 11*time.Hour)
	}
	r.pass(time.Hour)
	r.mustHave("too_old handed_back", 61*time.Minute)

	r.pass(11 * time.Hour)
	r.handBack(41, badSeal)
	r.pass(oneDay)
	r.requeue(1, 1)
	r.pass(5 * time.Minute)
	r.handBack(1, wire.Nack{Code: wire.NackReject, DelayMillis: 3_600_000})
	r.pass(6 * time.Minute)
	r.mustHave("no_progress too_old", 11*time.Minute) // a failure is not a refusal
}

// The nodes delay messages whose receiver crashes again and again. No receiver has handed those back.
func TestCrashIsNotHandingBack(t *testing.T) {
	r := newExpiryRig(t)
	r.send(0, 0)
	r.send(0, 0)
	for i := range byte(machine.SuspectCrashes) {
		answer[*wire.Deliver](r.ada, &wire.Pull{
			Mailbox: r.box, Receiver: [16]byte{1}, Attempt: [16]byte{1 + i}, MaxMessages: 2, MaxBytes: 1 << 20,
		})
		r.pass(time.Hour)
	}
	c := r.explain()
	if seq, _, _ := c.HandedBack(); seq != 0 || c.Delayed != 2 || c.Troubles&wire.TroubleTooOld == 0 {
		t.Fatalf("%+v", c)
	}
}
