package lifetimes

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Settings are those of a mailbox. A zero field stands for the default.
type Settings struct {
	TTL, DeadKeep, Keep                        time.Duration
	MaxMessages                                int
	DropOldest, Continue, Strict, ExtendedKeys bool
	// ShortKeys is keys-last=30d, which declines the default of a year. ExtendedKeys overrides it.
	ShortKeys bool
}

// EffectiveTTL returns the TTL of new messages.
func (s Settings) EffectiveTTL() time.Duration { return cmp.Or(s.TTL, defaultTTL) }

func (s Settings) deadKeep() time.Duration { return cmp.Or(s.DeadKeep, defaultDeadKeep) }

// State is the state of a message.
type State string

// The states. A delayed message and one behind its predecessor are waiting too.
const (
	Waiting  State = "waiting"
	Dead     State = "dead"
	Retained State = "retained"
	gone     State = "gone"
)

// A Message is one that the cluster has accepted.
type Message struct {
	Seq        uint64
	Body       string
	From       *Key
	OrderKey   string
	TTL, Delay time.Duration // as chosen by the sender
	// EitherKey says that the sender had both keys of a rekey, and may have used another one than From.
	EitherKey bool

	state        State
	bytes        int
	sent, due    time.Time
	sealedExpiry time.Time
	latestExpiry time.Time // until when it may wait, unless it is requeued
	since, until time.Time // when it got its state, and until when it must keep it

	handedBack   bool // a handler has postponed it
	acknowledged bool
	requeued     bool
	passed       bool // its key may have continued without it
	skipped      bool // its key has certainly continued without it
	rejected     bool // a handler has made it a dead letter
	mayDie       bool // it has waited behind a message that failed or was refused
	refused      bool // a receiver that cannot open it may have returned it
	keyLost      bool // its owner has lost the key that opens it
	keyFound     bool // its owner has found that key again
	unwarned     bool // see sendsUnwarned
	lost         bool // the cluster has removed it from a log
	afterGap     bool // the cluster has removed a message that it waited behind
}

func (m *Message) String() string {
	return fmt.Sprintf("%d (from %s on %s, %s until %s)", m.Seq, m.From.Name, m.sent.Format(time.DateTime), m.state,
		m.until.Format(time.DateTime))
}

func (m *Message) unacknowledged() bool { return m.state == Waiting || m.state == Dead }

// A Mailbox is the history of one mailbox. Call [Mailbox.CheckListing] after each change, and after time has passed.
type Mailbox struct {
	*Checker
	Name     string
	Settings Settings

	messages []*Message // in stored order
	// room is what the sends since the last listing may have removed.
	room struct{ retained, unacknowledged bool }
}

// Find returns the message with a sequence number, or nil.
func (b *Mailbox) Find(seq uint64) *Message {
	if i := slices.IndexFunc(b.messages, func(m *Message) bool { return m.Seq == seq }); i >= 0 {
		return b.messages[i]
	}
	return nil
}

// In returns the messages in some states.
func (b *Mailbox) In(states ...State) []*Message {
	return slices.DeleteFunc(slices.Clone(b.messages), func(m *Message) bool {
		return !slices.Contains(states, m.state)
	})
}

// Bytes returns the stored size of the messages in some states.
func (b *Mailbox) Bytes(states ...State) (sum int) {
	for _, m := range b.In(states...) {
		sum += m.bytes
	}
	return sum
}

// Full reports whether the unacknowledged messages have reached the mailbox's limit.
func (b *Mailbox) Full() bool { return b.reachesLimit(Waiting, Dead) }

func (b *Mailbox) reachesLimit(states ...State) bool {
	return b.Settings.MaxMessages > 0 && len(b.In(states...)) >= b.Settings.MaxMessages
}

// Store records an accepted send. atQuota says whether the owner's quota had no room for it.
func (b *Mailbox) Store(m *Message, atQuota bool) {
	b.room.retained = atQuota || b.reachesLimit(Waiting, Dead, Retained)
	b.room.unacknowledged = b.Settings.DropOldest && b.Full()
	ttl := b.Settings.EffectiveTTL()
	m.sent = b.Now()
	m.unwarned = b.sendsUnwarned(m.From)
	m.due = m.sent.Add(m.Delay)
	m.sealedExpiry = m.sent.Add(cmp.Or(m.TTL, max(ttl, defaultTTL)))
	b.enter(m, Waiting, m.sent.Add(cmp.Or(m.TTL, ttl)))
	m.latestExpiry = m.until
	b.messages = append(b.messages, m)
}

func (b *Mailbox) enter(m *Message, s State, until time.Time) {
	m.state, m.since, m.until = s, b.Now(), until
	if s == Dead && b.Settings.Continue {
		m.passed = true
	}
}

// Change records new settings. Of the periods, only keep and dead-keep apply to stored messages.
func (b *Mailbox) Change(s Settings) {
	b.Settings = s
	for _, m := range b.In(Retained) {
		m.until = earlier(m.until, m.since.Add(s.Keep))
	}
	for _, m := range b.In(Dead) {
		m.until = earlier(m.until, m.since.Add(s.deadKeep()))
		m.passed = m.passed || s.Continue
	}
}

// Prolong records that the waiting messages were given the present TTL. A message that is about to expire may have
// missed that.
func (b *Mailbox) Prolong() {
	for _, m := range b.In(Waiting) {
		until := earlier(m.sent.Add(b.Settings.EffectiveTTL()), m.sealedExpiry)
		if !b.After(m.latestExpiry) {
			m.latestExpiry = later(m.latestExpiry, until)
		}
		if b.Before(m.until) && until.After(m.until) {
			m.until = until
			b.OnCase(Prolonged)
		}
	}
}

// Acknowledge records an acknowledgement.
func (b *Mailbox) Acknowledge(m *Message) {
	m.acknowledged = true
	if b.Settings.Keep == 0 {
		b.Remove(m)
		return
	}
	b.enter(m, Retained, earlier(b.Now().Add(b.Settings.Keep), earlier(m.until, m.sealedExpiry)))
}

// Postpone records that a handler has handed a message back.
func (b *Mailbox) Postpone(m *Message, delay time.Duration) {
	m.handedBack = true
	m.due = b.Now().Add(delay)
}

// Reject records a final rejection.
func (b *Mailbox) Reject(m *Message) {
	m.rejected = true
	b.enter(m, Dead, b.Now().Add(b.Settings.deadKeep()))
}

// Requeue records that a dead letter was requeued.
func (b *Mailbox) Requeue(m *Message) {
	m.requeued, m.handedBack, m.due = true, false, b.Now()
	m.skipped, m.rejected = false, false
	b.enter(m, Waiting, later(m.until, m.sealedExpiry))
}

// Remove records that a person has removed a message.
func (b *Mailbox) Remove(m *Message) { m.state = gone }

// LoseKeys records that the owner has lost the keys of all stored messages.
func (b *Mailbox) LoseKeys() {
	for _, m := range b.messages {
		m.keyLost = true
	}
}

// RecoverKeys records that the owner has reclaimed the mailbox with all identity keys that it had lost.
func (b *Mailbox) RecoverKeys() {
	for _, m := range b.messages {
		m.keyLost, m.keyFound = false, m.keyFound || m.keyLost
	}
}
