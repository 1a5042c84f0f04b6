package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/fixture"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// workshop is a mailbox with a sender and a receiver, in a bubble with a clock of its own.
type workshop struct {
	*testing.T
	f          *fakeCluster
	alice, bob *Client

	mu     sync.Mutex
	events []Event
}

func inWorkshop(t *testing.T, test func(w *workshop)) {
	synctest.Test(t, func(t *testing.T) {
		w := &workshop{T: t, f: newFake(t, 1)}
		o := w.f.options(t, "bob")
		o.OnEvent = func(e Event) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.events = append(w.events, e)
		}
		w.alice, w.bob = w.f.client(t, "alice"), connect(t, o)
		mustCreate(t, w.bob, "box")
		test(w)
	})
}

func (w *workshop) send(bodies ...string) {
	s := w.alice.Sender("box")
	for _, body := range bodies {
		s.Send(w.Context(), []byte(body))
	}
	if err := s.Flush(w.Context()); err != nil {
		w.Fatal(err)
	}
}

func (w *workshop) sendMany(n int, body string) { w.send(slices.Repeat([]string{body}, n)...) }

// start runs a call until stop is called or the test ends.
func (w *workshop) start(call func(context.Context) error) (stop func() error) {
	ctx, cancel := context.WithCancel(w.Context())
	done := make(chan error, 1)
	go func() { done <- call(ctx) }()
	stop = sync.OnceValue(func() error {
		cancel()
		return <-done
	})
	w.Cleanup(func() { stop() })
	return stop
}

func (w *workshop) work(handle Handler, opts ...SubscribeOption) (stop func() error) {
	return w.start(func(ctx context.Context) error { return w.bob.Work(ctx, "box", handle, opts...) })
}

func (w *workshop) workBatch(handle BatchHandler, opts ...SubscribeOption) (stop func() error) {
	return w.start(func(ctx context.Context) error { return w.bob.WorkBatch(ctx, "box", handle, opts...) })
}

// stopsAfter checks how long a call takes to stop, and the code that it ends with, if any.
func (w *workshop) stopsAfter(stop func() error, want time.Duration, code Code) {
	w.Helper()
	began := time.Now()
	if err := stop(); time.Since(began) != want || (err != nil || code != "") && !errs.Is(err, code) {
		w.Errorf("stopped after %v with %v", time.Since(began), err)
	}
}

func (w *workshop) expect(seq uint64, state, deliveries, failures int) {
	w.Helper()
	if s, d, f := w.f.state("box", seq); s != state || int(d) != deliveries || f != failures {
		w.Errorf("message %d: state %d, %d deliveries, %d failures", seq, s, d, f)
	}
}

func (w *workshop) leased() int {
	m, err := w.bob.ShowMailbox(w.Context(), "box")
	if err != nil {
		w.Fatal(err)
	}
	return int(m.Leased)
}

func (w *workshop) told(kind EventKind) []Event {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.events), func(e Event) bool { return e.Kind != kind })
}

// takeTime works for as long as the body says.
func takeTime(ctx context.Context, m *Message) error {
	if d, _ := time.ParseDuration(string(m.Body)); d > 0 && beat.Sleep(ctx, d) != nil {
		return errors.New("interrupted")
	}
	return nil
}

// Four workers that start one after the other share a backlog, also if the first has just been through a fast stream
// and its node has credit for hundreds.
func TestWorkersShareABacklog(t *testing.T) {
	for _, tt := range []struct {
		job   string
		quick int
	}{{"100ms", 0}, {"1m", 0}, {"100ms", 500}} {
		inWorkshop(t, func(w *workshop) {
			var shares [4]atomic.Int32
			w.sendMany(tt.quick, "0")
			w.sendMany(120, tt.job)
			for i := range shares {
				w.work(func(ctx context.Context, m *Message) error {
					if string(m.Body) == tt.job {
						shares[i].Add(1)
					}
					return takeTime(ctx, m)
				})
				time.Sleep(300 * time.Millisecond)
			}
			job, _ := time.ParseDuration(tt.job)
			time.Sleep(31 * job)
			total := 0
			for i := range shares {
				n := int(shares[i].Load())
				if total += n; n < 20 || n > 40 {
					t.Errorf("%+v: worker %d did %d jobs", tt, i, n)
				}
			}
			if total != 120 || !emptied(w.T, w.bob) {
				t.Errorf("%+v: %d jobs were begun", tt, total)
			}
		})
	}
}

