package model

import "time"

// retentionLasts reports whether nothing can have ended the retention of x by t, if x was acknowledged
// (docs/reference/messages.md, "Retention").
func (x *message) retentionLasts(t time.Time) bool {
	b, skew := x.box, x.box.model.skew(x.sent())
	if b.Keep == 0 || b.MaxMessages > 0 || b.MaxBytes > 0 || x.mayHaveExpired(t, skew) || x.mayHaveMetQuota(t) {
		return false
	}
	for _, d := range x.deliveries {
		if d.ended(Ack) != no && t.Sub(d.settled.begin)+skew.Expiry+skew.Behind+precision >= b.Keep {
			return false
		}
	}
	if b.KeepMessages == 0 {
		return true
	}
	newer := 0
	for _, y := range b.messages {
		if y != x && !y.storedBefore(x) && y.mayHaveBeenAcked(t) {
			newer += len(y.sends)
		}
	}
	return newer < b.KeepMessages
}

// mayHaveBeenAcked reports whether a receiver began to acknowledge x before t, even if a restore has undone that.
func (x *message) mayHaveBeenAcked(t time.Time) bool {
	for _, d := range x.deliveries {
		if d.ended(Ack) != no && d.settled.begin.Before(t) {
			return true
		}
	}
	return false
}

// retentionEnded reports whether the time for which x is retained had certainly passed at t.
func (x *message) retentionEnded(t time.Time) bool {
	b, skew := x.box, x.box.model.skew(x.sent())
	for _, d := range x.deliveries {
		if d.ended(Ack) == yes && x.effect(d.settled, t) == yes && !b.model.skew(t).Held &&
			t.Sub(d.settled.end)-skew.Ahead-skew.Behind-expiryRounding-precision > b.Keep {
			return true
		}
	}
	return b.Keep == 0
}

// undeleted reports whether, at t, nothing but an acknowledgement can have taken x out of its mailbox.
func (x *message) undeleted(t time.Time, crowded []*Send) bool {
	deleted, how := x.deleted(t)
	result, _ := x.presentUnless(deleted, how, t, crowded)
	return result == yes
}

// readable reports whether x is certainly in its mailbox at t, either unacknowledged or retained.
func (x *message) readable(t time.Time, crowded []*Send) bool {
	return x.undeleted(t, crowded) && (x.acked(t) == no || x.retentionLasts(t))
}

// unreadable is like absent, but allows for a retained message.
func (x *message) unreadable(from, to time.Time) Reason {
	why := x.absent(from, to)
	if why != Acked || x.retentionEnded(from) {
		return why
	}
	if deleted, how := x.deleted(from); deleted == yes {
		return how
	}
	return x.unstored(from, to)
}
