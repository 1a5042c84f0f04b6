package model

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// leasedAt reports whether the lease d of x was certainly in force at t.
func (x *message) leasedAt(d *Delivery, t time.Time) bool {
	b, r := x.box, d.receiver
	skew := b.model.skew(x.sent())
	expiry := d.call.begin.Add(cmp.Or(r.Lease, b.Lease) - skew.Ahead - skew.Behind - precision)
	switch {
	case t.Before(d.at) || !t.Before(expiry) || d.settled != nil && !t.Before(d.settled.begin):
		return false
	case r.wildcard() || d.inRun || len(d.extensions) > 0: // The lease can have begun or ended earlier.
		return false
	}
	return !b.DropOldest && len(b.purges) == 0 && len(b.removals) == 0 && !b.rewoundBetween(x.sent(), t) &&
		!x.mayHaveExpired(t, skew)
}

// countLeased counts the messages that were certainly leased at t.
func (b *mailbox) countLeased(t time.Time) (n int) {
	for _, y := range b.messages {
		if slices.ContainsFunc(y.deliveries, func(e *Delivery) bool { return y.leasedAt(e, t) }) {
			n++
		}
	}
	return n
}

func checkMaxLeased(x *message) string {
	if x.box.MaxLeased == 0 {
		return ""
	}
	for _, d := range x.deliveries {
		if n := x.box.countLeased(d.at); n > x.box.MaxLeased {
			return fmt.Sprintf("%d messages were leased when attempt %d arrived", n, d.Attempt)
		}
	}
	return ""
}

// countGranted counts the messages that certainly got a lease in the period.
func (b *mailbox) countGranted(from, to time.Time) (n int) {
	within := func(e *Delivery) bool {
		return !e.receiver.wildcard() && !e.call.begin.Before(from) && !e.call.end.After(to)
	}
	for _, y := range b.messages {
		if slices.ContainsFunc(y.deliveries, within) {
			n++
		}
	}
	return n
}

// checkDeliveryRate examines the periods that begin with a delivery of x, and end with any later one.
func checkDeliveryRate(x *message) string {
	b := x.box
	if b.DeliveryEvery == 0 || len(b.removals) > 0 {
		return ""
	}
	skew := b.model.skew(x.sent())
	for _, d := range x.deliveries {
		for _, y := range b.messages {
			for _, e := range y.deliveries {
				from, to := d.call.begin, e.call.end
				period := to.Sub(from) + skew.Ahead + skew.Behind + precision
				n := b.countGranted(from, to)
				if n > 1 && n > 1+int(period/b.DeliveryEvery) && !b.rewoundBetween(x.sent(), latest(to, e.at)) {
					return fmt.Sprintf("%d deliveries in the %v from attempt %d on", n, to.Sub(from), d.Attempt)
				}
			}
		}
	}
	return ""
}
