// Package beat times the waits of a process. It has a sleep that a context can end, and it aligns periodic work to the
// same instants, called beats. Wake-ups are the main cost of an idle process, so ten loops that wake together cost
// little more than one.
package beat

import (
	"context"
	"time"
)

// Sleep waits for d, or until ctx ends. It returns the cause of ctx, which is nil while ctx has not ended.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	return context.Cause(ctx)
}

var origin = time.Now()

// Until returns the time until the next beat of a period, which is more than zero and at most the period. A beat of a
// period is also a beat of every period that divides it.
func Until(period time.Duration) time.Duration { return after(time.Now(), period) }

func after(t time.Time, period time.Duration) time.Duration {
	from := origin
	if t == t.Round(0) { // Virtual time has no monotonic reading. Its beats must not depend on when the process began.
		from = time.Unix(0, 0)
	}
	return period - (t.Sub(from)%period+period)%period
}

// Once lets a loop that wakes more often than Period run a task once per period. Measuring the time since the last run
// would skip a period whenever the loop wakes slightly sooner after a beat than it did the previous time.
type Once struct {
	Period time.Duration
	next   time.Time
}

// Due returns true at the first call, and at the first after each beat.
func (o *Once) Due() bool {
	now := time.Now()
	if now.Before(o.next) {
		return false
	}
	o.next = now.Add(after(now, o.Period))
	return true
}
