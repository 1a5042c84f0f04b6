package client

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// lastErrorOf opens the last error that the first nack of the test has sealed for a message.
func (w *workshop) lastErrorOf(seq uint64) *LastError {
	nack := taken[*wire.Nack](w.f)[0]
	w.f.showStored(seq, &wire.LastError{Code: nack.AppCode, Sealed: nack.Detail})
	return surely(Collect(w.bob.Peek(w.Context(), PeekFilter{Mailbox: "box"})))[0].LastError
}

// ignoreContext works for as long as the body says, whatever happens.
func ignoreContext(_ context.Context, m *Message) error { return takeTime(context.Background(), m) }

func TestResultsAfterTheTimeLimit(t *testing.T) {
	broken := errors.New("broken")
	for name, tt := range map[string]struct {
		result          error
		state, failures int
		code            uint32
		lastError       string // follows the limit
	}{
		"success":     {nil, stateAcked, 0, 0, ""},
		"not now":     {NotNow(time.Hour), stateDelayed, 0, 0, ""},
		"never again": {NeverAgain(broken), stateDead, 1, 0, ""},
		"error":       {broken, stateDelayed, 1, 0, "7s: broken"},
		"canceled":    {context.Canceled, stateDelayed, 1, 0, "7s: context canceled"},
		"own cause":   {NackWith(nil, Fail(3), Cause(broken)), stateDelayed, 1, 3, "7s: broken"},
		"released":    {NackWith(nil, Release()), stateDelayed, 1, 0, "7s"},
		"interrupted": {NackWith(nil, Interrupted()), stateDelayed, 1, 0, "7s"},
		"crashed":     {Crashed(), stateDelayed, 1, 0, "7s"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorkshop(t, func(w *workshop) {
				w.send("x")
				stop := w.work(func(ctx context.Context, _ *Message) error {
					<-ctx.Done()
					time.Sleep(time.Second)
					return tt.result
				}, TimeLimit(7*time.Second))
				time.Sleep(7500 * time.Millisecond)
				w.stopsAfter(stop, 500*time.Millisecond, "") // A stop does not excuse the job.
				w.expect(1, tt.state, 1, tt.failures)
				if tt.lastError == "" {
					return
				}
				if last := w.lastErrorOf(1); !strings.HasSuffix(last.Text, tt.lastError) || last.Code != tt.code {
					w.Errorf("the last error is %+v", last)
				}
				if told := w.told(EventError); len(told) != 1 || !errors.Is(told[0].Err, CodeTimeout) {
					w.Errorf("told %v", told)
				}
			})
		})
	}
}

// The limit counts from the start of each handler, so the time in the prefetch is free.
func TestTimeLimitLetsGoodJobsPass(t *testing.T) {
	opts := []SubscribeOption{TimeLimit(time.Minute), Prefetch(10, 1<<20)}
	for name, call := range map[string]func(context.Context, *Client) error{
		"Work":      func(ctx context.Context, c *Client) error { return c.Work(ctx, "box", takeTime, opts...) },
		"Subscribe": func(ctx context.Context, c *Client) error { return c.Subscribe(ctx, "box", takeTime, opts...) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorkshop(t, func(w *workshop) {
				w.send("24h", "59s", "59s")
				w.start(func(ctx context.Context) error { return call(ctx, w.bob) })
				time.Sleep(3 * time.Minute)
				w.expect(2, stateAcked, 1, 0)
				w.expect(3, stateAcked, 1, 0)
				if _, _, failures := w.f.state("box", 1); failures != 1 {
					w.Errorf("%d failures", failures)
				}
			})
		})
	}
}

func TestBatchHasOneTimeLimit(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("4s", "4s", "4s")
		stop := w.workBatch(func(ctx context.Context, batch []*Message) error {
			results := BatchError{}
			for _, m := range batch {
				results[m] = takeTime(ctx, m)
			}
			return results
		}, TimeLimit(10*time.Second), Batch(3, time.Second))
		time.Sleep(10500 * time.Millisecond)
		w.stopsAfter(stop, 0, "")
		w.expect(1, stateAcked, 1, 0)
		w.expect(2, stateAcked, 1, 0)
		w.expect(3, stateDelayed, 1, 1)
		if last := w.lastErrorOf(3); !strings.Contains(last.Text, "10s") {
			w.Errorf("the last error is %+v", last)
		}
	})
}

