package machine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// gapBox is a mailbox whose messages all have one ordering key, or that is strict. It keeps dead letters for an hour.
type gapBox struct {
	*limitBox
	key string
}

// store sends a message for each TTL, in minutes. A negative TTL is one that the sender has set.
func (b gapBox) store(ttls ...int) {
	for _, ttl := range ttls {
		c := withKeys(b.send(1, 1, uint32(max(ttl, -ttl))), b.key)
		if ttl < 0 {
			c.Items[0].Options = SenderTTLOptions
		}
		b.run(c)
	}
}

func (b gapBox) nackFirst(reason NackReason) {
	c := b.lease(1)
	b.run(c, &Nack{Principal: "ada", Mailbox: boxID(1), Lease: c.Lease, Reason: reason, Ranges: everyMessage})
}

func (b gapBox) wait(minutes int64) {
	b.log.now += minutes * minuteMillis
	b.run(&Tick{})
}

// drain lists all deliveries, with "!" before one that follows a gap, and "R" where dead letters were requeued.
func (b gapBox) drain() string {
	var got []string
	for {
		c := b.lease(9)
		c.PerKey = 9
		deliveries := b.run(c, &Ack{"ada", boxID(1), c.Lease, everyMessage})[0].Deliveries
		for _, d := range deliveries {
			got = append(got, fmt.Sprint(map[bool]string{true: "!"}[d.AfterGap], d.Seq))
		}
		if len(deliveries) > 0 {
			continue
		}
		if b.run(&Move{"ada", boxID(1), MoveReady, everyMessage})[0].Ready == 0 {
			return strings.Join(got, " ")
		}
		got = append(got, "R")
	}
}