// Slow workers lease nothing but what they work on, so the mailbox's limit of leases is one of running jobs.
func TestSlowWorkersTakeNothingAhead(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.sendMany(100, "500ms")
		for range 10 {
			w.work(takeTime, Concurrency(2))
		}
		time.Sleep(1250 * time.Millisecond)
		if n := w.leased(); n != 20 {
			t.Errorf("%d are leased", n)
		}
		if time.Sleep(1300 * time.Millisecond); !emptied(w.T, w.bob) {
			t.Error("some handlers were idle")
		}
	})
}

// Quick handlers get many messages ahead. Those behind a long job go back at no cost, once, and keep their order.
func TestFairShareFollowsThePace(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.sendMany(600, "0")
		w.send("40s")
		w.sendMany(400, "0")
		var order []uint64
		stop := subscribe(w.T, w.bob, func(ctx context.Context, m *Message) error {
			order = append(order, m.Seq)
			return takeTime(ctx, m)
		}, FairShare())
		if time.Sleep(50 * time.Millisecond); w.leased() < 300 {
			t.Errorf("%d are leased after quick ones", w.leased())
		}
		if time.Sleep(time.Second); w.leased() != 1 {
			t.Errorf("%d are leased during a long job", w.leased())
		}
		w.expect(602, stateReady, 0, 0)
		time.Sleep(time.Minute)
		w.stopsAfter(stop, 0, "")
		if n := len(taken[*wire.Subscribe](w.f)); len(order) != 1001 || !slices.IsSorted(order) || n != 2 {
			t.Errorf("%d streams, handled %v", n, order)
		}
	})
}

// A stream that is fast gets more than a period's worth, and no other.
func TestFastStreamGetsALargerShare(t *testing.T) {
	for finished, want := range map[int]int{5: 5, 1000: 1000, 2048: 3072, 5000: fairMessages} {
		w := newWindow(new(workDefaults()))
		if w.finish(credit{finished, 0}); w.size.messages != want {
			t.Errorf("%d in a period earn %d, not %d", finished, w.size.messages, want)
		}
	}
}

// The further away the cluster is, the more a worker takes ahead, or its window could not grow.
func TestPeriodFollowsTheRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &subscription{window: newWindow(new(workDefaults()))}
		for range 30 {
			s.mu.Lock()
			all := slices.Repeat([]*incoming{{}}, s.window.size.messages)
			s.window.startTiming(all[0])
			s.mu.Unlock()
			s.finishHandling(all...)
			time.Sleep(150 * time.Millisecond)
			s.mu.Lock()
			s.window.stopTiming(all[0])
			s.mu.Unlock()
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.window.size.messages != fairMessages {
			t.Errorf("%+v", s.window.size)
		}
	})
}

func TestWorkStopsGracefully(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("15s", "1h", "5s", "0")
		stop := w.work(func(ctx context.Context, m *Message) error {
			if err := takeTime(ctx, m); m.Seq != 3 {
				return err
			}
			return errors.New("broken")
		}, Concurrency(3), Lease(2*time.Second))
		time.Sleep(time.Second)
		w.stopsAfter(stop, 20*time.Second, "")
		w.expect(1, stateAcked, 1, 0)
		w.expect(2, stateReady, 1, 0)
		w.expect(3, stateReady, 1, 1) // a failure of its own stays one
		w.expect(4, stateReady, 0, 0)
		if told := w.told(EventError); len(told) != 1 {
			t.Errorf("told %v", told)
		}
	})
}

func TestWorkLeavesAHandlerThatHangs(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("1m")
		stop := w.work(func(_ context.Context, m *Message) error { return takeTime(context.Background(), m) })
		time.Sleep(time.Second)
		w.stopsAfter(stop, 23*time.Second, CodeTimeout)
		time.Sleep(time.Minute)
		w.expect(1, stateReady, 1, 0)
		if n := len(taken[*wire.Ack](w.f)); n > 0 {
			t.Error("it acked a message that it had given back")
		}
	})
}

func TestWorkStopsWithoutACluster(t *testing.T) {
	for _, fail := range []func(*fakeCluster){
		func(f *fakeCluster) { f.setDown("n1", true) },
		func(f *fakeCluster) { f.onRequest(func(*fakeRequest) fault { return fault{silent: true} }) },
	} {
		inWorkshop(t, func(w *workshop) {
			w.send("2s")
			stop := w.work(takeTime, StopWithin(3*time.Second))
			time.Sleep(time.Second)
			fail(w.f)
			w.stopsAfter(stop, 3*time.Second, CodeTimeout)
		})
	}
}

