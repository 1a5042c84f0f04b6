package model

import (
	"slices"
	"time"
)

// States is a set of the states of docs/guides/mailboxes.md, "List messages".
type States int

// The states.
const (
	Ready States = 1 << iota
	Leased
	Delayed
	Waiting
	Dead
	Retained

	AllStates = Retained<<1 - 1
)

// states returns the states that x can have had in the period, if it was in its mailbox.
func (x *message) states(from, to time.Time) (all States) {
	b := x.box
	if b.rewoundBetween(from, to) || x.mayRepeat() {
		return AllStates
	}
	if b.Keep > 0 && x.acked(to) != no {
		all = Retained
	}
	if x.acked(from) == yes {
		return all
	}
	requeued := x.mayBeRequeued(from, to)
	if x.mustBeDead(from) && !requeued {
		return Dead
	}
	skew := b.model.skew(x.sent())
	unseen := slices.ContainsFunc(b.receivers, func(r *Receiver) bool {
		return r.begin.Before(to) && r.end.After(x.sent().Add(-linger)) && r.mayHideLeases(skew)
	})
	add := func(s States, possible bool) {
		if possible {
			all |= s
		}
	}
	add(Ready, to.Sub(x.sent())+skew.Expiry+skew.Behind+precision >= x.Delay)
	add(Leased|Delayed, unseen)
	add(Delayed, x.Delay > 0)
	add(Waiting, x.ordered())
	add(Dead, requeued || x.mayHaveDied(from) || x.mayHaveDied(to))
	for _, d := range x.deliveries {
		if d.call.begin.Before(to) {
			add(Leased, d.settled == nil || x.effect(d.settled, from) != yes)
			add(Delayed, true)
		}
	}
	return all
}

// A Purge is a call that deletes the messages of a mailbox that are in some states.
type Purge struct {
	*Call
	states  States
	counted time.Time
}

// Purge begins a purge.
func (m *Model) Purge(mailbox string, states States) *Purge {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, p := m.mailboxes[mailbox], &Purge{Call: m.begin(), states: states, counted: forever}
	b.purges = append(b.purges, p)
	return p
}

// Counted records that the purge has counted its messages. It must not delete any that are sent afterwards.
func (p *Purge) Counted() {
	p.model.mu.Lock()
	defer p.model.mu.Unlock()
	p.counted = p.model.now()
}

// purged reports whether, at t, p has deleted x (docs/reference/messages.md, "Purging").
func (x *message) purged(p *Purge, t time.Time) truth {
	result := x.effect(p.Call, t)
	if result == no || x.sent().After(earliest(p.counted, p.end)) {
		return no
	}
	if p.outcome == Succeeded {
		t = earliest(t, p.end)
	}
	possible := x.states(p.begin, t)
	covered := slices.ContainsFunc(x.sends, func(s *Send) bool { return x.effect(s.Call, p.begin) == yes })
	switch {
	case possible&p.states == 0:
		return no
	case possible&^p.states == 0 && covered:
		return result
	}
	return min(result, maybe)
}
