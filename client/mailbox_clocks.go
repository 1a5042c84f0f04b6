package client

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// clocksAgreeWithin is how far the local clock may be from the cluster's confirmed time and still date keys. It is below
// what senders and nodes tolerate.
const clocksAgreeWithin = 2 * time.Minute

// clocks has what the clocks showed at one moment. Any of them may be wrong, and the nodes may lie.
type clocks struct {
	Local     time.Time
	Cluster   time.Time
	Confirmed time.Time // earlier than cluster during a clock hold
}

// readClocks compares the local clock with the time in a reply that has just arrived.
func (c *Client) readClocks(timeMillis, heldMillis int64) clocks {
	now := c.now()
	if timeMillis == 0 {
		return clocks{now, now, now}
	}
	return clocks{now, time.UnixMilli(timeMillis), time.UnixMilli(timeMillis - heldMillis)}
}

// askClocks compares the local clock with the time of the mail group that has a slot.
func (c *Client) askClocks(ctx context.Context, slot uint16) (clocks, error) {
	var ping wire.Ping
	var pong wire.Pong
	ping.SetSlot(slot)
	err := c.toSlot(ctx, slot, &ping, &pong)
	return c.readClocks(pong.TimeMillis, pong.HeldMillis()), err
}

// agree reports whether the local clock and the cluster show the same time, and that time is confirmed.
func (t clocks) agree() bool { return t.difference() <= clocksAgreeWithin }

func (t clocks) difference() time.Duration {
	return max(t.Local.Sub(t.Confirmed).Abs(), t.Local.Sub(t.Cluster).Abs())
}

// earliest returns the time that has come by all clocks.
func (t clocks) earliest() time.Time { return t.notAfter(t.Confirmed) }

// running is like earliest, but believes the jump that has caused a clock hold, as senders do.
func (t clocks) running() time.Time { return t.notAfter(t.Cluster) }

func (t clocks) notAfter(other time.Time) time.Time {
	if t.Local.Sub(other) > clocksAgreeWithin {
		return other
	}
	return t.Local
}

// latest returns the latest time that it may be. The nodes' word counts for no more than the given lead.
func (t clocks) latest(lead time.Duration) time.Time {
	if ahead := t.Cluster.Sub(t.Local); ahead > clocksAgreeWithin {
		return t.Local.Add(min(ahead, lead))
	}
	return t.Local
}

// misdates reports whether a key record, which may be nil, is from the future by both the local clock and the nodes'.
func (t clocks) misdates(record *envelope.KeyRecord) bool {
	return record != nil && record.Signed().Sub(t.Local) > envelope.ClockSkew &&
		record.Signed().Sub(t.Cluster) > clocksAgreeWithin
}

func laterOf(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// warnOfClocks says what an owner does differently unless the clocks agree.
func (c *Client) warnOfClocks(t clocks) {
	const warning = "the local clock and the cluster's confirmed time differ by %v, so keys are dated by the earlier " +
		"one and old keys are kept longer"
	switch apart := t.difference().Round(time.Minute); {
	case t.agree():
	case t.Local.Sub(t.Cluster).Abs() <= clocksAgreeWithin:
		c.warn("", warning+". The cluster is in a clock hold, which is normal for some minutes after an outage", apart)
	default:
		c.warn("", warning, apart)
	}
}
