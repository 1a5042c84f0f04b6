package machine

import (
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// withKeys gives each item the ordering key at its index. A space stands for no key.
func withKeys(c *Send, keys string) *Send {
	for i, key := range []byte(keys) {
		if key != ' ' {
			c.Items[i].Rules = &storage.Rules{Ordered: true, Key: [8]byte{key}}
		}
	}
	return c
}

func (b *limitBox) setOne(number uint8, value uint64) Outcome {
	settings := []storage.Setting{{Number: number, Value: value}}
	return b.run(&MailboxSet{Principal: "ada", Mailbox: boxID(1), Settings: settings})[0]
}

// leasesInOrder leases up to n messages, and compares their sequence numbers.
func (b *limitBox) leasesInOrder(n uint32, perKey uint16, want ...uint64) [8]byte {
	b.t.Helper()
	c := b.lease(n)
	c.PerKey = perKey
	var got []uint64
	for _, d := range b.run(c)[0].Deliveries {
		got = append(got, d.Seq)
	}
	if !slices.Equal(got, want) {
		b.t.Fatalf("leased %v, want %v", got, want)
	}
	return c.Lease
}

func TestLongQueueTakesNoCreditFromOtherKeys(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{Level})
	b.run(withKeys(b.send(10, 1, 60), "aaaaaabb c"))
	b.leasesInOrder(7, 8, 1, 7, 9, 10, 2, 8, 3)
	b.leasesInOrder(7, 8)
}

// Only the messages that a receiver can have started count towards its workers, and only they are blamed.
func TestExpiredLeaseBlamesTheFrontOfEachKey(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{Level})
	b.run(withKeys(b.send(5, 1, 60), "aaabc"))
	c := b.lease(5)
	c.PerKey, c.Workers, c.Blame = 3, 2, storage.BlameNone
	b.run(c)
	b.log.now += DefaultLeaseMillis
	b.run(&Expire{Mailbox: boxID(1), Ranges: everyMessage})
	var crashes []uint8
	all, err := written(t, b.m).Peek(1, 0, 10, storage.Retention{})
	for _, m := range all {
		crashes = append(crashes, m.Crashes)
	}
	if !slices.Equal(crashes, []uint8{1, 0, 0, 1, 1}) {
		t.Errorf("the crashes are %v, %v", crashes, err)
	}
	b.leasesInOrder(5, 3, 1, 4, 5)
}

// acks acknowledges messages in one command, and compares their results: "." is ok, and "p" is CodePredecessor.
func (b *limitBox) acks(lease [8]byte, want string, ranges ...SeqRange) {
	b.t.Helper()
	got := ""
	for _, run := range b.run(&Ack{Principal: "ada", Mailbox: boxID(1), Lease: lease, Ranges: ranges})[0].Codes {
		got += strings.Repeat(map[Code]string{CodeOK: ".", CodePredecessor: "p"}[run.Code], int(run.Count))
	}
	if got != want {
		b.t.Fatalf("the ack of %v got %q, want %q", ranges, got, want)
	}
}

func TestAckDoesNotOvertake(t *testing.T) {
	for keys, order := range map[string]uint64{"aaaaa": OrderByKey, "     ": OrderStrict, " a b ": OrderStrict} {
		b := newLimitBox(t)
		b.run(&Raise{Level})
		b.setOne(SettingOrder, order)
		b.run(withKeys(b.send(5, 1, 60), keys))
		lease := b.leasesInOrder(5, 5, 1, 2, 3, 4, 5)
		// The extension gives the message a span of its own, which a shortcut could acknowledge.
		b.run(&Extend{Principal: "ada", Mailbox: boxID(1), Lease: lease, Ranges: []SeqRange{{5, 1}}, LeaseMillis: 9e4})
		b.acks(lease, "p", SeqRange{5, 1})
		b.acks(lease, "pp", SeqRange{2, 2})
		b.acks(lease, "..pp", SeqRange{1, 2}, SeqRange{4, 2})
		b.acks(lease, "....", SeqRange{2, 4})
	}
}

