package model

import (
	"slices"
	"time"
)

// A mailbox is the history of one name. The name can be deleted and created again, with the same settings.
type mailbox struct {
	Settings
	model       *Model
	name, owner string

	messages   []*message // in the order of their first sends
	byLabel    map[string]*message
	receivers  []*Receiver
	removals   []*Removal
	imports    []rewind
	unreadable []*Call // calls that discard the messages whose keys are lost
	bursts     []burst
	purges     []*Purge
	retries    []*Call // calls that end the retry delays of some or all messages
}

// Declare introduces a mailbox. Call it once, before the first attempt to create the mailbox.
func (m *Model) Declare(name, owner string, s Settings) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := &mailbox{Settings: s.withDefaults(), model: m, name: name, owner: owner, byLabel: map[string]*message{}}
	for _, r := range m.receivers {
		if r.end.Equal(forever) && r.covers(b) {
			b.receivers = append(b.receivers, r)
		}
	}
	m.mailboxes[name] = b
}

// A Removal is the deletion or the erasure of a mailbox.
type Removal struct {
	*Call
	erasure  bool
	recorded time.Time
}

// Delete begins the deletion of a mailbox.
func (m *Model) Delete(mailbox string) *Removal { return m.remove(mailbox, false) }

// Erase begins the erasure of a mailbox.
func (m *Model) Erase(mailbox string) *Removal { return m.remove(mailbox, true) }

func (m *Model) remove(mailbox string, erasure bool) *Removal {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, r := m.mailboxes[mailbox], &Removal{Call: m.begin(), erasure: erasure, recorded: forever}
	b.removals = append(b.removals, r)
	return r
}

// Recorded notes that the ledger at the backup destination contains the erasure, so that no restore can undo it.
func (r *Removal) Recorded() {
	r.model.mu.Lock()
	defer r.model.mu.Unlock()
	r.recorded = earliest(r.recorded, r.model.now())
}

// removes reports whether, at t, r has removed the copy of x that existed during the call c.
func (r *Removal) removes(x *message, c *Call, t time.Time) truth {
	result := x.effect(r.Call, t)
	if r.erasure { // docs/reference/audit.md, "Erasures after a restore"
		lasting := r.by(t)
		for _, w := range r.model.restores {
			if w.begin.After(r.begin) && w.begin.Before(earliest(t, r.recorded)) {
				lasting = min(lasting, maybe)
			}
		}
		result = max(result, lasting)
	}
	switch {
	case r.outcome == Succeeded && c.begin.After(r.end):
		return no
	case c.end.Before(r.begin):
		return result
	}
	return min(result, maybe)
}

func (b *mailbox) removedBetween(from, to time.Time) bool {
	return slices.ContainsFunc(b.removals, func(r *Removal) bool { return r.by(to) != no && r.end.After(from) })
}

// An Action is a request that names stored messages by their sequence numbers.
type Action int

// The actions on delayed messages and dead letters.
const (
	Cancel Action = iota
	Requeue
	Discard
)

func (a Action) String() string { return [...]string{"cancel", "requeue", "discard"}[a] }

// An action is an Action as it applies to one message.
type action struct {
	*Call
	kind  Action
	guess bool // the call names a number that the model cannot attribute, and that may be this message's
}

// Act begins an action on the messages with the given numbers. End it with Succeeded only if it affected all of them.
func (m *Model) Act(mailbox string, kind Action, seqs ...uint64) *Call {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, c := m.mailboxes[mailbox], m.begin()
	var unnumbered []*message
	named := 0
	for _, x := range b.messages {
		seq, known := x.seqAt(c.begin)
		if known && slices.Contains(seqs, seq) {
			x.actions = append(x.actions, action{Call: c, kind: kind})
			named++
		} else if !known || x.mayRepeat() {
			unnumbered = append(unnumbered, x)
		}
	}
	for _, x := range unnumbered {
		if named < len(seqs) && (kind == Cancel && x.Delay > 0 || kind != Cancel && x.mayHaveDied(c.begin)) {
			x.actions = append(x.actions, action{Call: c, kind: kind, guess: true})
		}
	}
	return c
}

// acted reports whether the state of x at t includes the effect of a.
func (x *message) acted(a action, t time.Time) truth {
	if a.guess {
		return min(x.effect(a.Call, t), maybe)
	}
	return x.effect(a.Call, t)
}

// DiscardUnreadable begins a call that deletes the messages whose keys the owner has destroyed.
func (m *Model) DiscardUnreadable(mailbox string) *Call {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, c := m.mailboxes[mailbox], m.begin()
	b.unreadable = append(b.unreadable, c)
	return c
}

// RetryNow begins a call that ends the retry delays of some or all messages of a mailbox.
func (m *Model) RetryNow(mailbox string) *Call {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, c := m.mailboxes[mailbox], m.begin()
	b.retries = append(b.retries, c)
	return c
}

// A burst is a period in which one node enforced a rate limit.
type burst struct {
	*Call
	sender string
	count  int
	period time.Duration
}

// Burst begins a period in which a grant limits sender to count messages per period. End it with Succeeded only if
// one leader served the mailbox throughout, because a failover resets the allowance.
func (m *Model) Burst(mailbox, sender string, count int, period time.Duration) *Call {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, c := m.mailboxes[mailbox], m.begin()
	b.bursts = append(b.bursts, burst{c, sender, count, period})
	return c
}