func TestGraceWithoutEnd(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("61s")
		stop := w.work(takeTime, Grace(math.MaxInt64))
		time.Sleep(time.Second)
		w.stopsAfter(stop, time.Minute, "")
	})
}

// Each verdict reaches the node, the hooks and, where it should, OnEvent. Middleware runs from the outside in.
func TestVerdictsOfWork(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("done", "failed", "not_now", "never_again", "panic", "own")
		broken := errors.New("broken")
		var trace []string
		named := func(name string) Middleware {
			return func(next Handler) Handler {
				return func(ctx context.Context, m *Message) error {
					trace = append(trace, name)
					return next(ctx, m)
				}
			}
		}
		stop := w.work(func(ctx context.Context, m *Message) error {
			switch time.Sleep(time.Millisecond); string(m.Body) {
			case "failed":
				return broken
			case "not_now":
				return NotNow(time.Hour)
			case "never_again":
				return fmt.Errorf("wrapped: %w", NeverAgain(broken))
			case "panic":
				panic("poison")
			case "own":
				return m.Nack(ctx, Final())
			}
			return nil
		}, Use(named("a"), named("b")), Use(named("c")), Observe(Hooks{}), Observe(Hooks{
			Begin: func(*Message) { trace = append(trace, "begin") },
			End:   func(h Handled) { trace = append(trace, fmt.Sprint(h.Verdict, " ", h.Took)) },
		}))
		time.Sleep(500 * time.Millisecond)
		w.stopsAfter(stop, 0, "")
		var want []string
		for _, verdict := range []string{"done", "failed", "not_now", "never_again", "failed", "never_again"} {
			want = append(want, "begin", "a", "b", "c", verdict+" 1ms")
		}
		if !slices.Equal(trace, want) {
			t.Errorf("%q", trace)
		}
		w.expect(1, stateAcked, 1, 0)
		w.expect(2, stateDelayed, 1, 1)
		w.expect(3, stateDelayed, 1, 0)
		w.expect(4, stateDead, 1, 1)
		w.expect(5, stateDelayed, 1, 1)
		w.expect(6, stateDead, 1, 1)
		if told := w.told(EventError); len(told) != 3 || !errs.Is(told[2].Err, CodePanic) || told[2].Message.Seq != 5 ||
			!strings.Contains(told[2].Err.Error(), "TestVerdictsOfWork") {
			t.Errorf("errors: %v", told)
		}
		if told := w.told(EventDead); len(told) != 2 || !errors.Is(told[0].Err, broken) || told[0].Mailbox != "box" ||
			told[0].Message.Seq != 4 || told[1].Message.Seq != 6 {
			t.Errorf("deaths: %v", told)
		}
	})
}

func TestReleasingDoesNotSpin(t *testing.T) {
	for _, handle := range []Handler{
		func(context.Context, *Message) error { return NackWith(nil, Release()) },
		func(context.Context, *Message) error { return NotNow(0) },
		func(ctx context.Context, m *Message) error { return m.Nack(ctx, Release()) },
	} {
		inWorkshop(t, func(w *workshop) {
			w.send("x")
			calls := 0
			stop := subscribe(w.T, w.bob, func(ctx context.Context, m *Message) error {
				if calls++; calls > 100 {
					return nil
				}
				return handle(ctx, m)
			})
			time.Sleep(950 * time.Millisecond)
			if w.stopsAfter(stop, 0, ""); calls != 10 {
				t.Errorf("%d calls in a second", calls)
			}
		})
	}
}

// A message that its handler has nacked may be back before the handler returns. It is handled again then.
func TestNackedMessageComesBackAtOnce(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("1s")
		defer subscribe(w.T, w.bob, func(ctx context.Context, m *Message) error {
			if m.Attempt == 1 {
				m.Nack(ctx)
			}
			return takeTime(ctx, m)
		})()
		time.Sleep(3 * time.Second)
		w.expect(1, stateAcked, 2, 0)
	})
}

