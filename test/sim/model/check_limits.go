package model

import (
	"fmt"
	"slices"
	"time"
)

// checkSize counts what the mailbox certainly held when the send of x had succeeded.
func checkSize(x *message) string {
	b, s := x.box, x.sends[0]
	if b.MaxMessages == 0 && b.MaxBytes == 0 || s.outcome != Succeeded || b.rewoundBetween(s.begin, s.end) {
		return ""
	}
	var held []*message
	bytes := 0
	for _, y := range b.messages {
		if y.held(s.end) {
			held, bytes = append(held, y), bytes+y.minBytes()
		}
	}
	if b.MaxMessages > 0 && len(held) > b.MaxMessages || b.MaxBytes > 0 && bytes > b.MaxBytes {
		return fmt.Sprintf("the mailbox held %v with %d bytes after the send of", labels(held), bytes)
	}
	return ""
}

// held reports whether x was certainly in its mailbox at t. If the mailbox drops messages, only a later delivery
// proves that.
func (x *message) held(t time.Time) bool {
	if !x.box.DropOldest {
		present, _ := x.present(t, nil)
		return present == yes
	}
	stored, _ := x.stored(t)
	return stored == yes && !x.mayRepeat() && slices.ContainsFunc(x.deliveries, func(d *Delivery) bool {
		return d.call.begin.After(t) && !x.box.rewoundBetween(t, d.call.end)
	})
}

// checkRate counts the messages of a burst that were stored no later than x.
func checkRate(x *message) string {
	s := x.sends[0]
	for _, r := range x.box.bursts {
		if r.outcome != Succeeded || x.Sender != r.sender || s.begin.Before(r.begin) || s.by(r.end) != yes {
			continue
		}
		stored := 0
		for _, y := range x.box.messages {
			if y.Sender == r.sender && y.sent().After(r.begin) && y.sends[0].by(s.end) == yes {
				stored++
			}
		}
		elapsed := s.end.Sub(r.begin) + precision
		if allowed := r.count + int(time.Duration(r.count)*elapsed/r.period); stored > allowed {
			return fmt.Sprintf("%d messages instead of %d were stored within %v, the last being", stored, allowed,
				elapsed)
		}
	}
	return ""
}
