package model

import (
	"fmt"
	"slices"
	"time"
)

// ordered reports whether x has an ordering key, or is in a mailbox that counts as one key.
func (x *message) ordered() bool { return x.OrderKey != "" || x.box.Strict }

func (x *message) sharesKey(y *message) bool {
	return x != y && x.ordered() && (x.box.Strict || x.OrderKey == y.OrderKey)
}

// mayHaveWaited reports whether another message of its key may have been stored before x.
func (x *message) mayHaveWaited() bool {
	return slices.ContainsFunc(x.box.messages, func(y *message) bool { return x.sharesKey(y) && !x.storedBefore(y) })
}

// predecessors returns the messages that have the key of x, and that were certainly stored before the copy of x that
// was delivered as d.
func (x *message) predecessors(d *Delivery) (all []*message) {
	if !x.ordered() {
		return nil
	}
	for _, y := range x.box.messages {
		if !x.sharesKey(y) || y.mayRepeat() {
			continue
		}
		if seq, known := y.seqAt(d.at); known && seq < d.Seq || y.storedBefore(x) {
			all = append(all, y)
		}
	}
	return all
}

// checkHandlingOrder requires that each predecessor of x was handled, or was out of the way, when x reached a handler.
func checkHandlingOrder(x *message) string {
	for _, d := range x.deliveries {
		if d.at.After(d.call.end) { // the lease is from a cluster that was lost
			continue
		}
		for _, y := range x.predecessors(d) {
			if !y.handledBefore(d) && y.blocks(d) {
				return fmt.Sprintf("attempt %d overtook %v\nthe later message", d.Attempt, y)
			}
		}
	}
	return ""
}

// handledBefore reports whether the handling of x allows the delivery d of a later message with its key.
func (x *message) handledBefore(d *Delivery) bool {
	r := d.receiver
	return slices.ContainsFunc(x.deliveries, func(e *Delivery) bool {
		switch {
		case e.receiver == r && !r.Worker && r.PerKey > 1 && e.at.Before(d.at): // one result of Receive has both
			return true
		case e.ended(Ack) == no:
			return false
		case d.ended() != yes:
			// The lease of d may have ended before its handler began, so x may have been redelivered meanwhile.
			return x.effect(e.settled, d.at) != no
		}
		// The lease of d was valid, so a redelivery of x must have been handled too.
		return x.effect(e.settled, d.at) != no && !x.redelivered(e, d.at) ||
			e.settled.begin.After(d.at) && e.settled.begin.Before(d.settled.end) && x.handledOnce(d.at)
	})
}

func (x *message) handledOnce(t time.Time) bool {
	return slices.ContainsFunc(x.deliveries, func(e *Delivery) bool {
		return e.ended(Ack) != no && x.effect(e.settled, t) != no
	})
}

// blocks reports whether x was certainly in its mailbox when d reached its handler, and held up its key.
func (x *message) blocks(d *Delivery) bool {
	b := x.box
	// A confirmed verdict at a later time proves that x had neither left the mailbox nor stayed dead.
	proof := slices.IndexFunc(x.deliveries, func(e *Delivery) bool {
		return e.at.After(d.at) && e.ended() == yes && !b.rewoundBetween(d.at, e.settled.end) &&
			!b.removedBetween(d.call.begin, e.settled.end) && e.era == x.era(d.at)
	})
	granted := d.call.begin
	if d.receiver.wildcard() { // the subscription of an earlier call can have fetched the message
		granted = x.sent()
	}
	// After a gap, a key skips a dead letter that has expired (docs/reference/delivery.md, "Held keys").
	mayBeSkipped := x.mayHaveWaited() && x.mayHaveExpired(d.at, b.model.skew(x.sent()))
	if proof >= 0 && !((b.Continue || mayBeSkipped) && x.mayBeRequeued(granted, x.deliveries[proof].at)) {
		return true
	}
	present, _ := x.present(d.at, nil)
	return present == yes && !b.DropOldest &&
		!(b.Continue && (x.mayHaveDied(d.at) || x.mayBeRequeued(granted, d.at)))
}

// refundable reports whether the node may have taken the message back without counting the attempt, because it was
// behind another message of its key in the lease (docs/reference/protocol.md, "Ordering keys").
func (d *Delivery) refundable() bool { return d.inRun && d.ended() != yes }

// checkNoGaps requires that a Sender with the option NoGaps stores no message behind one that has failed.
func checkNoGaps(x *message) string {
	if !x.NoGaps {
		return ""
	}
	confirmed := x.sends[0].outcome == Succeeded
	for _, y := range x.box.messages {
		if y.Stream != x.Stream || !y.sent().Before(x.sent()) {
			continue
		}
		if s := y.sends[0]; confirmed && s.outcome != Succeeded || len(x.deliveries) > 0 && s.outcome == Refused {
			return fmt.Sprintf("it was stored behind %v\nthe later message", y)
		}
	}
	return ""
}