// Deliveries that keep coming do not put off the extension of a long job's lease.
func TestLeaseIsExtendedBesideAStream(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("40s")
		defer subscribe(w.T, w.bob, takeTime, Concurrency(2))()
		for range 15 {
			time.Sleep(3 * time.Second)
			w.send("0")
		}
		w.expect(1, stateAcked, 1, 0)
	})
}

func TestWorkRefusesWhatCannotWork(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		batch := func(context.Context, []*Message) error { return nil }
		for i, err := range []error{
			w.bob.Work(ctx, "box", nil),
			w.bob.WorkBatch(ctx, "box", nil),
			w.bob.Work(ctx, "box", doNothing, Batch(10, 0)),
			w.bob.Work(ctx, "box", doNothing, StopWithin(0)),
			w.bob.Work(ctx, "box", doNothing, Grace(time.Minute), StopWithin(time.Second)),
			w.bob.WorkBatch(ctx, "box", batch, Use(Once(MemoryOnce(time.Hour)))),
			w.bob.WorkBatch(ctx, "box", batch, Prefetch(10, 1)),
		} {
			if !errs.Is(err, CodeConfig) {
				t.Errorf("call %d: %v", i, err)
			}
		}
		w.send("x")
		err := w.bob.Work(ctx, "box", func(context.Context, *Message) error { panic("poison") }, nil, Recover(false))
		if !errs.Is(err, CodePanic) {
			t.Errorf("%v", err)
		}
	})
}

// A panic that comes too late to be the call's error is still told.
func TestPanicWhileStopping(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("x")
		stop := w.work(func(ctx context.Context, _ *Message) error {
			<-ctx.Done()
			panic("late")
		}, Recover(false))
		time.Sleep(time.Second)
		w.stopsAfter(stop, defaultGrace, "")
		if told := w.told(EventError); len(told) != 1 || !errors.Is(told[0].Err, CodePanic) {
			t.Error(told)
		}
	})
}

// bobIn gives bob a client that keeps its pins, or else its keys, in a Storage.
func (w *workshop) bobIn(pins bool) *fixture.MemoryStorage {
	s, o := fixture.NewMemoryStorage(), w.bob.opts
	if pins {
		o.Pins = surely(PinsIn(s))
	} else {
		o.KeyStore = KeyStoreIn(s)
	}
	w.bob = connect(w.T, o)
	return s
}

// A message that cannot be shown for now is not fetched and given back as fast as the cluster can commit.
func TestWorkWaitsForPinsThatFail(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		s := w.bobIn(true)
		w.work(doNothing)
		time.Sleep(time.Second)
		s.Fail(errors.New("down"))
		time.Sleep(2 * pinstore.StaleFor)
		var nacks atomic.Int32
		w.f.onRequest(func(r *fakeRequest) fault {
			return fault{silent: r.t == wire.TypeNack && nacks.Add(1) > 100} // or time would never pass
		})
		w.send("x")
		if time.Sleep(950 * time.Millisecond); nacks.Load() != 10 {
			t.Fatalf("%d nacks in a second", nacks.Load())
		}
		s.Fail(nil)
		time.Sleep(2 * time.Second)
		w.expect(1, stateAcked, 1, 0)
	})
}

// A message that is still being opened when the call stops reaches no handler: the call may have returned by then.
func TestNoHandlerBeginsAfterTheEnd(t *testing.T) {
	for _, batches := range []bool{false, true} {
		inWorkshop(t, func(w *workshop) {
			s := w.bobIn(true)
			late := func() error {
				t.Error("a handler has begun")
				return nil
			}
			var stop func() error
			if within := StopWithin(3 * time.Second); batches {
				stop = w.workBatch(func(context.Context, []*Message) error { return late() }, within)
			} else {
				stop = w.work(func(context.Context, *Message) error { return late() }, within)
			}
			time.Sleep(2 * time.Second)
			s.Hangs.Store(true)
			w.send("x", "y")
			time.Sleep(time.Second)
			stop()
			w.expect(1, stateReady, 0, 0)
			w.expect(2, stateReady, 0, 0)
			s.Hangs.Store(false)
			time.Sleep(2 * store.Timeout)
		})
	}
}

func TestWorkStopsWhileItsKeysHang(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		s := w.bobIn(false)
		if err := w.bob.DeleteMailbox(w.Context(), "box"); err != nil {
			w.Fatal(err)
		}
		mustCreate(w.T, w.bob, "box", With(KeysSetting(false)))
		w.bob.Receive(w.Context(), "box")
		time.Sleep(2 * keystore.CacheFor)
		s.Hangs.Store(true)
		stop := w.work(doNothing, StopWithin(3*time.Second))
		time.Sleep(time.Second)
		w.stopsAfter(stop, 0, "")
		time.Sleep(store.Timeout)
	})
}

