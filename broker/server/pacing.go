package server

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
)

// pacing has a timer for each mailbox of a group whose ready messages wait for its delivery rate. The state machine
// enforces the rate. The timers only wake the receivers in time, and keep them from asking in vain before that. A new
// leader learns the times from its first lease commands.
type pacing struct {
	nonEmpty atomic.Bool // byMailbox is not empty

	mu        sync.Mutex // no other lock is taken while it is held
	byMailbox map[[16]byte]*paceTimer
}

type paceTimer struct {
	machine.Pace
	timer *time.Timer
}

// notePace replaces a mailbox's timer with the one that a lease command has asked for, if it has. It must be called in
// the order of the log.
func (g *mailGroup) notePace(o *machine.Outcome) {
	if o.Pace.AtMillis == 0 {
		return
	}
	p, id := &g.pacing, o.Mailbox
	wait := time.Duration(o.Pace.AtMillis-g.NowMillis()) * time.Millisecond
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.byMailbox[id]; t != nil {
		t.Pace = o.Pace
		t.timer.Reset(wait)
		return
	}
	if p.byMailbox == nil {
		p.byMailbox = map[[16]byte]*paceTimer{}
	}
	p.byMailbox[id] = &paceTimer{o.Pace, time.AfterFunc(wait, func() { g.endPace(id) })}
	p.nonEmpty.Store(true)
}

// endPace removes a mailbox's timer, if it has one, and wakes the receivers.
func (g *mailGroup) endPace(mailbox [16]byte) {
	if t := g.pacing.remove(mailbox); t != nil {
		g.waits.wake(mailbox, uint64(t.Messages))
	}
}

// remove stops and returns a mailbox's timer, or returns nil.
func (p *pacing) remove(mailbox [16]byte) *paceTimer {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.byMailbox[mailbox]
	if t != nil {
		t.timer.Stop()
		delete(p.byMailbox, mailbox)
		p.nonEmpty.Store(len(p.byMailbox) > 0)
	}
	return t
}

// isExhausted reports whether a lease command would be in vain before the mailbox's timer wakes the receivers.
func (p *pacing) isExhausted(mailbox [16]byte) bool {
	if !p.nonEmpty.Load() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.byMailbox[mailbox]
	return t != nil && t.Exhausted
}

// clear stops all timers, when this node no longer leads the group.
func (p *pacing) clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.byMailbox {
		t.timer.Stop()
	}
	p.byMailbox = nil
	p.nonEmpty.Store(false)
}
