package machine

import (
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

func (b *limitBox) leaseSQS(n uint32) *Lease {
	c := b.lease(n)
	c.Rules, c.PerKey = RulesSQS, uint16(n)
	return c
}

func (b *limitBox) retry(c *Lease, seq uint64) {
	b.run(&Nack{Principal: "ada", Mailbox: boxID(1), Lease: c.Lease, Reason: NackRetry, Ranges: []SeqRange{{seq, 1}}})
}

func TestSQSRulesNeedTheirLevel(t *testing.T) {
	for level, want := range map[uint8]Code{levelSQSRules - 1: CodeUnsupported, levelSQSRules: CodeOK} {
		b := newLimitBox(t)
		b.run(&Raise{level})
		send := b.send(2, 1, 60)
		for i := range send.Items {
			send.Items[i].Options = AddDedupID(nil, [16]byte{1})
		}
		mustEqual(t, "both are stored", b.run(send)[0].Ready == 2, want != CodeOK)
		retake := &Retake{"ada", boxID(1), leaseID(9), 0, everyMessage}
		for _, o := range b.run(b.leaseSQS(1), retake, &ForgetDedup{boxID(1), 1}) {
			mustEqual(t, "the code", o.Code, want)
		}
	}
}

// Three messages always come back, and the backlog behind them never ends.
func TestRetryLanesStarveNothing(t *testing.T) {
	for _, rules := range []*storage.Rules{nil, {Priority: storage.PriorityHigh}} {
		for _, native := range []bool{false, true} {
			b := newLimitBox(t)
			b.run(&Raise{levelSQSRules})
			lease := b.leaseSQS
			if native {
				b.run(&Raise{Level})
				lease = b.lease
			}
			send := b.send(200, 1, 60)
			for i := range send.Items {
				send.Items[i].Rules = rules
			}
			b.run(send)
			var retried []uint64
			for range 9 + 6*(retryEvery+1) {
				c := lease(1)
				if seq := b.run(c)[0].Deliveries[0].Seq; seq <= 3 {
					retried = append(retried, seq)
					b.retry(c, seq)
				}
			}
			mustEqual(t, "the retries", retried, []uint64{1, 1, 1, 2, 2, 2, 3, 3, 3, 1, 2, 3, 1, 2, 3})
			if native {
				b.setOne(SettingRetryOrder, RetryOrderOldest)
			}
			mustEqual(t, "oldest first", b.run(b.lease(1))[0].Deliveries[0].Seq, uint64(1))
		}
	}
}

// A mailbox takes turns from levelRetryTurns on, unless oldest is chosen from then on.
func TestRetryOrderAcrossTheRaise(t *testing.T) {
	const oldest, turns = RetryOrderOldest, RetryOrderTurns
	for name, c := range map[string]struct {
		before, after         []uint64 // the values that are set
		wantBefore, wantAfter uint64
	}{
		"nothing is set":    {nil, nil, oldest, turns},
		"oldest before":     {[]uint64{turns, oldest}, nil, oldest, turns},
		"turns before":      {[]uint64{turns}, nil, turns, turns},
		"oldest after":      {[]uint64{turns}, []uint64{oldest}, turns, oldest},
		"oldest, then back": {nil, []uint64{oldest, turns}, oldest, turns},
	} {
		t.Run(name, func(t *testing.T) {
			b := newLimitBox(t)
			check := func(level uint8, values []uint64, want uint64) {
				t.Helper()
				b.run(&Raise{level})
				for _, value := range values {
					b.setOne(SettingRetryOrder, value)
				}
				b.run(b.send(10, 1, 60))
				var seqs []uint64
				for range mainLaneAttempts + 1 {
					lease := b.lease(1)
					seqs = append(seqs, b.run(lease)[0].Deliveries[0].Seq)
					b.retry(lease, seqs[len(seqs)-1])
				}
				mustEqual(t, "another message has passed", len(slices.Compact(seqs)) > 1, want == turns)
				row := b.m.mailboxByID(boxID(1)).row
				for value := range uint64(2) {
					setting := storage.Setting{Number: SettingRetryOrder, Value: value}
					mustEqual(t, "it has that", HasSettings(row, []storage.Setting{setting}, level), value == want)
					listed := value == want && (want == turns || level >= levelRetryTurns)
					mustEqual(t, "it is listed", slices.Contains(ReportedSettings(row, level), setting), listed)
				}
			}
			check(levelRetryTurns-1, c.before, c.wantBefore)
			check(levelRetryTurns, c.after, c.wantAfter)
		})
	}
}

// The worker has begun the new message and not the older one from the retry lane, so age cannot say which has crashed.
func TestCrashBesideARetryLaneSparesNoMessage(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{Level})
	b.setOne(SettingLeaseExpiry, LeaseExpiryFailure)
	first := b.lease(1)
	b.run(b.send(2, 1, 60), first, &Nack{"ada", boxID(1), first.Lease, NackRetry, 1, everyMessage})
	b.log.now++
	both := b.lease(2)
	both.Workers = 1
	mustEqual(t, "the first delivery", b.run(&Expire{boxID(1), everyMessage}, both)[1].Deliveries[0].Seq, uint64(2))
	b.log.now += minuteMillis
	d := b.run(&Expire{boxID(1), everyMessage}, b.lease(2))[1].Deliveries[1]
	mustEqual(t, "the number and the failures", []uint64{d.Seq, uint64(d.Failures)}, []uint64{2, 1})
}

func TestAGapOutlastsAnAckInAnyOrder(t *testing.T) {
	b := gapBox{newLimitBox(t), "k"}
	b.run(&Raise{levelSQSRules})
	b.store(-2, 500, 500)
	c := b.leaseSQS(2)
	b.run(c)
	b.wait(3)
	b.retry(c, 1)
	b.run(&Ack{"ada", boxID(1), c.Lease, everyMessage})
	mustEqual(t, "the rest", b.drain(), "!3")
}

func TestOnlyTheOwnerRetakesDeliveredMessages(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{levelSQSRules})
	c := b.lease(1)
	b.run(b.send(2, 1, 60), c)
	b.retry(c, 1)
	retake := func(principal string) []CodeRun {
		return b.run(&Retake{principal, boxID(1), c.Lease, 0, []SeqRange{{1, 2}}})[0].Codes
	}
	mustEqual(t, "another principal", retake("bob"), []CodeRun{{2, CodeLeaseLost}})
	mustEqual(t, "the owner", retake("ada"), []CodeRun{{1, CodeOK}, {1, CodeLeaseLost}})
}

// Each deadline adds a lease to the message's page, which must not grow until it is written.
func TestManyExtensionsOfAParkedMessage(t *testing.T) {
	b := gapBox{newLimitBox(t), "k"}
	b.run(&Raise{levelOrder})
	b.store(500)
	c := b.lease(1)
	b.run(c)
	extends := make([]command, 4*storage.PageSeqs)
	for i := range extends {
		extends[i] = &Extend{"ada", boxID(1), c.Lease, uint32(2000 + i), []SeqRange{{1, 1}}, false}
	}
	failed := slices.ContainsFunc(b.run(extends...), func(o Outcome) bool { return o.Deadline == 0 })
	written(t, b.m)
	mustEqual(t, "an extension failed", failed, false)
}
