package server

import "time"

// bucket keeps something to a rate. Each use costs the time in which the rate allows that much, and uses may be ahead
// of the clock by a burst. Unlike a rate.Limiter, it lets a use through that is larger than the burst, and can be asked
// without taking anything. The zero value is rested.
type bucket struct{ paidAt time.Time }

func (b *bucket) rested(now time.Time) bool { return !b.paidAt.After(now) }

// wait returns how long it is until a use is allowed. One that is larger than the burst needs a rested bucket.
func (b *bucket) wait(now time.Time, cost, burst time.Duration) time.Duration {
	if b.rested(now) {
		return 0
	}
	return max(b.paidAt.Sub(now)+min(cost, burst)-burst, 0)
}

func (b *bucket) use(now time.Time, cost time.Duration) {
	if b.rested(now) {
		b.paidAt = now
	}
	b.paidAt = b.paidAt.Add(cost)
}
