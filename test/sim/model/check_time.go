package model

import (
	"fmt"
	"time"
)

func checkHidden(x *message) string {
	var granted time.Time // the earliest time at which the previous lease can have begun
	for before, d := range x.successions() {
		granted = before.hiddenUntil(x.box, latest(granted, before.call.begin))
		granted = granted.Add(-d.leaseSkew.Ahead - d.leaseSkew.Behind - precision)
		if x.mayBeRequeued(before.call.begin, d.call.end) { // a dead letter has no retry delay
			granted = time.Time{}
		}
		if d.call.end.Before(granted) {
			return fmt.Sprintf("attempt %d came before %s", d.Attempt, stamp(granted))
		}
	}
	return ""
}

func checkDelay(x *message) string {
	for _, d := range x.deliveries {
		if x.Delay > 0 && d.call.end.Sub(x.sent())+d.skew.Expiry+d.skew.Behind+precision < x.Delay {
			return fmt.Sprintf("attempt %d came early, with %+v", d.Attempt, d.skew)
		}
	}
	return ""
}

// checkTTL requires that nodes stop at the TTL. During a clock hold and after a requeue, only the receivers stop, by
// the sealed expiry time (docs/reference/cluster.md, "Clock hold").
func checkTTL(x *message) string {
	for _, d := range x.deliveries {
		s := x.lastSend()
		if s.outcome == Unknown {
			continue
		}
		limit := x.opensFor() + sealTolerance + d.skew.Ahead
		if d.receiver.Expired {
			limit = forever.Sub(s.end)
		}
		if !d.skew.Held && !x.mayBeRequeued(x.sent(), d.call.end) && d.era == 0 {
			limit = min(limit, x.ttl()+d.skew.Ahead+d.skew.Behind)
		}
		if d.call.begin.Sub(s.end)-expiryRounding-precision > limit {
			return fmt.Sprintf("attempt %d came late, with %+v", d.Attempt, d.skew)
		}
	}
	return ""
}

// checkExpiryTime finds a TTL that is too short without waiting for it to pass.
func checkExpiryTime(x *message) string {
	for _, d := range x.deliveries {
		if d.Expires.Sub(x.sent())+d.skew.Behind+precision < x.leastTTL() {
			return fmt.Sprintf("it expires at %s, although its TTL is %v", stamp(d.Expires), x.ttl())
		}
	}
	return ""
}