// A closed client can acknowledge nothing, so whatever it began would be done twice.
func TestClosedClientBeginsNoHandler(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.sendMany(20, "x")
		calls := 0
		err := w.bob.Subscribe(w.Context(), "box", func(context.Context, *Message) error {
			calls++
			synctest.Wait()
			return w.bob.Close()
		})
		if calls != 1 || !errs.Is(err, CodeClosed) {
			t.Errorf("%d calls, %v", calls, err)
		}
	})
}

// A handler that finishes although its lease is lost has not got its message acknowledged.
func TestHooksSeeALeaseThatAHandlerHasIgnored(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("1m")
		verdicts := make(chan Verdict, 1)
		w.work(func(_ context.Context, m *Message) error { return takeTime(context.Background(), m) },
			Observe(Hooks{End: func(h Handled) { verdicts <- h.Verdict }}))
		time.Sleep(time.Second)
		w.f.mu.Lock()
		w.f.boxes["box"].messages[0].state = stateDead
		w.f.mu.Unlock()
		if v := <-verdicts; v != VerdictLost {
			t.Error(v)
		}
	})
}

// A full batch is handled at once, and the rest after the wait. One that is still gathered at the end goes back.
func TestBatchesFillOrWait(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.sendMany(25, "x")
		began, calls := time.Now(), make(chan string, 30)
		stop := w.workBatch(func(_ context.Context, all []*Message) error {
			calls <- fmt.Sprint(len(all), " after ", time.Since(began))
			return nil
		}, Batch(10, 5*time.Second), Concurrency(3))
		if got := <-calls + ", " + <-calls + ", " + <-calls; got != "10 after 0s, 10 after 0s, 5 after 5s" {
			t.Error(got)
		}
		w.send("late")
		time.Sleep(time.Second)
		w.stopsAfter(stop, 0, "")
		w.expect(25, stateAcked, 1, 0)
		w.expect(26, stateReady, 0, 0)
		if all := taken[*wire.Subscribe](w.f); len(all) != 1 || all[0].Workers() != 30 {
			t.Errorf("%+v", all)
		}
	})
}

func TestVerdictsOnABatch(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("each", "x", "x", "all", "x", "x", "x", "poison", "x")
		w.workBatch(func(_ context.Context, all []*Message) error {
			switch {
			case slices.ContainsFunc(all, func(m *Message) bool { return string(m.Body) == "poison" }):
				panic("poison")
			case string(all[0].Body) == "each":
				return BatchError{all[1]: NotNow(time.Hour), all[2]: NeverAgain(nil)}
			case string(all[0].Body) == "all":
				return errors.New("broken")
			}
			return nil
		}, Batch(3, time.Second))
		time.Sleep(500 * time.Millisecond)
		for i, want := range [][2]int{
			{stateAcked, 0}, {stateDelayed, 0}, {stateDead, 1},
			{stateDelayed, 1}, {stateDelayed, 1}, {stateDelayed, 1},
			{stateAcked, 0}, {stateDelayed, 1}, {stateAcked, 0},
		} {
			w.expect(uint64(i+1), want[0], 1, want[1])
		}
	})
}

// A handler that takes long over a small batch keeps its leases, and does not hold messages that come meanwhile.
func TestSlowBatchLeavesMessagesToOthers(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("1m")
		w.workBatch(func(ctx context.Context, all []*Message) error { return takeTime(ctx, all[0]) })
		time.Sleep(time.Second)
		w.send("0")
		time.Sleep(50 * time.Second)
		w.expect(2, stateReady, 0, 0)
		time.Sleep(10 * time.Second)
		w.expect(1, stateAcked, 1, 0)
		w.expect(2, stateAcked, 1, 0)
	})
}

