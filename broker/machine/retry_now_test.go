package machine

import "testing"

func TestRetryNowEndsOnlyTheDelaysOfReceivers(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{levelRetryNow - 1})
	c, scheduled := b.lease(5), b.send(1, 1, 600)
	scheduled.Items[0].DueMillis = b.log.now + minuteMillis
	b.run(b.send(5, 1, 600), c, scheduled)
	for i, reason := range []NackReason{NackReject, NackRetry, NackRelease, NackFinal} { // The fifth stays leased.
		b.run(&Nack{"ada", boxID(1), c.Lease, reason, minuteMillis, []SeqRange{{uint64(i + 1), 1}}})
	}
	retry := &RetryNow{"ada", boxID(1), []SeqRange{{1, 7}}}
	mustEqual(t, "below its level", b.run(retry)[0].Code, CodeUnsupported)
	b.run(&Raise{levelRetryNow})
	o := b.run(retry)[0]
	mustEqual(t, "the outcome", []any{o.Codes, o.Wake}, []any{[]CodeRun{{3, CodeOK}, {4, CodeNotFound}}, true})
	var counters [][2]uint32
	for _, d := range b.run(b.lease(9))[0].Deliveries {
		counters = append(counters, [2]uint32{d.Attempts, d.Failures})
	}
	mustEqual(t, "the attempts and failures", counters, [][2]uint32{{2, 1}, {2, 0}, {1, 0}})
}

func TestRetryNowFreesAKey(t *testing.T) {
	inEachOrder(t, levelRetryNow, func(b gapBox) {
		b.store(500, 500)
		c := b.lease(1)
		b.run(c, &Nack{"ada", boxID(1), c.Lease, NackReject, minuteMillis, everyMessage})
		mustEqual(b.t, "during the backoff", b.drain(), "")
		mustEqual(b.t, "the retry wakes", b.run(&RetryNow{"ada", boxID(1), everyMessage})[0].Wake, true)
		mustEqual(b.t, "afterwards", b.drain(), "1 2")
	})
}
