package server

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
)

// All wildcard subscriptions hear of a message at once, so the worker with the shortest round trip would get every one.
// A worker therefore leaves messages to the idle workers that have waited longer. The lock of the group's patterns
// guards all of this.

// turnTimeout is how long an idle worker may take to use its turn. Its credit may have gone to another group.
const turnTimeout = 50 * time.Millisecond

// patternTurn is the place of a wildcard subscription among the other workers.
type patternTurn struct {
	idle    bool     // its last round with credit has left some, and no other has begun
	served  uint64   // the value of patterns.turns when it last got messages
	yielded []*match // whose messages it has left to others since the timer was started
}

// countShare returns how many of a mailbox's messages the receiver should ask for. It is 0 in the turn of others.
func (m *match) countShare() uint64 {
	p, ready := m.receiver, m.box.unclaimed()
	if len(m.box.matches) == 1 || p.workers == 0 {
		return ready
	}
	var idle, ahead uint64
	for _, other := range m.box.matches {
		if q := other.receiver; other.queued && q.turn.idle {
			idle++
			if q.turn.served < p.turn.served {
				ahead++
			}
		}
	}
	switch {
	case ahead >= ready:
		return 0
	case isPrefetching(p.messages, p.workers):
		return ready
	}
	return evenShare(ready, idle+1)
}

// yieldTurn leaves a mailbox's messages to other workers, and schedules reclaimTurns in case they do not take them in
// time.
func (p *patternReceiver) yieldTurn(m *match) {
	p.turn.yielded = append(p.turn.yielded, m)
	if len(p.turn.yielded) == 1 {
		time.AfterFunc(turnTimeout, p.reclaimTurns)
	}
}

// reclaimTurns queues the yielded mailboxes again whose messages no other worker has claimed. The workers that have
// missed their turn no longer count as idle.
func (p *patternReceiver) reclaimTurns() {
	p.group.patterns.mu.Lock()
	defer p.group.patterns.mu.Unlock()
	for _, m := range p.turn.yielded {
		if m.dropped || m.box.unclaimed() == 0 {
			continue
		}
		for _, other := range m.box.matches {
			if other.queued {
				other.receiver.turn.idle = false
			}
		}
		m.schedule()
	}
	p.turn.yielded = nil
}

// owedTurn is the turn that a worker which names its mailbox owes to wildcard subscriptions. Such a worker leases
// before they have heard of a message, so one that fails or postpones every job would get all retries. After a retry,
// it therefore leaves the next offer to them.
type owedTurn struct{ owed, yielding atomic.Bool }

// noteLease makes the worker owe a turn if it has got a retry.
func (t *owedTurn) noteLease(o *machine.Outcome) {
	if slices.ContainsFunc(o.Deliveries, func(d machine.Delivery) bool { return d.Attempts > 1 }) {
		t.owed.Store(true)
	}
}

// yieldsToPatterns reports whether the receiver leaves an offer to wildcard subscriptions. It asks for what is left
// after turnTimeout. The caller holds no lock.
func (r *receiver) yieldsToPatterns() bool {
	t := &r.turnOwed
	if !t.owed.Load() || r.group.patterns.countMatches(r.mailbox.ID) == 0 {
		return false
	}
	if t.yielding.CompareAndSwap(false, true) {
		time.AfterFunc(turnTimeout, func() {
			t.owed.Store(false)
			t.yielding.Store(false)
			r.tryStartRound()
		})
	}
	return true
}
