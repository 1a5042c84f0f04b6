// Package beat makes the periodic work of a process fall on the same moments. Most of what an idle process costs is
// waking up, so ten loops that wake together cost little more than one.
package beat

import "time"

var origin = time.Now()

// Until returns the time to the next beat of a period: more than zero, and at most the period. A beat of a period is
// also one of every period that divides it.
func Until(period time.Duration) time.Duration {
	return period - (time.Since(origin)%period+period)%period // virtual time may lie before the origin
}
