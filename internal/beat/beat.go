// Package beat makes the periodic work of a process fall on the same moments. Most of what an idle process costs is
// waking up, so ten loops that wake together cost little more than one.
package beat

import "time"

var origin = time.Now()

// Until returns the time to the next beat of a period: more than zero, and at most the period. A beat of a period is
// also one of every period that divides it.
func Until(period time.Duration) time.Duration { return after(time.Now(), period) }

func after(t time.Time, period time.Duration) time.Duration {
	return period - (t.Sub(origin)%period+period)%period // virtual time may lie before the origin
}

// Once lets a loop that may wake more often do something once in each period. The time since the last turn would not
// tell: when the loop wakes a little sooner after this beat than after the last, less than the period has passed.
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
