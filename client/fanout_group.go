package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
)

// fanoutAtOnce is how many lookups a fan-out has under way in a group.
const fanoutAtOnce = 128

// gatherFor is how long the recipients of a shared body wait for the next lookup of their attempt. They then leave
// without the rest, which costs another copy of the body.
const gatherFor = 500 * time.Millisecond

// A groupFanout schedules the attempts for those recipients in one mail group that need a lookup or take the shared
// body. Attempts overlap, so that a recipient that stalls holds up nobody's retry. A recipient is in one attempt at a
// time.
type groupFanout struct {
	*fanout
	group    uint16
	lookups  chan struct{}     // has a value for every lookup that is under way
	returned chan []*recipient // those whose attempt is over, whatever its result
}

// startGroups divides recipients by group, and schedules their attempts in the background.
func (f *fanout) startGroups(ctx context.Context, to []*recipient) {
	if len(to) == 0 {
		return
	}
	groups := map[uint16][]*recipient{}
	for _, r := range to {
		group := r.group()
		groups[group] = append(groups[group], r)
	}
	for group, to := range groups {
		g := &groupFanout{f, group, make(chan struct{}, fanoutAtOnce), make(chan []*recipient, len(to))}
		go g.deliverAll(ctx, to)
	}
}

// deliverAll makes attempts until each recipient has left. Those that fail during one pause are retried together.
func (g *groupFanout) deliverAll(ctx context.Context, to []*recipient) {
	var backoff pace.Backoff
	var pauseEnd time.Time // zero until there is a reason for another attempt
	waiting, moved := g.startDue(ctx, to)
	for left := len(to) - moved; left > 0; {
		if len(waiting) > 0 && (ctx.Err() != nil || g.c.transport.Hopeless(ctx) != nil) {
			for _, r := range waiting {
				r.end(g.c.transport.TimeIsUp(ctx, r.last, r.unknown))
			}
			left, waiting = left-len(waiting), nil
			continue
		}
		var due <-chan time.Time
		var done <-chan struct{}
		if len(waiting) > 0 {
			if pauseEnd.IsZero() {
				pauseEnd = time.Now().Add(backoff.Next(0))
			}
			first := slices.MinFunc(waiting, func(a, b *recipient) int { return a.again.Compare(b.again) })
			due, done = time.After(max(time.Until(pauseEnd), time.Until(first.again))), ctx.Done()
		}
		select {
		case some := <-g.returned:
			failed := slices.DeleteFunc(some, func(r *recipient) bool { return r.hasLeft })
			left -= len(some) - len(failed)
			waiting = append(waiting, failed...)
		case <-due:
			waiting, moved = g.startDue(ctx, waiting)
			left -= moved
			pauseEnd = time.Time{}
		case <-done:
		}
	}
}

// startDue starts an attempt for the recipients that need not wait any longer, and returns the others. It passes on
// those that a restore has put into another group, and returns their number.
func (g *groupFanout) startDue(ctx context.Context, to []*recipient) (waiting []*recipient, passedOn int) {
	var due, moved []*recipient
	now := time.Now()
	for _, r := range to {
		switch {
		case r.again.After(now) || ctx.Err() != nil:
			waiting = append(waiting, r)
		case r.group() != g.group:
			moved = append(moved, r)
		default:
			due = append(due, r)
		}
	}
	g.startGroups(ctx, moved)
	if len(due) > 0 {
		go g.attempt(ctx, due)
	}
	return waiting, len(moved)
}

// attempt tries once to store the message for some recipients. A copy leaves as soon as its own lookup is done.
func (g *groupFanout) attempt(ctx context.Context, to []*recipient) {
	prepared := make(chan *recipient, len(to)) // nil for a recipient that shares no body in this attempt
	for _, r := range to {
		go func() {
			g.lookups <- struct{}{}
			err := r.prepare(ctx)
			<-g.lookups
			switch {
			case err != nil:
				prepared <- nil
				r.failAttempt(err)
				g.returned <- []*recipient{r}
			case r.shared:
				prepared <- r
			default:
				prepared <- nil
				g.handOver(ctx, r)
				g.returned <- []*recipient{r}
			}
		}()
	}
	for left := len(to); left > 0; {
		var sharing []*recipient
		sharing, left = gatherRecipients(prepared, left)
		if len(sharing) > 0 {
			slices.SortFunc(sharing, func(a, b *recipient) int { return a.index - b.index })
			go g.sendPrepared(ctx, sharing)
		}
	}
}

// gatherRecipients takes the expected results of lookups. Once it has a recipient, it waits no longer than gatherFor
// for the next result.
func gatherRecipients(prepared <-chan *recipient, expected int) (all []*recipient, left int) {
	var stalled <-chan time.Time
	for left = expected; left > 0; left-- {
		select {
		case r := <-prepared:
			if r != nil {
				all = append(all, r)
			}
		case <-stalled:
			return all, left
		}
		if len(all) > 0 {
			stalled = time.After(gatherFor)
		}
	}
	return all, 0
}

// sendPrepared makes the requests for recipients of the shared body that have their sessions, which ends their attempt.
func (g *groupFanout) sendPrepared(ctx context.Context, to []*recipient) {
	defer func() { g.returned <- to }()
	conn, err := g.c.transport.LeaderOf(ctx, g.group)
	if _, unknown := g.c.transport.TryGroups(ctx); cmp.Or(err, unknown) != nil {
		failAll(to, cmp.Or(err, unknown))
		return
	}
	var sharing []*recipient
	for _, r := range to {
		switch {
		case r.group() != g.group: // A restore has put it into another group.
		case r.session.incarnation != conn.Hello.Incarnation:
			r.failAttempt(errs.Unreachable(errs.ErrRestored, ""))
		default:
			sharing = append(sharing, r)
		}
	}
	if len(sharing) > 0 {
		fanoutAttempt{g.fanout, g.group, conn}.sendShared(ctx, sharing)
	}
}

// handOver queues a prepared recipient as a copy.
func (g *groupFanout) handOver(ctx context.Context, r *recipient) {
	if err := r.queueCopy(ctx); err != nil {
		r.failAttempt(err)
		return
	}
	r.hasLeft = true
}
