package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

// The operations of this file surround a hop, in which the whole cluster is down for days or months. They check
// docs/reference/cluster.md, and need a healthy cluster.

var (
	holdKept      = world.DeclareRare("expiry and delay held after a hop")
	holdEnded     = world.DeclareRare("clock hold ended by itself")
	holdConfirmed = world.DeclareRare("clock hold ended by the operator")
	waitedForYear = world.DeclareRare("message received after more than a year")
)

// A sleeper is a mailbox with two messages, of which one expires during the hop and the other becomes due.
type sleeper struct {
	*mailbox
	since time.Time
}

// prepareHop leaves a sleeper behind. Background work that is still outstanding has to go on after the hop.
func (t *turn) prepareHop() {
	t.pollEffects()
	// A renewal after the hop must not wait for an unblock, because all certificates may have expired by then.
	if t.operator.access.blocked && !t.allowGuest() {
		return
	}
	t.confirmClock()
	b, ok := t.create(pick(t, t.owners), "sleeper", model.Settings{TTL: longTTL})
	if !ok {
		t.must("preparing a hop", fmt.Errorf("a healthy cluster cannot create %s", b.name))
	}
	for _, f := range []feature{ttl(time.Hour), after(time.Hour)} {
		letter := t.write(t.anySender(), keyed(), f)
		t.insist("send to "+b.name, func(context.Context) error { return t.post(letter, b) })
	}
	t.operator.sleeper = &sleeper{b, time.Now()}
}

// checkHold requires that the hop has started a clock hold, in which the sleeper's messages neither expire nor become
// due, but other messages are sent and received.
func (t *turn) checkHold() {
	s := t.operator.sleeper
	slept := time.Since(s.since)
	t.repeat("waiting for the clock hold", func(ctx context.Context) error {
		status, err := t.admin().Status(ctx)
		if err == nil && (status.TimeHeld-slept).Abs() > 10*time.Minute {
			err = fmt.Errorf("the cluster holds a jump of %v after a hop of %v", status.TimeHeld, slept)
		}
		return err
	})
	if m, _ := t.show(s.name); m.Ready != 1 || m.Parked != 1 || m.Expired != 0 {
		t.must("checking the clock hold", fmt.Errorf("the jump has changed the messages of %+v", m))
	}
	b, ok := t.create(s.owner, "held", model.Settings{})
	letter := t.write(t.anySender(), keyed())
	if !ok || !t.insist("send to "+b.name, func(context.Context) error { return t.post(letter, b) }) ||
		t.consume(b) != 1 || !t.removeSurely(b) {
		t.must("checking the clock hold", fmt.Errorf("no message passes through %s", b.name))
		return
	}
	t.world.Count(holdKept)
}

// confirmHold ends the clock hold with "sealmq clock confirm".
func (t *turn) confirmHold() {
	if t.confirmClock() && t.checkHoldOver(10*time.Second) {
		t.world.Count(holdConfirmed)
	}
}

// outwaitHold lets the clock hold end by itself.
func (t *turn) outwaitHold() {
	if t.checkHoldOver(world.HoldFor + time.Minute) {
		t.world.Count(holdEnded)
	}
}

// checkHoldOver requires that the hold ends within a limit. Then the sleeper must deliver its delayed message, and
// delete the expired one.
func (t *turn) checkHoldOver(limit time.Duration) bool {
	s := t.operator.sleeper
	for deadline := time.Now().Add(limit); ; world.Sleep(t.ctx, limit/20) {
		status, err := t.admin().Status(t.ctx)
		if err == nil && status.TimeHeld == 0 {
			break
		} else if time.Now().After(deadline) || t.ctx.Err() != nil {
			return t.must("ending the clock hold", fmt.Errorf("it lasts for more than %v: %v", limit, err))
		}
	}
	received := 0
	return t.repeat("receiving after the clock hold", func(context.Context) error {
		received += t.consume(s.mailbox)
		if m, _ := t.show(s.name); received != 1 || m.Expired != 1 || held(&m) > 0 {
			return fmt.Errorf("%d messages have arrived from %+v", received, m)
		}
		return nil
	}) && t.removeSurely(s.mailbox)
}

// fillBacklog sends messages that wait through the next hops. One is delayed by up to most of its TTL.
func (t *turn) fillBacklog() {
	for _, features := range [][]feature{{keyed()}, {keyed(), after(t.between(day, 360*day))}} {
		letter := t.write(t.anySender(), features...)
		t.repeat("sending to "+t.backlog.name, func(context.Context) error { return t.post(letter, t.backlog) })
	}
}

// readBacklog receives the messages that have waited in the backlog since before the last hops.
func (t *turn) readBacklog() {
	for {
		all, _ := t.pull(t.backlog.owner, model.Request{From: t.backlog.name, Max: 100}, time.Second)
		if len(all) == 0 {
			return
		}
		old := slices.DeleteFunc(slices.Clone(all), func(d *delivery) bool { return time.Since(d.SentAt) <= 366*day })
		t.world.Add(waitedForYear, len(old))
		t.ackAll(t.backlog, all)
	}
}

// removeLeftovers deletes all mailboxes but the standing ones, so that they do not pile up over the years. They must
// have been settled.
func (t *turn) removeLeftovers() {
	t.operator.private = nil
	each(t, t.allMailboxes(), func(t *turn, b *mailbox) {
		if !slices.Contains(t.all(), b) {
			t.removeSurely(b)
		}
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mailboxes = t.all()
}
