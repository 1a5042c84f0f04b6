package mailboxkeys

import (
	"time"

	"github.com/sealmq/sealmq/envelope"
)

// clocksAgreeWithin is how far the local clock may be from the cluster's confirmed time and still date keys. It is
// below what senders and nodes tolerate.
const clocksAgreeWithin = 2 * time.Minute

// Clocks has what the clocks showed at one moment. Any of them may be wrong, and the nodes may lie.
type Clocks struct {
	Local     time.Time
	Cluster   time.Time
	Confirmed time.Time // earlier than cluster during a clock hold
}

// agree reports whether the local clock and the cluster show the same time, and that time is confirmed.
func (t Clocks) agree() bool { return t.difference() <= clocksAgreeWithin }

// difference returns how far the local clock is from the cluster's time or its confirmed time, whichever is farther.
func (t Clocks) difference() time.Duration {
	return max(t.Local.Sub(t.Confirmed).Abs(), t.Local.Sub(t.Cluster).Abs())
}

// Earliest returns the time that has come by all clocks.
func (t Clocks) Earliest() time.Time { return t.notAfter(t.Confirmed) }

// Running is like Earliest, but believes the jump that has caused a clock hold, as senders do.
func (t Clocks) Running() time.Time { return t.notAfter(t.Cluster) }

// notAfter returns the local time, or other if that is earlier by more than clocksAgreeWithin.
func (t Clocks) notAfter(other time.Time) time.Time {
	if t.Local.Sub(other) > clocksAgreeWithin {
		return other
	}
	return t.Local
}

// latest returns the latest time that it may be. The nodes' word counts for no more than the given lead.
func (t Clocks) latest(lead time.Duration) time.Time {
	if ahead := t.Cluster.Sub(t.Local); ahead > clocksAgreeWithin {
		return t.Local.Add(min(ahead, lead))
	}
	return t.Local
}

// Misdates reports whether a key record, which may be nil, is from the future by both the local clock and the nodes'.
func (t Clocks) Misdates(record *envelope.KeyRecord) bool {
	return record != nil && record.Signed().Sub(t.Local) > envelope.ClockSkew &&
		record.Signed().Sub(t.Cluster) > clocksAgreeWithin
}

// LagsBehind reports whether a key record, which may be nil, is from the future only by the local clock.
func (t Clocks) LagsBehind(record *envelope.KeyRecord) bool {
	return record != nil && record.Signed().Sub(t.Local) > envelope.ClockSkew && !t.Misdates(record)
}

func laterOf(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