// When one message of a batch loses its lease, the others have not failed.
func TestBatchLosesALease(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("1h", "0")
		var verdicts []Verdict
		stop := w.workBatch(func(ctx context.Context, all []*Message) error { return takeTime(ctx, all[0]) },
			Observe(Hooks{End: func(h Handled) { verdicts = append(verdicts, h.Verdict) }}))
		time.Sleep(time.Second)
		w.f.mu.Lock()
		w.f.boxes["box"].messages[0].state = stateDead
		w.f.mu.Unlock()
		time.Sleep(time.Minute)
		w.expect(2, stateAcked, 2, 0)
		if stop(); !slices.Equal(verdicts, []Verdict{VerdictLost, VerdictReleased, VerdictDone}) {
			t.Error(verdicts)
		}
	})
}

// A message that a BatchError leaves out is done only if nothing else has gone wrong.
func TestBatchErrorHidesNoFailure(t *testing.T) {
	broken := errors.New("broken")
	for what, tt := range map[string]struct {
		result func(a, b *Message) error
		want   [2]int
	}{
		"wrapped": {func(a, _ *Message) error {
			return errors.Join(fmt.Errorf("insert: %w", BatchError{a: broken}), nil)
		}, [2]int{stateDelayed, stateAcked}},
		"joined with a failed commit": {func(a, _ *Message) error {
			return errors.Join(BatchError{a: NeverAgain(nil)}, broken)
		}, [2]int{stateDead, stateDelayed}},
		"joined with another": {func(a, b *Message) error {
			return errors.Join(BatchError{a: broken}, BatchError{b: NeverAgain(nil)})
		}, [2]int{stateDelayed, stateDead}},
		"inside a verdict": {func(a, _ *Message) error {
			return NeverAgain(BatchError{a: broken})
		}, [2]int{stateDead, stateAcked}},
		"about a copy": {func(a, _ *Message) error {
			return BatchError{{ID: a.ID}: broken}
		}, [2]int{stateDelayed, stateDelayed}},
	} {
		inWorkshop(t, func(w *workshop) {
			w.send("a", "b")
			w.workBatch(func(_ context.Context, all []*Message) error { return tt.result(all[0], all[1]) })
			time.Sleep(500 * time.Millisecond)
			for i, want := range tt.want {
				if state, _, _ := w.f.state("box", uint64(i+1)); state != want {
					t.Errorf("%s: message %d has the state %d, want %d", what, i+1, state, want)
				}
			}
		})
	}
}

// The credit that a small batch has used comes back at once, or the next batch could not fill.
func TestBatchFillsAfterASmallOne(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("x")
		sizes := make(chan int, 3)
		w.workBatch(func(_ context.Context, all []*Message) error {
			sizes <- len(all)
			return nil
		}, Batch(10, time.Second), Prefetch(10, 8<<20))
		<-sizes
		w.sendMany(10, "x")
		if n := <-sizes; n != 10 {
			t.Errorf("a batch of %d", n)
		}
	})
}

// A message counts as handled only when its handler has succeeded. After that its key does not bring it back, also when
// the cluster has forgotten the key, until the store forgets it too.
func TestOnce(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		var calls atomic.Int32
		w.work(func(ctx context.Context, m *Message) error {
			switch calls.Add(1) {
			case 1:
				return errors.New("broken")
			case 2:
				panic("poison")
			case 3:
				return m.Nack(ctx, Delay(time.Second))
			}
			return nil
		}, Use(Once(MemoryOnce(15*time.Minute))))
		for _, want := range []int32{4, 4, 5} {
			if r, err := w.alice.Send(w.Context(), "box", nil, Key("order 17")); err != nil || r.Duplicate {
				w.Fatal(r, err)
			}
			if time.Sleep(fakeRemembers + time.Second); calls.Load() != want || !emptied(w.T, w.bob) {
				t.Errorf("%d calls, not %d", calls.Load(), want)
			}
		}
	})
}

// Copies that come at the same time are handled once. The same id from another sender or mailbox is no copy.
func TestOnceTellsCopiesFromOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		handle := Once(MemoryOnce(time.Hour))(func(context.Context, *Message) error {
			time.Sleep(time.Second)
			calls.Add(1)
			return nil
		})
		var all sync.WaitGroup
		for _, from := range [][2]string{{"a", "ada"}, {"a", "ada"}, {"a", "bob"}, {"b", "ada"}} {
			all.Go(func() {
				err := handle(t.Context(), &Message{Mailbox: from[0], Sender: from[1]})
				if err != nil || calls.Load() == 0 {
					t.Errorf("returned before anything was handled: %v", err)
				}
			})
		}
		if all.Wait(); calls.Load() != 3 {
			t.Errorf("%d calls", calls.Load())
		}
	})
}