func TestOrderHasNoSilentGaps(t *testing.T) {
	// held stores messages, returns the first one, and waits.
	held := func(reason NackReason, minutes int64, ttls ...int) func(gapBox) {
		return func(b gapBox) {
			b.store(ttls...)
			b.nackFirst(reason)
			b.wait(minutes)
		}
	}
	discard := func(seq uint64) func(gapBox) {
		return func(b gapBox) { b.run(&Move{"ada", boxID(1), MoveRemoved, []SeqRange{{seq, 1}}}) }
	}
	sendMore := func(b gapBox) { b.store(500, 500) }
	waitLong := func(b gapBox) { b.wait(80) }
	holdOne := func(b gapBox) { b.setOne(SettingMaxMessages, 1) }
	passDead := func(b gapBox) { b.setOne(SettingOnDead, OnDeadContinue) }
	dropOldest := func(b gapBox) {
		b.setOne(SettingMaxMessages, 3)
		b.setOne(SettingOverflow, OverflowDropOldest)
	}
	importSome := func(b gapBox) {
		c := &Import{Principal: "ada", Mailbox: boxID(1), Source: [16]byte{1}}
		for i, it := range withKeys(b.send(4, 1, 500), strings.Repeat(b.key, 4)).Items {
			c.Items = append(c.Items, ImportItem{Seq: uint64(i + 1), Epoch: 1, NotAfterMinutes: it.NotAfterMinutes,
				Rules: it.Rules, Record: []byte{SchemeSealed, 0}})
		}
		c.Items[0].Dead, c.Items[2].Dead = storage.DeadVerdict, ImportSenderTTL
		c.Items[1].NotAfterMinutes, c.Items[2].NotAfterMinutes = minutes(testNow)-1, minutes(testNow)-1
		b.run(c)
	}
	importGap := func(b gapBox) {
		gaps := &OpenGaps{Version: 1, Keys: make([][8]byte, 1)}
		if rules := withKeys(b.send(1, 1, 500), b.key).Items[0].Rules; rules != nil {
			gaps.Keys[0] = rules.Key
		}
		b.run(&Import{Principal: "ada", Mailbox: boxID(1), Source: [16]byte{1}, Gaps: gaps})
	}
	claim := func(b gapBox) { b.run(&Import{Principal: "ada", Mailbox: boxID(1), Source: [16]byte{1}}) }
	drain := func(b gapBox) { b.drain() }
	type steps []func(gapBox)
	for name, x := range map[string]struct {
		steps
		before, want string
	}{
		"behind a dead letter":  {steps{held(NackFinal, 30, 9, 9, 9, 500)}, "R 1 4", "R 1 2 3 4"},
		"behind a retry":        {steps{held(NackRetry, 30, 500, 9, 500)}, "1 3", "1 R 2 3"},
		"behind a ready one":    {steps{held(NackRelease, 30, 500, 9, 500, 500)}, "1 3 4", "1 !3 4"},
		"found by the lease":    {steps{held(NackRelease, 3, 2, 500, 2, 500)}, "2 4", "!2 !4"},
		"found after the ack":   {steps{held(NackRetry, 3, 500, 2, 500)}, "1 3", "1 R 2 3"},
		"found after a discard": {steps{held(NackFinal, 3, 9, 2, 500), discard(1)}, "3", "R 2 3"},
		"the sender's TTL":      {steps{held(NackFinal, 30, 9, -9, 500)}, "R 1 3", "R 1 !3"},
		"the last of its key":   {steps{held(NackFinal, 30, 9, -9), sendMore}, "R 1 3 4", "R 1 !3 4"},
		"the only one":          {steps{held(NackRelease, 30, 9), sendMore}, "2 3", "2 3"},
		"dropped for the next":  {steps{dropOldest, holdOne, sendMore}, "2", "!2"},
		"the end of dead-keep":  {steps{held(NackFinal, 80, 9, 500, 500)}, "2 3", "!2 3"},
		"both in one tick":      {steps{held(NackFinal, 80, 9, 9, 500)}, "3", "R !2 3"},
		"a mark is discarded":   {steps{held(NackFinal, 80, 9, 9, 500), discard(2)}, "3", "!3"},
		"a mark is passed":      {steps{held(NackFinal, 80, 9, 9, 500), passDead, discard(2)}, "3", "!3"},
		"the key runs empty":    {steps{held(NackFinal, 80, 9, 9), waitLong, sendMore}, "3 4", "!3 4"},
		"a person's discard":    {steps{held(NackFinal, 0, 9, 9), discard(1)}, "2", "2"},
		"a passed dead letter":  {steps{passDead, held(NackFinal, 80, 9, 500, 500)}, "2 3", "2 3"},
		"drop-oldest":           {steps{dropOldest, held(NackFinal, 0, 9, 9), sendMore}, "2 3 4", "!2 3 4"},
		"an import":             {steps{importSome}, "R 1 2", "R 1 2 !3"},
		"an imported gap":       {steps{importGap, sendMore}, "1 2", "!1 2"},
		"imported late":         {steps{claim, sendMore, importGap}, "1 2", "!1 2"},
		"imported twice":        {steps{importGap, sendMore, drain, importGap, sendMore}, "3 4", "3 4"},
	} {
		t.Run(name, func(t *testing.T) {
			for level, want := range map[uint8]string{levelOrderGaps - 1: x.before, levelOrderGaps: x.want} {
				for key, order := range map[string]uint64{"k": OrderByKey, " ": OrderStrict, "s": OrderStrict} {
					b := gapBox{newLimitBox(t), key}
					b.run(&Raise{level})
					b.setOne(SettingOrder, order)
					b.setOne(SettingDeadKeep, 60*minuteMillis)
					for _, step := range x.steps {
						step(b)
					}
					if got := b.drain(); got != want {
						t.Errorf("level %d, key %q: got %q, want %q", level, key, got, want)
					}
				}
			}
		})
	}
}

func TestOpenGapsAreBounded(t *testing.T) {
	var open storage.OpenKeys
	for i := range storage.MaxOpenKeys + 1 {
		open.Add([8]byte{byte(i)})
		open.Add([8]byte{byte(i)})
	}
	if open.Remove([8]byte{0}) || !open.Remove([8]byte{1}) || open.Remove([8]byte{1}) {
		t.Errorf("the open keys are %x", open)
	}
}

func TestLeaseExpiryCanCountAsFailure(t *testing.T) {
	for _, blame := range []storage.Blame{storage.BlameShared, storage.BlameNone} {
		for value, want := range map[uint64]int{0: 1, LeaseExpiryFailure: 0} {
			b := newLimitBox(t)
			b.run(&Raise{levelLeaseExpiry - 1})
			mustEqual(t, "below its level", b.setOne(SettingLeaseExpiry, value).Code, CodeUnsupported)
			b.run(&Raise{levelLeaseExpiry})
			b.setOne(SettingLeaseExpiry, value)
			b.setOne(SettingFailures, 1)
			c := b.lease(1)
			c.Blame = blame
			b.run(b.send(1, 1, 60), c)
			b.log.now += DefaultLeaseMillis
			b.run(&Expire{Mailbox: boxID(1), Ranges: everyMessage})
			mustEqual(t, "the redeliveries", len(b.run(b.lease(1))[0].Deliveries), want)
		}
	}
}