func TestIgnoredTimeLimitStopsTheWorker(t *testing.T) {
	limit := TimeLimit(time.Minute)
	for name, tt := range map[string]struct {
		call    func(context.Context, *Client) error
		overrun time.Duration
	}{
		"Work": {func(ctx context.Context, c *Client) error {
			return c.Work(ctx, "box", ignoreContext, limit, Grace(5*time.Second))
		}, 5 * time.Second},
		"no grace": {func(ctx context.Context, c *Client) error {
			return c.Work(ctx, "box", ignoreContext, limit, Grace(0))
		}, minOverrun},
		"Subscribe": {func(ctx context.Context, c *Client) error {
			return c.Subscribe(ctx, "box", ignoreContext, limit)
		}, defaultGrace},
		"WorkBatch": {func(ctx context.Context, c *Client) error {
			handle := func(ctx context.Context, batch []*Message) error { return ignoreContext(ctx, batch[0]) }
			return c.WorkBatch(ctx, "box", handle, limit, Batch(1, 0))
		}, defaultGrace},
	} {
		t.Run(name, func(t *testing.T) {
			inWorkshop(t, func(w *workshop) {
				w.send("5m")
				w.stopsAfter(func() error { return tt.call(w.Context(), w.bob) }, time.Minute+tt.overrun, CodeTimeout)
				w.expect(1, stateDelayed, 1, 1)
				if last := w.lastErrorOf(1); !strings.Contains(last.Text, "1m0s") {
					w.Errorf("the last error is %+v", last)
				}
				time.Sleep(5 * time.Minute)
				if len(taken[*wire.Ack](w.f)) > 0 {
					w.Error("it acked a message that had failed")
				}
			})
		})
	}
}

func TestIgnoredTimeLimitLetsOtherHandlersFinish(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("5m", "50s", "40s", "0")
		work := func() error {
			return w.bob.Work(w.Context(), "box", ignoreContext, TimeLimit(time.Minute), Concurrency(2))
		}
		w.stopsAfter(work, 90*time.Second, CodeTimeout)
		w.expect(3, stateAcked, 1, 0)
		w.expect(4, stateReady, 0, 0)
		time.Sleep(5 * time.Minute)
	})
}

// The retry of a handler that hangs must not begin while its process still waits for the other handlers.
func TestIgnoredTimeLimitKeepsTheMessageUntilTheEnd(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("5m", "50s", "40s")
		stop := w.work(ignoreContext, TimeLimit(time.Minute), Concurrency(2))
		time.Sleep(89 * time.Second)
		if nacks := taken[*wire.Nack](w.f); len(nacks) > 0 {
			w.Errorf("it has returned a message: %+v", nacks[0])
		}
		w.stopsAfter(stop, time.Second, CodeTimeout)
		time.Sleep(exitAllowance - time.Millisecond)
		w.expect(1, stateDelayed, 1, 1)
		time.Sleep(5 * time.Minute)
	})
}

// A restart must not spare a job that hangs its failure, nor cost a job within its limit one.
func TestStopFailsOnlyOverdueJobs(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("5m")
		stop := w.work(ignoreContext, TimeLimit(time.Minute), Concurrency(2))
		time.Sleep(50 * time.Second)
		w.send("5m")
		time.Sleep(time.Second)
		w.stopsAfter(stop, 23*time.Second, CodeTimeout)
		w.expect(1, stateDelayed, 1, 1)
		w.expect(2, stateReady, 1, 0)
		time.Sleep(5 * time.Minute)
	})
}

// The program must learn that a handler is left running, even if nothing is left to settle.
func TestIgnoredTimeLimitFailsAStop(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("5m")
		stop := w.work(ignoreContext, TimeLimit(time.Minute))
		time.Sleep(70 * time.Second)
		w.stopsAfter(stop, 10*time.Second, CodeTimeout)
		w.expect(1, stateDelayed, 1, 1)
		time.Sleep(5 * time.Minute)
	})
}

func TestRangeOfTheTimeLimit(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		if err := w.bob.Work(w.Context(), "box", doNothing, TimeLimit(-1)); !errs.Is(err, CodeConfig) {
			w.Errorf("a negative limit: %v", err)
		}
		for i, limit := range []time.Duration{0, math.MaxInt64} {
			w.send("1m")
			stop := w.work(takeTime, TimeLimit(time.Second), TimeLimit(limit))
			time.Sleep(61 * time.Second)
			w.stopsAfter(stop, 0, "")
			w.expect(uint64(i+1), stateAcked, 1, 0)
		}
	})
}
