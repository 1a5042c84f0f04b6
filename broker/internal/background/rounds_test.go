package background

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallersShareOnlyRoundsThatBeginLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rounds Rounds[int]
		runs := 0
		run := func() int {
			runs++
			time.Sleep(time.Second)
			return runs
		}
		var callers sync.WaitGroup
		expect := func(want int) {
			callers.Go(func() {
				if got, err := rounds.Join(t.Context(), run); got != want || err != nil {
					t.Errorf("joined round %d instead of %d: %v", got, want, err)
				}
			})
			synctest.Wait()
		}
		expect(1)
		for range 10 {
			expect(2)
		}
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := rounds.Join(gone, run); !errors.Is(err, context.Canceled) {
			t.Errorf("a caller that has given up gets %v", err)
		}
		callers.Wait()
		expect(3)
		callers.Wait()
	})
}
