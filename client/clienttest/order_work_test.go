package clienttest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/test/testkit"
)

// history checks that the messages of each key are handled one at a time and in order. A body is a key and a number.
type history struct {
	t     *testing.T
	total int

	mu      sync.Mutex
	running map[string]bool
	next    map[string]int // follows the number that succeeded last
	done    map[string]bool
	started []string
	repeats int // successes of messages that had succeeded before
}

func newHistory(t *testing.T) *history {
	return &history{t: t, running: map[string]bool{}, next: map[string]int{}, done: map[string]bool{}}
}

// fill stores n messages for each key. It sets no ordering key if the key is "".
func (h *history) fill(b box, n int, keys ...string) {
	h.t.Helper()
	sender := b.sender.Sender(b.name)
	for i := range n {
		for _, key := range keys {
			var option client.SendOption
			if key != "" {
				option = client.OrderKey(key)
			}
			sender.Send(h.t.Context(), fmt.Appendf(nil, "%s/%s %d", b.name, key, i), option)
		}
	}
	noError(h.t, sender.Flush(h.t.Context()))
	h.total += n * len(keys)
}

// handler returns a handler that records the calls of f, which gets the number of the message within its key.
func (h *history) handler(f func(ctx context.Context, m *client.Message, n int) error) client.Handler {
	return func(ctx context.Context, m *client.Message) error {
		var key string
		var n int
		fmt.Sscan(string(m.Body), &key, &n)
		h.mu.Lock()
		if h.running[key] || n > h.next[key] {
			h.t.Errorf("%s starts when %d is next; running: %v", m.Body, h.next[key], h.running[key])
		}
		h.running[key], h.started = true, append(h.started, fmt.Sprint(n))
		h.mu.Unlock()
		err := f(ctx, m, n)
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.running[key] = false; err == nil {
			if h.done[string(m.Body)] {
				h.repeats++
			}
			h.next[key], h.done[string(m.Body)] = n+1, true
		}
		return err
	}
}

func (h *history) count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.done)
}

// await waits until n messages have succeeded.
func (h *history) await(what string, n int, within time.Duration) {
	h.t.Helper()
	for began := time.Now(); h.count() < n; time.Sleep(5*time.Millisecond + time.Since(began)/8) {
		if time.Since(began) > within {
			h.t.Fatalf("%s: %d of %d messages are handled after %v", what, h.count(), n, within)
		}
	}
}

func (h *history) wantStarted(want string) {
	h.t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	if got := strings.Join(h.started, " "); got != want {
		h.t.Fatalf("the handler got %q, want %q", got, want)
	}
}

func succeed(context.Context, *client.Message, int) error { return nil }

