package months

import (
	"errors"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/checkup"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
)

var (
	receivedOffClock = declare("message received with a wrong clock")
	receivedEmpty    = declare("message received on a host that started empty")
	requeued         = declare("dead letter requeued")
)

// A handler settles a delivery.
type handler func(*mailbox, *lifetimes.Message, *client.Message)

func (r *run) receive() { r.receiveFrom(pick(r, r.attended()...), r.anyHost(), r.settleAtRandom) }

// receiveFrom receives a few times, and reports whether the mailbox may have more to deliver.
func (r *run) receiveFrom(b *mailbox, h host, handle handler) (more bool) {
	options := []client.ReceiveOption{client.Max(1 + r.rng.IntN(3)), client.Wait(0)}
	if r.chance(30) {
		options = append(options, client.Expired())
	}
	r.runAs(b.owner, h, func(c *client.Client) {
		more = true
		for n := 1 + r.rng.IntN(3); n > 0 && more; n-- {
			b.NoteReceiver(h.ahead)
			if h.isOutdated(b.owner) {
				b.NoteOutdatedReceiver()
			}
			all, err := c.Receive(r.ctx, b.Name, options...)
			r.world.Logf("receive %d from %s on %v: %v", len(all), b.Name, h, err)
			more = len(all) > 0
			switch {
			case errors.Is(err, client.CodeBadSeal):
				r.Reportf(lifetimes.Genuine, "receive from %s: %v", b.Name, err)
			case h.ahead != 0, h.isOutdated(b.owner):
			case err != nil && !b.MayRefuse():
				r.Reportf(lifetimes.Serves, "receive from %s: %v", b.Name, err)
			case err != nil && !more:
				r.requireCause(c, b, checkup.Refused, err)
			case err == nil && !more && !r.held:
				b.CheckIdle()
			}
			for _, d := range all {
				r.handleDelivery(b, h, d, handle)
			}
			r.checkListing(b)
		}
	})
	if r.isPunctual(b, h) {
		b.noteRenewal()
	}
	return more
}

func (r *run) handleDelivery(b *mailbox, h host, d *client.Message, handle handler) {
	m := r.find(b, d.Seq)
	if m == nil {
		return
	}
	if h.ahead == 0 {
		o := opened(d, nil)
		o.Running = h.program != nil
		b.CheckOpened(m, o)
	}
	b.CheckDelivery(m, d.AfterGap)
	r.countIf(h.ahead != 0, receivedOffClock)
	r.countIf(h.empty, receivedEmpty)
	r.countIf(h.program != nil && h.program.first.key != b.owner.key, receivedRunning)
	handle(b, m, d)
}

func (r *run) find(b *mailbox, seq uint64) *lifetimes.Message {
	m := b.Find(seq)
	if m == nil {
		r.Reportf(lifetimes.Leaves, "%s has a message %d that it has never accepted", b.Name, seq)
	}
	return m
}

func opened(m *client.Message, err error) lifetimes.Opened {
	if err != nil {
		return lifetimes.Opened{Err: err, Forged: errors.Is(err, client.CodeBadSeal)}
	}
	return lifetimes.Opened{Body: string(m.Body), Sender: m.Sender, Signed: m.Signed}
}

func (r *run) settleAtRandom(b *mailbox, m *lifetimes.Message, d *client.Message) {
	switch r.rng.IntN(7) {
	case 0:
		r.world.Logf("reject %d in %s", m.Seq, b.Name)
		r.must("reject a message", d.Nack(r.ctx, client.Final()))
		b.Reject(m)
	case 1:
		const delay = 30 * time.Minute
		r.world.Logf("postpone %d in %s", m.Seq, b.Name)
		r.must("postpone a message", d.Nack(r.ctx, client.Delay(delay)))
		b.Postpone(m, delay)
	default:
		r.acknowledge(b, m, d)
	}
}

func (r *run) acknowledge(b *mailbox, m *lifetimes.Message, d *client.Message) {
	r.world.Logf("acknowledge %d in %s", m.Seq, b.Name)
	r.must("acknowledge a message", d.Ack(r.ctx))
	b.Acknowledge(m)
	r.expectReceipt(m)
}

// clearDeadLetters requeues the dead letters of a mailbox, or discards one.
func (r *run) clearDeadLetters() {
	b := pick(r, r.attended()...)
	dead := b.In(lifetimes.Dead)
	if len(dead) == 0 || r.chance(75) {
		r.requeueAll(b)
		return
	}
	m := pick(r, dead...)
	r.world.Logf("discard %d in %s", m.Seq, b.Name)
	_, err := r.world.Admin().DiscardDead(r.ctx, b.Name, m.Seq)
	r.must("discard a dead letter", err)
	b.Remove(m)
	r.checkListing(b)
}

func (r *run) requeueAll(b *mailbox) {
	for _, m := range b.In(lifetimes.Dead) {
		r.world.Logf("requeue %d in %s", m.Seq, b.Name)
		n, err := r.world.Admin().RequeueDead(r.ctx, b.Name, m.Seq)
		if r.must("requeue a dead letter", err) && n == 1 {
			b.Requeue(m)
			r.world.Count(requeued)
		}
	}
	r.checkListing(b)
}

// drain acknowledges everything that a mailbox can deliver.
func (r *run) drain(b *mailbox) {
	r.requeueAll(b)
	for more := true; more; {
		more = r.receiveFrom(b, host{}, r.acknowledge)
	}
}

func (r *run) peek() { r.peekAt(pick(r, r.attended()...), r.anyHost()) }

// peekAt opens all messages of a mailbox.
func (r *run) peekAt(b *mailbox, h host) {
	r.world.Logf("peek at %s on %v", b.Name, h)
	r.runAs(b.owner, h, func(c *client.Client) {
		for stored, err := range c.Peek(r.ctx, client.PeekFilter{Mailbox: b.Name}) {
			if err != nil {
				r.Reportf(lifetimes.Serves, "peek at %s: %v", b.Name, err)
			} else if m := r.find(b, stored.Seq); m != nil {
				b.CheckOpened(m, opened(stored.Message, stored.Err))
			}
		}
	})
	if r.isPunctual(b, h) {
		b.noteVisit()
	}
}

// replay reads a mailbox from a position to its end, and goes on after each gap.
func (r *run) replay() {
	b := pick(r, r.attended()...)
	r.runAs(b.owner, r.anyHost(), func(c *client.Client) {
		for from := b.position; from != 0; {
			if r.chance(50) {
				b.position = from
			}
			from = r.replayFrom(c, b, from)
		}
	})
}

// replayFrom returns the position after the gap at which the replay has stopped, or 0.
func (r *run) replayFrom(c *client.Client, b *mailbox, from uint64) (next uint64) {
	var yielded []uint64
	for stored, err := range c.Replay(r.ctx, b.Name, client.ReplayOptions{From: from}) {
		if gone, ok := errors.AsType[*client.PositionGoneError](err); ok && gone.Oldest > from {
			next = gone.Oldest
			break
		} else if err != nil {
			r.Reportf(lifetimes.Serves, "replay %s from %d: %v", b.Name, from, err)
			return 0
		}
		yielded = append(yielded, stored.Seq)
		if m := r.find(b, stored.Seq); m != nil && !b.Expired(m) {
			b.CheckOpened(m, opened(stored.Message, stored.Err))
		}
	}
	r.world.Logf("replay %s from %d: %v, then from %d", b.Name, from, yielded, next)
	b.CheckReplay(from, yielded, next != 0)
	return next
}
