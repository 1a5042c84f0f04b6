package beat

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A loop wakes on every beat, each time less late than before, and now and then in between.
func TestOnceMissesNoBeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		once := Once{Period: time.Second}
		if !once.Due() {
			t.Error("the first call is not due")
		}
		for late := 5 * time.Millisecond; late >= 0; late -= time.Millisecond {
			time.Sleep(Until(time.Second) + late)
			if !once.Due() {
				t.Errorf("%v after a beat it is not due", late)
			}
			time.Sleep(900 * time.Millisecond)
			if once.Due() {
				t.Error("it is due twice in one period")
			}
		}
	})
}

func TestSleepEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopped := errors.New("stopped")
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Minute, stopped)
		defer cancel()
		began := time.Now()
		for _, step := range []struct {
			sleep, elapsed time.Duration
			want           error
		}{{time.Second, time.Second, nil}, {time.Hour, time.Minute, stopped}, {0, time.Minute, stopped}} {
			err := Sleep(ctx, step.sleep)
			if err != step.want || time.Since(began) != step.elapsed {
				t.Errorf("a sleep of %v returned %v after %v in all", step.sleep, err, time.Since(began))
			}
		}
	})
}
