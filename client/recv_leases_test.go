package client

import (
	"context"
	"testing"
	"time"
)

// A handler that extends its own lease does not keep the subscription from extending those that came with it.
func TestExtendLeavesOtherLeasesAlone(t *testing.T) {
	for _, d := range []time.Duration{time.Hour, time.Minute} {
		inWorkshop(t, func(w *workshop) {
			w.send("2m", "2m")
			w.work(func(ctx context.Context, m *Message) error {
				if m.Seq == 1 {
					if err := m.Extend(ctx, d); err != nil || time.Until(m.LeaseEnds()) != d {
						t.Errorf("%v is left: %v", time.Until(m.LeaseEnds()), err)
					}
				}
				return takeTime(ctx, m)
			}, Prefetch(3, 1<<20))
			time.Sleep(5 * time.Minute)
			w.expect(1, stateAcked, 1, 0)
			w.expect(2, stateAcked, 1, 0)
		})
	}
}
