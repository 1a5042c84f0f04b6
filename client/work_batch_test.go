package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/wire"
)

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
		w.expect(2, stateAcked, 1, 0)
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
