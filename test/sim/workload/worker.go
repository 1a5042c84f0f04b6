package workload

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	workerHandled = world.Declare("message handled by a worker")
	batchHandled  = world.Declare("batch handled by a worker")
)

// A worker is a call of Work or WorkBatch.
type worker struct {
	owner  *service
	client func() *client.Client
	from   string // a mailbox name or a pattern
	batch  bool
	perKey int // the option PerKey of Work, or 0
	// handle treats a message and returns the handler's result.
	handle func(t *turn, ctx context.Context, d *delivery) error
}

// startWorkers starts the workers and the follower of the standing mailboxes, and returns the function that stops them.
// Each starts again only after its process was killed, so it has to get through faults and restores by itself.
func (t *turn) startWorkers() (stop func()) {
	billing := t.jobs.owner
	ctx, cancel := context.WithCancel(t.ctx)
	var running sync.WaitGroup
	for _, w := range []worker{
		{owner: billing, client: billing.client, from: t.jobs.name, handle: (*turn).handle},
		{owner: billing, client: billing.replica, from: t.jobs.name, batch: true, handle: (*turn).handle},
		{owner: billing, client: billing.client, from: feedPattern, handle: (*turn).handle},
	} {
		t := t.fork()
		running.Go(func() {
			for {
				t.checkGaveUp(ctx, "the worker of "+w.from, t.work(ctx, w))
				if !world.Sleep(ctx, time.Second) {
					return
				}
			}
		})
	}
	follower := t.fork()
	running.Go(func() { follower.follow(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// checkGaveUp fails the schedule if a call that must last until ctx ends has returned, unless its process was killed.
func (t *turn) checkGaveUp(ctx context.Context, who string, err error) {
	// A certificate is valid from a day before it was issued, and its refusal is not retried.
	tooEarly := errors.Is(err, client.CodeUnauthenticated) && t.world.Skew(time.Now()).Behind > 23*time.Hour
	if err != nil && ctx.Err() == nil && !errors.Is(err, client.CodeClosed) && !tooEarly {
		t.world.Failf("%s gave up: %v", who, err)
	}
}

// work runs w until ctx ends or its client is closed.
func (t *turn) work(ctx context.Context, w worker) (err error) {
	c := w.client()
	r := t.model.Receive(model.Request{Principal: w.owner.name, From: w.from, Worker: true, PerKey: w.perKey})
	defer r.End(model.Unknown)
	var forking sync.Mutex
	first := func(ctx context.Context, m *client.Message) (confirmed bool, result error) {
		forking.Lock()
		t := t.fork()
		forking.Unlock()
		d := t.got(ctx, r, m)
		if d == nil {
			return false, client.NotNow(time.Second)
		}
		t.world.Count(workerHandled)
		result = w.handle(t, ctx, d)
		return d.confirmed, result
	}
	// After a reconnection, a node repeats the leases whose verdicts it lacks (docs/reference/protocol.md, "Attempt ids
	// and receiver ids"). That is not a new delivery, so the handler repeats its result.
	var unconfirmed sync.Map
	handle := func(ctx context.Context, m *client.Message) error {
		if result, repeated := unconfirmed.Load(m.Handle()); repeated {
			err, _ := result.(error)
			return err
		}
		confirmed, result := first(ctx, m)
		if !confirmed {
			unconfirmed.Store(m.Handle(), result)
		}
		return result
	}
	if !w.batch {
		options := []client.SubscribeOption{client.Large(), client.Concurrency(4)}
		if w.perKey > 0 {
			options = append(options, client.PerKey(w.perKey))
		}
		err = c.Work(ctx, w.from, handle, options...)
	} else {
		err = c.WorkBatch(ctx, w.from, func(ctx context.Context, batch []*client.Message) error {
			t.world.Count(batchHandled)
			return handleBatch(ctx, batch, handle)
		}, client.Large(), client.Batch(4, 200*time.Millisecond))
	}
	t.failed(err, "work on %s", w.from)
	return err
}

// handleBatch handles all messages of a batch at once.
func handleBatch(ctx context.Context, batch []*client.Message, handle client.Handler) error {
	results := make([]error, len(batch))
	var all sync.WaitGroup
	for i, m := range batch {
		all.Go(func() { results[i] = handle(ctx, m) })
	}
	all.Wait()
	failed := client.BatchError{}
	for i, m := range batch {
		failed[m] = results[i]
	}
	return failed
}

// handle is the handler of the standing workers.
func (t *turn) handle(ctx context.Context, d *delivery) error {
	if t.chance(8) { // the worker has to extend the lease
		world.Sleep(ctx, t.between(time.Second, 8*time.Second))
	}
	t.answer(d)
	v, delay := t.verdict(d)
	result := client.NackWith(d.cause(), d.nackOptions(v, delay)...)
	direct := t.chance(70)
	switch {
	case v == model.Ack:
		result = nil
	case v == model.Reject && delay == 0 && !direct:
		result, delay = d.cause(), t.jobs.backoff()
	case v == model.Nack:
		delay = max(delay, time.Second)
		result = client.NotNow(delay)
	case v == model.Final:
		result = client.NeverAgain(d.cause())
	}
	return t.result(d, v, delay, direct, result)
}

// result records the verdict that a handler's result stands for, and returns the result. If direct is set, it first
// sends the verdict itself, because otherwise the application never learns whether the verdict has arrived.
func (t *turn) result(d *delivery, v model.Verdict, delay time.Duration, direct bool, result error) error {
	call := d.record.Settle(v, delay)
	if direct && t.sendVerdict(d, v, delay) == nil {
		call.End(model.Succeeded)
	} else {
		call.End(model.Unknown)
	}
	return result
}

// probeWorkers checks that the workers, which have run through all faults, get a new message once the faults are over.
func (t *turn) probeWorkers() {
	release, ok := t.world.Exclude(t.ctx, world.AllFaults)
	if !ok {
		return
	}
	defer release()
	if !t.world.AwaitHealthy(t.ctx) {
		return
	}
	each(t, []*mailbox{t.jobs, t.feeds[0]}, func(t *turn, b *mailbox) { t.probe(b) })
	t.probeKeys()
	t.probeFollower()
}

// probe sends a message to b, and requires that a worker gets it. It reports whether the schedule goes on.
func (t *turn) probe(b *mailbox, features ...feature) bool {
	l := t.write(pick(t, t.senders), append(features, keyed())...)
	if !t.insist("send to "+b.name, func(context.Context) error { return t.post(l, b) }) {
		return false
	}
	select {
	case <-l.arrived:
	case <-t.ctx.Done():
	case <-time.After(workerPatience):
		t.judge(b)
		t.world.Failf("no progress: the workers of %s did not get %s within %v", b.name, l.Label, workerPatience)
	}
	return t.ctx.Err() == nil
}

// workerPatience covers a connection that a fault has left dead without a reset.
const workerPatience = 3 * time.Minute