func TestAcksOfUnrelatedMessagesHaveNoOrder(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{Level})
	b.run(withKeys(b.send(5, 1, 60), "aa  b"))
	lease := b.leasesInOrder(5, 5, 1, 3, 4, 5, 2)
	b.acks(lease, "p.", SeqRange{2, 1}, SeqRange{5, 1})
	b.setOne(SettingOrder, OrderStrict) // The receiver got these messages without that setting.
	b.acks(lease, "p.", SeqRange{2, 1}, SeqRange{4, 1})
}

func TestLargeMessageTakesItsPlaceWhenItIsComplete(t *testing.T) {
	for _, keys := range []string{"a", " "} {
		b := newPiecesBox(t, storage.Setting{Number: SettingOrder, Value: uint64(min('a'-keys[0], OrderStrict))})
		b.run(b.upload(1, "xy", 0), withKeys(b.send(1, 1, 30), keys))
		b.run(withKeys(b.upload(1, "xy.", 2), keys), withKeys(b.send(1, 1, 30), keys))
		for _, seq := range []uint64{3, 4, 5} {
			lease := b.leasesInOrder(10, 1, seq)
			b.run(&Ack{Principal: "ada", Mailbox: boxID(1), Lease: lease, Ranges: everyMessage})
		}
		if s := b.pieces(); s.Waiting() != 0 {
			t.Errorf("%+v", s)
		}
	}
}

// One command frees a limited number of held keys. Ticks free the others if nothing else happens.
func TestContinueFreesEveryHeldKey(t *testing.T) {
	before := resumeBudget
	t.Cleanup(func() { resumeBudget = before })
	resumeBudget = 1
	b := newLimitBox(t)
	b.run(&Raise{Level})
	b.run(withKeys(b.send(8, 1, 600), "abcdabcd"))
	lease := b.leasesInOrder(8, 1, 1, 2, 3, 4)
	b.run(&Nack{Principal: "ada", Mailbox: boxID(1), Lease: lease, Reason: NackFinal, Ranges: everyMessage})
	if o := b.setOne(SettingOnDead, OnDeadContinue); !o.Wake || o.Ready == 4 {
		t.Fatalf("%+v", o)
	}
	var ready uint64
	for range 3 {
		b.log.now += bucketMinutes * minuteMillis
		for _, freed := range b.run(&Tick{})[0].Fanout {
			ready = freed.Ready
		}
	}
	if ready != 4 {
		t.Fatalf("receivers were woken for %d messages", ready)
	}
	b.leasesInOrder(8, 1, 5, 6, 7, 8)
}

// Otherwise the next command would read all later dead letters, however many there are.
func TestDeletingADeadLetterDoesNotRestartTheStrictSearch(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{Level})
	b.run(b.send(5, 1, 600))
	lease := b.leasesInOrder(3, 1, 1, 2, 3)
	b.run(&Nack{Principal: "ada", Mailbox: boxID(1), Lease: lease, Reason: NackFinal, Ranges: everyMessage})
	b.setOne(SettingOnDead, OnDeadContinue)
	b.setOne(SettingOrder, OrderStrict)
	lease = b.leasesInOrder(1, 1, 4)
	b.run(&Move{"ada", boxID(1), MoveRemoved, []SeqRange{{1, 1}}})
	mustEqual(t, "where the search starts", b.m.cache.byNumber[1].order.strictFrom, uint64(4))
	b.run(&Move{"ada", boxID(1), MoveReady, []SeqRange{{2, 1}}}, &Ack{"ada", boxID(1), lease, everyMessage})
	b.leasesInOrder(1, 1, 2)
}

func TestOrderIsRejectedBelowItsLevel(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{levelOrder - 1})
	lease := b.lease(1)
	lease.PerKey = 2
	create := &CreateWithKeys{Principal: "ada", Items: []MailboxWithKeys{{
		MailboxCreateItem: MailboxCreateItem{"other", boxID(2)}, Record: []byte("record"),
		Settings: []storage.Setting{{Number: SettingOrder, Value: OrderStrict}},
	}}}
	all := b.run(withKeys(b.send(1, 1, 60), "a"), lease, create)
	for i, o := range append(all, b.setOne(SettingOrder, OrderByKey), b.setOne(SettingOnDead, OnDeadContinue)) {
		if o.Code != CodeUnsupported {
			t.Errorf("command %d got %v", i, o.Code)
		}
	}
}
