package model

import (
	"fmt"
	"slices"
	"time"
)

// successions yields each delivery of x with the previous one of the same era, and skips those that may not count. It
// yields nothing if x may have several copies, because their deliveries cannot be told apart.
func (x *message) successions() func(yield func(before, d *Delivery) bool) {
	return func(yield func(before, d *Delivery) bool) {
		counted := slices.DeleteFunc(slices.Clone(x.deliveries), (*Delivery).refundable)
		for i := 1; i < len(counted) && !x.mayRepeat(); i++ {
			if before, d := counted[i-1], counted[i]; before.era == d.era && !yield(before, d) {
				return
			}
		}
	}
}

func checkAttempts(x *message) string {
	for before, d := range x.successions() {
		if d.Attempt == before.Attempt && before.ended(Release) == no && d.ended(Release) == no ||
			d.call.end.Before(before.call.begin) {
			return fmt.Sprintf("attempt %d was delivered after attempt %d",
				min(d.Attempt, before.Attempt), max(d.Attempt, before.Attempt))
		}
		if d.Attempt > before.Attempt && before.ended(Release) == yes && !x.box.mayHideLeases(before, d) {
			return fmt.Sprintf("the release of attempt %d counted", before.Attempt)
		}
	}
	for _, d := range x.deliveries { // a restore and an import preserve the counter
		for _, before := range x.deliveries {
			if before.era < d.era && before.ended(Nack, Reject, Final) == yes && !x.mayRepeat() &&
				x.effect(before.settled, d.call.end) == yes && d.Attempt <= before.Attempt {
				return fmt.Sprintf("attempt %d is in the snapshot, but came again", before.Attempt)
			}
		}
	}
	return ""
}

// mayHideLeases reports whether any receiver may have had a lease between two deliveries that it did not show.
func (b *mailbox) mayHideLeases(before, d *Delivery) bool {
	return slices.ContainsFunc(b.receivers, func(r *Receiver) bool {
		return r.begin.Before(d.call.end) && (r.blind() || r.end.After(before.call.begin) &&
			r.end.Sub(r.begin)+d.leaseSkew.Ahead+d.leaseSkew.Behind >= time.Second)
	})
}

// failureBounds returns the least and the most failures that x can have after the given number of attempts in an era,
// as far as the deliveries that began before t show.
func (x *message) failureBounds(era, attempts int, t time.Time) (least, most int) {
	// A lease that nobody saw can be a failure if the message was a suspect. A snapshot can also contain a reject that
	// was in progress.
	crashes := 0
	if era > 0 {
		crashes = attempts
	}
	for attempt := 1; attempt <= attempts; attempt++ {
		var d *Delivery
		refundable := false
		for _, o := range x.deliveries {
			kept := o.era == era || o.era < era && o.settled != nil && x.effect(o.settled, t) == yes
			switch {
			case !kept || o.Attempt != attempt || o.ended(Release) == yes || !o.call.begin.Before(t):
			case o.refundable():
				refundable = true
			default:
				d = o
			}
		}
		if d == nil || d.ended(Release) == maybe {
			if crashes >= workerCrashes || era > 0 || refundable {
				most++
			}
			crashes++
			continue
		}
		if refundable { // It can count a crash without having been an attempt.
			crashes++
		}
		failed := d.ended(Reject, Final)
		if d.verdict == Reject && d.mayBeSpared(x.box) {
			failed = min(failed, maybe)
		}
		switch d.ended() {
		case no:
			failed = d.expiryFails(x.box, crashes)
			crashes++
		case maybe:
			failed = max(failed, d.expiryFails(x.box, crashes))
			crashes++
		}
		least, most = d.Failures, d.Failures
		if failed != no {
			most++
		}
		if failed == yes {
			least++
		}
		if x.mayBeRequeued(d.call.begin, t) {
			least = 0
		}
	}
	return least, most
}

func checkFailures(x *message) string {
	for _, d := range x.deliveries {
		least, most := x.failureBounds(d.era, d.Attempt-1, d.call.end)
		switch {
		case d.Failures >= x.box.Failures || d.LastTry != (d.Failures+1 == x.box.Failures) && !d.mayBeSpared(x.box):
			return fmt.Sprintf("attempt %d has %d of %d failures, and LastTry is %t",
				d.Attempt, d.Failures, x.box.Failures, d.LastTry)
		case (d.Failures < least || d.Failures > most) && !x.mayRepeat():
			return fmt.Sprintf("attempt %d has %d failures instead of %d to %d", d.Attempt, d.Failures, least, most)
		}
	}
	for before, d := range x.successions() {
		if before.killed() == yes && x.mayBeRequeued(before.settled.begin, d.call.end) &&
			d.Failures > d.Attempt-before.Attempt-1 {
			return fmt.Sprintf("the requeue before attempt %d did not reset the failures", d.Attempt)
		}
	}
	return ""
}

func checkStaysDead(x *message) string {
	for before, d := range x.successions() {
		if before.killed() == yes && !x.mayBeRequeued(before.settled.begin, d.call.end) {
			return fmt.Sprintf("attempt %d followed its death", d.Attempt)
		}
	}
	for _, d := range x.deliveries {
		if x.mustBeDead(d.call.begin) && !x.mayBeRequeued(d.call.begin, d.call.end) && !x.mayRepeat() {
			return fmt.Sprintf("attempt %d followed its death", d.Attempt)
		}
	}
	return ""
}

func checkDeadLetters(x *message) string {
	for _, s := range x.sightings {
		var explained bool
		switch s.Reason {
		case "verdict":
			explained = slices.ContainsFunc(x.deliveries, func(d *Delivery) bool {
				// A worker that gets a message again while it is handling it settles it under the new lease.
				return d.ended(Final) != no && (d.Attempt == s.Attempts || d.Attempt < s.Attempts && d.receiver.Worker)
			})
		case "failures":
			_, most := x.failureBounds(x.era(s.at), s.Attempts, s.at)
			explained = s.Failures == x.box.Failures && s.Failures <= most
		case "expired":
			explained = x.mayHaveExpired(s.at, s.skew) && (s.Attempts > 0 || x.mayHaveWaited()) &&
				(x.TTL == 0 || x.era(s.at) > 0)
		}
		if !explained && !x.mayRepeat() {
			return fmt.Sprintf("nothing explains %+v", s.DeadLetter)
		}
	}
	return ""
}
