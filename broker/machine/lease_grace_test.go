package machine

import (
	"testing"

	"github.com/sealmq/sealmq/storage"
)

func TestLeaseGetsOneGraceForEachExtension(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{Level})
	b.run(b.send(3, 1, longTTL), b.lease(3))
	resumed := int64(0)
	expire := func(seq uint64, want Code, why string) {
		t.Helper()
		if o := b.run(&ExpireGrace{Expire{boxID(1), []SeqRange{{seq, 1}}}, resumed})[0]; o.Codes[0].Code != want {
			t.Fatalf("%s: %v", why, o.Codes)
		}
	}
	extend := func(seq uint64) Code {
		c := &Extend{Principal: "ada", Mailbox: boxID(1), Lease: leaseID(1), Ranges: []SeqRange{{seq, 1}}}
		return b.run(c)[0].Codes[0].Code
	}
	b.log.now += minuteMillis
	resumed = b.log.now
	for seq := range uint64(3) {
		expire(1+seq, CodeNotDue, "after the outage")
	}
	b.log.now += GraceMillis - 1
	expire(3, CodeNotDue, "within the grace")
	extend(1)
	b.log.now++
	expire(3, CodeOK, "after the grace")

	b.log.now += minuteMillis
	resumed = b.log.now
	expire(1, CodeNotDue, "second outage, extended")
	expire(2, CodeOK, "second outage, not extended")
	again := b.lease(1)
	again.LeaseMillis = MinLeaseMillis
	b.run(again)
	if code := extend(2); code != CodeLeaseLost {
		t.Errorf("extending after a redelivery: %v", code)
	}
	b.log.now += MinLeaseMillis
	expire(2, CodeOK, "leased after the outage")
}

// A worker that is cut off continues with its prefetched messages, ordered or not.
func TestLostLeaseCountsEveryAttempt(t *testing.T) {
	for level, want := range map[uint8]uint32{levelRedeliveries - 1: 1, levelRedeliveries: 2} {
		for _, order := range []string{"none", "key", "strict"} {
			b := newLimitBox(t)
			b.run(&Raise{level})
			send, expired := b.send(3, 1, longTTL), uint32(2) // An ordered message follows its predecessor.
			switch order {
			case "none":
				expired = 3
			case "key":
				for i := range send.Items {
					send.Items[i].Rules = &storage.Rules{Ordered: true, Key: [8]byte{1}}
				}
			case "strict":
				b.run(&MailboxSet{Mailbox: boxID(1), Settings: []storage.Setting{{Number: SettingOrder, Value: 1}}})
			}
			lease := b.lease(3)
			lease.Workers, lease.Blame, lease.PerKey = 1, storage.BlameNone, 3
			b.run(send, lease)
			b.log.now += DefaultLeaseMillis
			b.run(&Expire{boxID(1), []SeqRange{{1, expired}}})
			for range 3 {
				o := b.run(b.lease(1))[0]
				d := o.Deliveries[0]
				if d.Seq > 1 && d.Attempts != want || d.Failures > 0 {
					t.Errorf("level %d, order %s: %+v", level, order, d)
				}
				b.run(&Ack{"ada", boxID(1), o.Lease, []SeqRange{{d.Seq, 1}}})
			}
		}
	}
}
