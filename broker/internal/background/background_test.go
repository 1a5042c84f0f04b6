package background

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestStopWaitsForNestedAndLateTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Int32
		slow := func(ctx context.Context) {
			<-ctx.Done()
			time.Sleep(time.Second)
			ended.Add(1)
		}
		nested := NewGroup(t.Context())
		nested.Go(func(ctx context.Context) { Run(ctx, slow, slow) })
		nested.Stop()
		if ended.Load() != 2 {
			t.Errorf("%d of 2 nested tasks have ended", ended.Load())
		}
		late := NewGroup(t.Context())
		late.Go(func(ctx context.Context) {
			<-ctx.Done()
			late.Go(slow)
		})
		late.Stop()
		if ended.Load() != 3 {
			t.Error("a task that began during Stop is still running")
		}
	})
}

func TestStallEarnsLittleCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rate := NewRate(100)
		time.Sleep(time.Hour)
		began := time.Now()
		rate.Wait(t.Context(), 500)
		if waited := time.Since(began); waited != 4*time.Second {
			t.Errorf("waited %v for five seconds' worth of bytes", waited)
		}
	})
}

// TestPace checks that work that may take a quarter of the time rests three times as long as it has worked. It rests
// for no longer than maxRest, and not at all when its context has ended.
func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPace(4)
		for work, want := range map[time.Duration]time.Duration{
			time.Millisecond: 3 * time.Millisecond, time.Hour: maxRest, 0: 0,
		} {
			time.Sleep(work)
			begin := time.Now()
			p.Rest(t.Context())
			if time.Since(begin) != want {
				t.Errorf("after %v it rests for %v", work, time.Since(begin))
			}
		}
		over, end := context.WithCancel(t.Context())
		end()
		time.Sleep(time.Hour)
		begin := time.Now()
		p.Rest(over)
		if time.Since(begin) != 0 {
			t.Errorf("in the end it rests for %v", time.Since(begin))
		}
	})
}
