package schema

import "time"

const (
	// LateOpeningMillis is how long after its sealed expiry time receivers still open a message with a long life. A
	// message can die on its last day, and be requeued on the last day of the longest dead-keep.
	LateOpeningMillis = 14 * day
	// LongLifeMillis is the shortest sealed life that counts as the default TTL. The margin covers the rounding of the
	// expiry time to minutes, and a sender whose clock is five minutes ahead of the cluster's.
	LongLifeMillis = DefaultTTLMillis - 6*minute
)

// OpensUntil returns the time until which receivers open a delivered message. The expiry is exact if the sender has
// chosen a life below the default TTL, or if sent is zero.
func OpensUntil(sent, sealedExpiry time.Time) time.Time {
	if sent.IsZero() || sealedExpiry.Sub(sent) < LongLifeMillis*time.Millisecond {
		return sealedExpiry
	}
	return sealedExpiry.Add(LateOpeningMillis * time.Millisecond)
}
