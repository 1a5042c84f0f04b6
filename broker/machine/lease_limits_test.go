package machine

import (
	"testing"

	"github.com/sealmq/sealmq/storage"
)

func newLimitedBox(t *testing.T, setting uint8, value uint64, messages int) *limitBox {
	b := newLimitBox(t)
	b.run(&Raise{Level}, b.send(messages, 1, 600))
	b.setOne(setting, value)
	return b
}

func TestDeliverySettingsNeedLevel7(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{6})
	for _, setting := range []uint8{SettingMaxLeased, SettingDeliveryRate, SettingRetryOrder} {
		set := &MailboxSet{Principal: "ada", Mailbox: boxID(1)}
		set.Settings = []storage.Setting{{Number: setting, Value: 1}}
		mustEqual(t, "the code", b.run(set)[0].Code, CodeUnsupported)
	}
}

func TestMaxLeased(t *testing.T) {
	b := newLimitedBox(t, SettingMaxLeased, 3, 10)
	first := b.lease(2)
	out := b.run(first, b.leaseSQS(9), b.lease(9), b.send(1, 1, 600))
	mustEqual(t, "what the first lease leaves", out[0].Ready, uint64(1))
	mustEqual(t, "the second lease", len(out[1].Deliveries), 1)
	mustEqual(t, "the reason", out[2].Empty, EmptyMaxLeased)
	mustEqual(t, "a send wakes", out[3].Wake, false)
	for seq := range uint64(2) {
		o := b.run(&Ack{"ada", boxID(1), first.Lease, []SeqRange{{seq + 1, 1}}})[0]
		mustEqual(t, "an ack wakes for its place", []any{o.Wake, o.Ready}, []any{true, seq + 1})
	}
	set := &MailboxSet{Principal: "ada", Mailbox: boxID(1), Settings: []storage.Setting{{Number: SettingMaxLeased}}}
	o := b.run(set)[0]
	mustEqual(t, "removing the limit wakes", []any{o.Wake, o.Ready}, []any{true, uint64(8)})
}

// The free places are on offer already, but to receivers that lack the key of the message that becomes ready.
func TestMaxLeasedWakesForAnotherKey(t *testing.T) {
	b := newLimitedBox(t, SettingMaxLeased, 1, 5)
	delayed := b.send(1, 1, 600)
	delayed.Items[0].Epoch, delayed.Items[0].DueMillis = 2, b.log.now+1
	b.run(delayed)
	b.log.now++
	mustEqual(t, "the end of the delay wakes", b.run(&Expire{boxID(1), everyMessage})[0].Wake, true)
}

// The count of free places stays the same, but the next message may be for a receiver with other keys.
func TestMaxLeasedWakesForTheNextMessageInStrictOrder(t *testing.T) {
	b := newLimitedBox(t, SettingMaxLeased, 1, 5)
	b.setOne(SettingOrder, OrderStrict)
	o := b.run(&Discard{Mailbox: boxID(1), Ranges: []SeqRange{{1, 1}}})[0]
	mustEqual(t, "the removal of the first message wakes", o.Wake, true)
}

// A leader that wakes its receivers a millisecond late must still reach the rate, and no stretch of time may exceed it.
func TestDeliveryRate(t *testing.T) {
	for _, perSecond := range []int64{1, 7, 10, 19, 333, 2000} {
		total := int(max(4*perSecond, 40))
		b := newLimitedBox(t, SettingDeliveryRate, uint64(3600*perSecond), total)
		var times []int64
		for len(times) < total {
			o := b.run(b.lease(1000))[0]
			for range o.Deliveries {
				times = append(times, b.log.now)
			}
			if len(times) < total {
				mustEqual(t, "the next lease", b.run(b.lease(1))[0].Empty, EmptyRate)
				mustEqual(t, "the outcome", []any{o.Ready, o.Pace.Exhausted}, []any{uint64(0), true})
				b.log.now = o.Pace.AtMillis + 1
			}
		}
		burst := max(100*perSecond, 1000) // in thousandths of a message
		for i := 0; i < total; i += 1 + total/50 {
			for j := i; j < total; j++ {
				if int64(j-i+1)*1000 > (times[j]-times[i])*perSecond+burst {
					t.Fatalf("at %d/s, %d deliveries took %d ms", perSecond, j-i+1, times[j]-times[i])
				}
			}
		}
		if took := times[total-1] - times[0]; took*perSecond > int64(total)*1020 {
			t.Errorf("at %d/s, all %d deliveries took %d ms", perSecond, total, took)
		}
	}
}

func TestOnlyNewLeasesUseTheRate(t *testing.T) {
	b := newLimitedBox(t, SettingDeliveryRate, 60, 3)
	c, keyless := b.lease(9), b.lease(9)
	c.Attempt[0], c.LeaseMillis, keyless.EpochLow = 1, 2*minuteMillis, 2
	mustEqual(t, "the pace for a receiver without the key", b.run(keyless)[0].Pace, Pace{})
	want := Pace{AtMillis: b.log.now + minuteMillis, Messages: 1, Exhausted: true}
	for range 2 {
		o := b.run(c)[0]
		mustEqual(t, "the attempt", []any{len(o.Deliveries), o.Pace}, []any{1, want})
	}
	b.setOne(SettingDeliveryRate, 0)
	mustEqual(t, "without the rate", len(b.run(b.lease(9))[0].Deliveries), 2)
	row, _ := b.m.Lookup(boxID(1))
	state, err := written(t, b.m).MailboxState(row.Number)
	mustEqual(t, "what is left of the rate", []any{state.Features.PaidNanos, err}, []any{uint64(0), nil})
}

func TestTimeThatIsSetBackLeavesNoDebt(t *testing.T) {
	b := newLimitedBox(t, SettingDeliveryRate, 3600, 3)
	b.log.now += 60 * minuteMillis
	b.run(b.lease(1))
	b.log.now -= 60 * minuteMillis
	b.run(&SetTime{ToMillis: b.log.now, Confirmed: true})
	mustEqual(t, "the next delivery", b.run(b.lease(1))[0].Pace.AtMillis, b.log.now+1000)
	b.log.now += 1000
	mustEqual(t, "a second later", len(b.run(b.lease(1))[0].Deliveries), 1)
}
