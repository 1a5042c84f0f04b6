package workload

import (
	"context"
	"sync"
	"time"

	"github.com/sealmq/sealmq/test/sim/model"
)

// receiveUnderLimits lets several receivers compete for a mailbox with max-leased, a delivery rate or both.
func receiveUnderLimits(t *turn) {
	s := model.Settings{TTL: longTTL, Lease: 5 * time.Second, Failures: 3, Turns: t.chance(50)}
	limits := t.rng.IntN(3)
	if limits != 0 {
		s.MaxLeased = 1 + t.rng.IntN(3)
	}
	if limits != 1 {
		s.DeliveryEvery = pick(t, []time.Duration{250 * time.Millisecond, time.Second})
	}
	b, ok := t.create(t.jobs.owner, "limited", s)
	if !ok {
		return
	}
	from, letters := t.anySender(), make([]*letter, 8)
	for i := range letters {
		letters[i] = t.write(from)
	}
	sending, cancel := t.deadline()
	defer cancel()
	t.stream(sending, letters, b, oneBatch, func() {})

	var running sync.WaitGroup
	defer running.Wait()
	working, stop := context.WithCancel(t.stop)
	defer stop()
	if t.chance(40) {
		t := t.fork()
		w := worker{owner: b.owner, client: b.owner.replica, from: b.name, handle: (*turn).handle}
		running.Go(func() { t.work(working, w) })
	}
	each(t, []*mailbox{b, b}, func(t *turn, b *mailbox) {
		for i := 0; i < 4 && t.pause(0, time.Second); i++ {
			t.receive(b)
		}
	})
}

// retryNow ends the retry delays of a standing mailbox, and then a long one beside a message that its sender delayed.
func retryNow(t *turn) {
	t.requestRetry(pick(t, append(t.served(), t.ordered...)))
	b, ok := t.create(t.owners[1], "retried", model.Settings{TTL: longTTL, Lease: 5 * time.Second, Turns: t.chance(50)})
	if !ok || !t.sendPlain(t.anySender(), b) || !t.sendPlain(t.anySender(), b, after(10*time.Second)) {
		return
	}
	all, _ := t.pull(b.owner, model.Request{From: b.name, Max: 1}, time.Second)
	for _, d := range all {
		t.conclude(d, pick(t, []model.Verdict{model.Nack, model.Reject}), 20*time.Second)
		t.requestRetry(b, pick(t, [][]uint64{nil, {d.Seq, d.Seq + 1}})...)
		t.consume(b)
	}
}

// requestRetry ends the retry delays of the messages with the given numbers, or of all if there are no numbers.
func (t *turn) requestRetry(b *mailbox, seqs ...uint64) {
	ctx, cancel := t.deadline()
	defer cancel()
	c, call := b.owner.client(), t.model.RetryNow(b.name)
	var err error
	if len(seqs) == 0 {
		_, err = c.RetryAllNow(ctx, b.name)
	} else {
		_, err = c.RetryNow(ctx, b.name, seqs...)
	}
	call.End(outcome(err))
	t.failed(err, "retry %v of %s now", seqs, b.name)
}
