package server

import "time"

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
