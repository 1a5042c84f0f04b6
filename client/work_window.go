package client

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// credit is an amount of messages and of their sealed bytes.
type credit struct{ messages, bytes int }

func (c credit) plus(d credit) credit  { return credit{c.messages + d.messages, c.bytes + d.bytes} }
func (c credit) minus(d credit) credit { return credit{c.messages - d.messages, c.bytes - d.bytes} }

const (
	// fairMessages and fairBytes bound a fair share, unless the handlers can have more at one time.
	fairMessages = 8192
	fairBytes    = 32 << 20
	// fastFrom is how many messages a period make a fast stream: see earned.
	fastFrom = 1024
	// A period lasts for periodTrips round trips, within these bounds.
	periodTrips             = 8
	periodLeast, periodMost = 100 * time.Millisecond, 2 * time.Second
	// stuckPeriods is how long a message may wait for a handler before others should have it.
	stuckPeriods = 5
)

// window says how much a subscription may have delivered and not yet handled. The subscription's lock guards it.
//
// A fair window is as large as what the handlers finish in one period. While it is the window that holds them back,
// they finish it several times in a period, so it grows; after that, no message waits for much longer than a period.
// This takes no reading of the clock for each message.
type window struct {
	size  credit
	taken credit // delivered and not yet handled

	fair     bool
	least    int           // messages: what the handlers can have at one time
	finished int           // messages, in this period
	period   int           // its number
	pacing   bool          // periods are counted; they are not while nothing happens
	trip     time.Duration // how long verdicts take lately
	timed    *incoming     // the message whose verdict is being timed
	timedAt  time.Time
}

func newWindow(o *subscribeOptions) window {
	w := window{size: o.prefetch}
	if w.fair = o.prefetch == (credit{}); w.fair {
		w.least = min(o.atOnce(), wire.CreditMessages)
		w.size = credit{w.least, max(fairBytes, min(o.concurrency, 1024)*wire.SealedBytes)}
	}
	w.size.messages = min(w.size.messages, wire.CreditMessages)
	w.size.bytes = min(max(w.size.bytes, wire.SealedBytes), wire.CreditBytes)
	return w
}

// room returns the credit that nodes may get beyond what they have.
func (w *window) room(have credit) credit {
	c := w.size.minus(w.taken).minus(have)
	return credit{max(c.messages, 0), max(c.bytes, 0)}
}

// worth reports whether room is worth a frame: half of what is taken ahead is used, or no message waits and the rest
// may not be enough for the next one.
func (w *window) worth(room credit, idle bool) bool {
	return room.messages >= max((w.size.messages-w.least+1)/2, 1) || room.bytes >= w.size.bytes/2 ||
		idle && room.bytes > 0 && w.size.bytes-room.bytes < wire.SealedBytes
}

// finish notes that handlers are done with messages.
func (w *window) finish(c credit) {
	if w.taken = w.taken.minus(c); w.fair {
		w.finished = min(w.finished+c.messages, fairMessages)
		w.size.messages = max(w.size.messages, w.earned())
	}
}

// earned returns the size that the messages of this period justify. Those of a fast stream count twice, and so may wait
// for two periods: there, large deliveries save more than even shares would.
func (w *window) earned() int { return min(w.finished+max(w.finished-fastFrom, 0), fairMessages) }

// sent and answered time one verdict after the other.
func (w *window) sent(in *incoming) {
	if w.fair && w.timed == nil {
		w.timed, w.timedAt = in, time.Now()
	}
}

func (w *window) answered(in *incoming) {
	if w.timed == in {
		w.timed = nil
		w.trip += (min(time.Since(w.timedAt), periodMost/periodTrips) - w.trip) / 4
	}
}

// pace starts a period, unless one is running. The caller holds the lock.
func (s *subscription) pace() {
	if w := &s.window; w.fair && !w.pacing {
		w.pacing = true
		time.AfterFunc(max(periodTrips*w.trip, periodLeast), s.endPeriod)
	}
}

// endPeriod shrinks the window to the handlers' pace, by half at most, and looks for messages that are stuck.
func (s *subscription) endPeriod() {
	s.mu.Lock()
	w := &s.window
	w.size.messages = max(w.least, w.earned(), w.size.messages/2)
	w.finished, w.pacing = 0, false
	w.period++
	if s.isStuck() {
		notify(s.stuck)
	}
	if !s.closing && (len(s.queue) > 0 || w.size.messages > w.least) {
		s.pace()
	}
	s.mu.Unlock()
	s.giveCredit(false)
}

// isStuck reports whether a message has waited too long for a handler. The caller holds the lock.
func (s *subscription) isStuck() bool {
	return len(s.queue) > 0 && s.window.period-s.queue[0].period > stuckPeriods
}

// yield gives back all that waits for a handler, if that is still stuck, and reports whether it did. It ends the stream
// first, because nothing else takes credit away from a node, which would deliver the same messages again. It returns
// when they are back in the mailbox, so that the next stream gets none that come after them.
func (s *subscription) yield(ctx context.Context) bool {
	s.mu.Lock()
	stuck := s.isStuck()
	s.mu.Unlock()
	if !stuck {
		return false
	}
	if s.unsubscribe(ctx); ctx.Err() == nil {
		returnsBefore(ctx, s.releaseQueue())
	}
	s.mu.Lock()
	s.window.size.messages = s.window.least
	s.mu.Unlock()
	return true
}

// notify wakes whoever waits on a channel that has room for one signal.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