// running runs calls until stop is called, which waits for them.
func running(t *testing.T, calls ...func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for _, call := range calls {
		all.Go(func() {
			if err := call(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	stop = func() { cancel(); all.Wait() }
	t.Cleanup(stop)
	return stop
}

// receiver runs a handler for the messages of a mailbox or pattern.
type receiver func(c *client.Client, ctx context.Context, name string, h client.Handler, opts ...client.SubscribeOption,
) error

func (r receiver) of(c *client.Client, name string, h client.Handler, opts ...client.SubscribeOption,
) func(context.Context) error {
	return func(ctx context.Context) error { return r(c, ctx, name, h, opts...) }
}

var work, subscribe receiver = (*client.Client).Work, (*client.Client).Subscribe

// inBatches goes through a batch regardless of failures, which is right if it has one message of each key.
var inBatches receiver = func(c *client.Client, ctx context.Context, name string, h client.Handler,
	opts ...client.SubscribeOption) error {
	return c.WorkBatch(ctx, name, func(ctx context.Context, messages []*client.Message) error {
		results := client.BatchError{}
		for _, m := range messages {
			results[m] = h(ctx, m)
		}
		return results
	}, opts...)
}

func TestWorkersKeepTheOrder(t *testing.T) {
	withLatency(t, 1, orderSurvivesFailures, stuckKeyHoldsUpNoOther, oneKeyNeedsFewRoundTrips,
		handlerSettlesByItself, batchHasSeveralOfAKey, shutdownReleasesTheRest, lostLeaseStartsNothing)
}

// Three workers of each kind share messages of which some fail once in one way or another.
func orderSurvivesFailures(t *testing.T, cluster *clienttest.Cluster) {
	quick := client.BackOffSetting(100*time.Millisecond, time.Second)
	for i, r := range []receiver{work, subscribe, inBatches} {
		h, prefix := newHistory(t), fmt.Sprint("failures", i)
		b := newBox(t, cluster, prefix+".keys", quick...)
		h.fill(b, 12, "a", "b", "c", "d", "e")
		for _, customer := range []string{".x", ".y"} {
			h.fill(newBox(t, cluster, prefix+customer, append(quick, client.StrictOrderSetting(true))...), 12, "")
		}
		var tried sync.Map
		handle := h.handler(func(_ context.Context, m *client.Message, n int) error {
			time.Sleep(time.Duration(m.Seq%3) * time.Millisecond)
			if _, again := tried.LoadOrStore(string(m.Body), true); again || m.Seq%7 != 1 {
				if !again && m.Attempt != 1 {
					t.Errorf("%s was charged %d attempts while it waited", m.Body, m.Attempt-1)
				}
				return nil
			}
			return []error{errors.New("failed"), client.NotNow(0), client.NackWith(nil, client.Release())}[n%3]
		})
		four := client.Concurrency(4)
		stop := running(t, r.of(b.owner, b.name, handle, four), r.of(b.owner, prefix+".x", handle, four),
			r.of(b.owner, prefix+".*", handle, four))
		h.await(prefix, h.total, 10*time.Second) // so no lease has expired
		if stop(); h.repeats > 0 {
			t.Errorf("%s: %d messages were repeated", prefix, h.repeats)
		}
	}
}

// The messages behind a stuck one fill the prefetch before another key arrives.
func stuckKeyHoldsUpNoOther(t *testing.T, cluster *clienttest.Cluster) {
	for i, c := range []struct {
		receiver
		pattern string
		option  client.SubscribeOption
		within  time.Duration
	}{
		{work, "jobs", nil, 100 * time.Millisecond},
		{work, "*", nil, time.Second},
		{subscribe, "jobs", client.Prefetch(20, 1<<20), time.Second},
	} {
		h, others, prefix := newHistory(t), newHistory(t), fmt.Sprint("stuck", i, ".")
		b, free := newBox(t, cluster, prefix+"jobs"), make(chan struct{})
		h.fill(b, 30, "stuck")
		stuck := h.handler(func(ctx context.Context, _ *client.Message, n int) error {
			if n == 0 {
				select {
				case <-free:
				case <-ctx.Done():
				}
			}
			return nil
		})
		stop := running(t, c.of(b.owner, prefix+c.pattern, func(ctx context.Context, m *client.Message) error {
			if strings.Contains(string(m.Body), "/stuck") {
				return stuck(ctx, m)
			}
			return others.handler(succeed)(ctx, m)
		}, client.Concurrency(4), c.option))
		time.Sleep(50 * time.Millisecond)
		others.fill(b, 3, "a", "b")
		others.await(prefix, others.total, c.within)
		time.Sleep(time.Second)
		if m, err := b.owner.ShowMailbox(t.Context(), b.name); err != nil || m.Leased != 1 {
			t.Errorf("%s: %d messages are leased, want 1: %v", prefix, m.Leased, err)
		}
		close(free)
		h.await(prefix, h.total, time.Second)
		stop()
	}
}

// In virtual time, only round trips and waiting for a batch take time. One round trip for each message would be 400 ms.
func oneKeyNeedsFewRoundTrips(t *testing.T, cluster *clienttest.Cluster) {
	for i, r := range []receiver{work, subscribe, inBatches} {
		h, b := newHistory(t), newBox(t, cluster, fmt.Sprint("runs", i))
		h.fill(b, 200, "a")
		stop := running(t, r.of(b.owner, b.name, h.handler(succeed)))
		h.await(b.name, h.total, 250*time.Millisecond)
		stop()
	}
}

func handlerSettlesByItself(t *testing.T, cluster *clienttest.Cluster) {
	h, b := newHistory(t), newBox(t, cluster, "itself")
	h.fill(b, 4, "a")
	handle := h.handler(func(ctx context.Context, m *client.Message, n int) error {
		if n == 1 && m.Attempt == 1 {
			return errors.Join(m.Nack(ctx), errors.New("nacked"))
		}
		return m.Ack(ctx)
	})
	defer running(t, subscribe.of(b.owner, b.name, func(ctx context.Context, m *client.Message) error {
		handle(ctx, m)
		return nil // which must not count as a success after a nack
	}))()
	h.await(b.name, h.total, time.Second)
	h.wantStarted("0 1 1 2 3")
}

func batchHasSeveralOfAKey(t *testing.T, cluster *clienttest.Cluster) {
	for how, want := range map[string]string{"error": "01234 2 34", "panic": "01234 0 1 2 2 34"} {
		b := newBox(t, cluster, "batch."+how)
		newHistory(t).fill(b, 5, "a")
		var batches []string
		stop := running(t, func(ctx context.Context) error {
			return b.owner.WorkBatch(ctx, b.name, func(_ context.Context, messages []*client.Message) error {
				batch, results := "", client.BatchError{}
				for _, m := range messages {
					if batch += fmt.Sprint(m.Seq - 1); m.Seq == 3 && m.Attempt == 1 {
						results[m] = errors.New("failed")
					}
				}
				if batches = append(batches, batch); how == "panic" && len(results) > 0 {
					panic("failed")
				}
				return results
			}, client.PerKey(5))
		})
		time.Sleep(3 * time.Second)
		if stop(); strings.Join(batches, " ") != want {
			t.Errorf("%s: the batches are %q, want %q", how, batches, want)
		}
	}
}

func shutdownReleasesTheRest(t *testing.T, cluster *clienttest.Cluster) {
	h, b := newHistory(t), newBox(t, cluster, "shutdown")
	h.fill(b, 5, "a")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	noError(t, b.owner.Work(ctx, b.name, h.handler(func(_ context.Context, _ *client.Message, n int) error {
		if n == 1 {
			stop()
			time.Sleep(50 * time.Millisecond)
		}
		return nil
	}), client.Prefetch(10, 1<<20)))
	h.wantStarted("0 1")
	for i, m := range b.receive(3, client.PerKey(5)) {
		if m.Seq != uint64(i+3) || m.Attempt != 1 {
			t.Errorf("message %d has the attempt %d", m.Seq, m.Attempt)
		}
	}
}

// While the first handler runs, its lease expires, and another receiver gets the key.
func lostLeaseStartsNothing(t *testing.T, cluster *clienttest.Cluster) {
	h, b := newHistory(t), newBox(t, cluster, "lost")
	h.fill(b, 3, "a")
	begun, resume := make(chan struct{}), make(chan struct{})
	defer running(t, subscribe.of(b.owner, b.name, h.handler(func(context.Context, *client.Message, int) error {
		if h.count() == 0 {
			close(begun)
			<-resume
		}
		return nil
	}), client.Prefetch(3, 1<<20)))()
	<-begun
	cluster.Advance(time.Minute)
	other := b.receive(1)[0]
	close(resume)
	time.Sleep(time.Second)
	h.wantStarted("0")
	noError(t, other.Ack(t.Context()))
	h.await(b.name, h.total, time.Second)
	h.wantStarted("0 1 2")
}

func TestOrderSurvivesCrashes(t *testing.T) {
	withLatency(t, 1, poisonCostsFewCrashes, failedAckIsNotOvertaken, newLeaseRepeatsEveryMessage,
		newLeaseInterruptsTheHandler, refusedAckIsNotOvertaken, retriedAckIsFollowed, earlyAckIsRefused)
}

// A message far behind the first one of its lease ends every process, before acknowledgements have left.
func poisonCostsFewCrashes(t *testing.T, cluster *clienttest.Cluster) {
	h := newHistory(t)
	b := newBox(t, cluster, "poison", client.FailuresSetting(1), client.LeaseSetting(time.Second),
		client.ContinueOnDeadSetting(true))
	h.fill(b, 30, "a")
	identity, crashes := cluster.Identity("billing"), 0
	stop := running(t, func(ctx context.Context) error {
		for ctx.Err() == nil {
			c, err := client.Connect(ctx, identity)
			if err != nil {
				time.Sleep(10 * time.Millisecond) // A loop that never waits would stop the virtual clock.
				continue
			}
			c.Work(ctx, b.name, h.handler(func(_ context.Context, _ *client.Message, n int) error {
				if n == 20 {
					crashes++
					c.Close()
				}
				return nil
			}), client.Prefetch(100, 1<<20))
			c.Close()
		}
		return nil
	})
	h.await(b.name, h.total, time.Minute)
	stop()
	dead, err := client.Collect(b.owner.DeadMessages(t.Context(), client.DeadFilter{Mailbox: b.name}))
	if err != nil || len(dead) != 1 || dead[0].Seq != 21 || crashes > 5 {
		t.Errorf("%d crashes, and these dead letters: %+v, %v", crashes, dead, err)
	}
}

// The first acknowledgement runs out of time, but the lease is long enough for the next ones to succeed.
func failedAckIsNotOvertaken(t *testing.T, cluster *clienttest.Cluster) {
	h, b := newHistory(t), newBox(t, cluster, "unconfirmed", client.LeaseSetting(5*time.Minute))
	h.fill(b, 3, "a")
	end := cluster.Inject(clienttest.Fault{On: clienttest.Ack, Code: client.CodeOverloaded})
	stop := running(t, subscribe.of(b.owner, b.name, h.handler(func(context.Context, *client.Message, int) error {
		time.Sleep(10 * time.Millisecond)
		return nil
	})))
	time.Sleep(35 * time.Second)
	end()
	stop()
	h.wantStarted("0 1 2")
	if m, err := b.owner.ShowMailbox(t.Context(), b.name); err != nil || m.Leased+m.Ready != 0 {
		t.Errorf("a message is left to be handled after its successors: %+v, %v", m, err)
	}
}

// The first acknowledgement fails for good while the second handler runs, so the key must resume at the first message.
func refusedAckIsNotOvertaken(t *testing.T, cluster *clienttest.Cluster) {
	for key, settings := range map[string][]client.Setting{"a": nil, "": {client.StrictOrderSetting(true)}} {
		h, b := newHistory(t), newBox(t, cluster, "refused"+key, settings...)
		h.fill(b, 2, key)
		cluster.Inject(clienttest.Fault{On: clienttest.Ack, Code: client.CodeInternal, Times: 1})
		stop := running(t, subscribe.of(b.owner, b.name, h.handler(func(context.Context, *client.Message, int) error {
			time.Sleep(10 * time.Millisecond)
			return nil
		})))
		time.Sleep(40 * time.Second)
		stop()
		h.wantStarted("0 1 0 1")
	}
}

// Only the first message asks for a receipt, so the two acknowledgements are separate requests. The first is refused.
func retriedAckIsFollowed(t *testing.T, cluster *clienttest.Cluster) {
	b := newBox(t, cluster, "followed", client.SignedReceiptsSetting(true))
	sure(b.sender.CreateMailbox(t.Context(), "followed.receipts"))
	b.send()
	b.send(client.OrderKey("a"), client.ReceiptTo("followed.receipts"))
	b.send(client.OrderKey("a"))
	all := b.receive(3, client.PerKey(2))
	// While the client waits for the answer to a nack, the acknowledgements gather for one round.
	cluster.Inject(clienttest.Fault{On: clienttest.Nack, Code: client.CodeOverloaded, Times: 1})
	go all[0].Nack(t.Context())
	time.Sleep(time.Millisecond)
	end := cluster.Inject(clienttest.Fault{On: clienttest.Ack, Code: client.CodeOverloaded, Times: 1})
	noError(t, errors.Join(b.owner.AckAll(t.Context(), all[1:]...)...))
	if m := sure(b.owner.ShowMailbox(t.Context(), b.name)); end() != 1 || m.Leased+m.Behind != 0 {
		t.Errorf("a message is left: %+v", m)
	}
}

// A handler that acknowledges out of order is told so, and its result still settles the message.
func earlyAckIsRefused(t *testing.T, cluster *clienttest.Cluster) {
	b := newBox(t, cluster, "early")
	newHistory(t).fill(b, 2, "a")
	var refused error
	stop := running(t, func(ctx context.Context) error {
		return b.owner.WorkBatch(ctx, b.name, func(ctx context.Context, messages []*client.Message) error {
			refused = messages[len(messages)-1].Ack(ctx)
			return nil
		}, client.PerKey(2))
	})
	time.Sleep(time.Second)
	stop()
	wantCode(t, refused, client.CodePredecessorFailed)
	if m := sure(b.owner.ShowMailbox(t.Context(), b.name)); m.Leased+m.Ready+m.Behind != 0 {
		t.Errorf("a message is left: %+v", m)
	}
}

// A worker whose acknowledgements are still pending must not take a message under a new lease for done: another worker
// may have repeated its predecessors, whose effects would then be the last ones.
func newLeaseRepeatsEveryMessage(t *testing.T, cluster *clienttest.Cluster) {
	h, b := newHistory(t), newBox(t, cluster, "repeated", client.LeaseSetting(10*time.Second))
	h.fill(b, 3, "a")
	end := cluster.Inject(clienttest.Fault{On: clienttest.Ack, Code: client.CodeOverloaded})
	defer running(t, subscribe.of(b.owner, b.name, h.handler(succeed)))()
	time.Sleep(12 * time.Second)
	end()
	time.Sleep(10 * time.Second)
	h.wantStarted("0 1 2 0 1 2")
}

// Extensions fail, so the worker learns that the lease is lost only when the message comes again.
func newLeaseInterruptsTheHandler(t *testing.T, cluster *clienttest.Cluster) {
	h, b := newHistory(t), newBox(t, cluster, "interrupted", client.LeaseSetting(5*time.Second))
	h.fill(b, 2, "a")
	end := cluster.Inject(clienttest.Fault{On: clienttest.Extend, Code: client.CodeOverloaded})
	defer running(t, subscribe.of(b.owner, b.name, h.handler(func(ctx context.Context, m *client.Message, n int) error {
		if n == 0 && m.Attempt == 1 {
			<-ctx.Done()
			end()
		}
		return ctx.Err()
	})))()
	h.await(b.name, h.total, 15*time.Second)
	h.wantStarted("0 0 1")
}

// Senders and workers run through failovers, and workers are killed.
func TestOrderSurvivesFailovers(t *testing.T) {
	withLatency(t, 3, func(t *testing.T, cluster *clienttest.Cluster) {
		h, rounds := newHistory(t), testkit.Size(t, 2, 10, 100)
		b := newBox(t, cluster, "failover", client.LeaseSetting(10*time.Second))
		var calls atomic.Int32
		handle := h.handler(func(context.Context, *client.Message, int) error {
			if time.Sleep(time.Millisecond); calls.Add(1)%50 == 0 {
				return client.NotNow(0)
			}
			return nil
		})
		four := client.Concurrency(4)
		stop := running(t, work.of(b.owner, b.name, handle, four), subscribe.of(b.owner, "*", handle, four))
		defer stop()
		keys := []string{"a", "b", "c"}
		sender, n := b.sender.Sender(b.name), 0
		for range rounds {
			var sending sync.WaitGroup
			victim := cluster.Connect(cluster.Identity("billing"))
			sending.Go(func() { victim.Work(t.Context(), b.name, handle, four) })
			sending.Go(func() {
				for end := n + 40; n < end; n++ {
					for _, key := range slices.Backward(keys) {
						sender.Send(t.Context(), fmt.Appendf(nil, "%s %d", key, n), client.OrderKey(key))
					}
					time.Sleep(2 * time.Millisecond)
				}
			})
			time.Sleep(40 * time.Millisecond)
			victim.Close()
			cluster.Failover()
			sending.Wait()
			noError(t, sender.Flush(t.Context()))
			cluster.Revive()
		}
		h.await(b.name, n*len(keys), 5*time.Minute)
	})
}
