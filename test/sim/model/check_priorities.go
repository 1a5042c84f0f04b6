package model

import (
	"fmt"
	"slices"
	"time"
)

// These figures come from docs/reference/delivery.md, "The order of delivery".
const (
	turnAfter  = 15 // deliveries of higher priorities after which a priority gets a turn
	turnWithin = 18 // consecutive deliveries of which each priority with a ready message gets one
)

// transparent reports whether the applications have seen every lease of b that began before t.
func (b *mailbox) transparent(t time.Time) bool {
	if len(b.messages) == 0 {
		return true
	}
	first := b.messages[0].sent()
	skew := b.model.skew(first)
	return !b.rewoundBetween(first, t) && !slices.ContainsFunc(b.receivers, func(r *Receiver) bool {
		return r.begin.Before(t) && r.mayHideLeases(skew)
	})
}

// countDeliveries counts the deliveries of b that match.
func (b *mailbox) countDeliveries(match func(*message, *Delivery) bool) (n int) {
	for _, y := range b.messages {
		for _, e := range y.deliveries {
			if match(y, e) {
				n++
			}
		}
	}
	return n
}

// readyDuring reports whether x was certainly ready throughout the period.
func (x *message) readyDuring(from, to time.Time) bool {
	return x.Delay == 0 && !x.ordered() && x.untouched(from, to)
}

// passed returns a message of a higher priority than x that was ready during the delivery d, or nil.
func (x *message) passed(d *Delivery) *message {
	for _, y := range x.box.messages {
		if y.Priority > x.Priority && y.readyDuring(d.call.begin, d.call.end) {
			return y
		}
	}
	return nil
}

func checkPriority(x *message) string {
	for _, d := range x.deliveries {
		y := x.passed(d)
		if y == nil || !x.box.transparent(d.call.end) {
			continue
		}
		higher := x.box.countDeliveries(func(y *message, e *Delivery) bool {
			return y.Priority > x.Priority && e.call.begin.Before(d.call.end)
		})
		if higher < turnAfter {
			return fmt.Sprintf("attempt %d overtook %v\nthe message of the lower priority", d.Attempt, y)
		}
	}
	return ""
}

func checkStarvation(x *message) string {
	if len(x.deliveries) == 0 {
		return ""
	}
	b, from, to := x.box, x.sends[0].end, x.deliveries[0].call.begin.Add(-time.Nanosecond)
	if !x.readyDuring(from, to) || !b.transparent(to) {
		return ""
	}
	for _, y := range b.messages { // from becomes the time of the last turn of x's priority
		for _, e := range y.deliveries {
			if y.Priority == x.Priority && e.call.begin.Before(to) {
				from = latest(from, e.call.end)
			}
		}
	}
	others := b.countDeliveries(func(_ *message, e *Delivery) bool {
		return e.call.begin.After(from) && e.call.end.Before(to)
	})
	if others >= turnWithin {
		return fmt.Sprintf("%d messages of other priorities were delivered in a row while it was ready", others)
	}
	return ""
}
