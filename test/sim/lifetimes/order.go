package lifetimes

import (
	"slices"
	"time"
)

func (b *Mailbox) shareKey(m, other *Message) bool {
	return b.Settings.Strict || m.OrderKey != "" && m.OrderKey == other.OrderKey
}

// predecessors returns the unacknowledged messages that were stored before m with its ordering key.
func (b *Mailbox) predecessors(m *Message) []*Message {
	return slices.DeleteFunc(b.In(Waiting, Dead), func(p *Message) bool { return p.Seq >= m.Seq || !b.shareKey(m, p) })
}

// holdsKey reports whether the later messages of its key certainly wait for m.
func (m *Message) holdsKey() bool { return m.state == Waiting || m.state == Dead && !m.passed }

// isBehindFailure reports whether the first message of m's key is a dead letter or was handed back.
func (b *Mailbox) isBehindFailure(m *Message) bool {
	before := b.predecessors(m)
	i := slices.IndexFunc(before, (*Message).holdsKey)
	return i >= 0 && (before[i].state == Dead || before[i].handedBack)
}

// noteHeldUp marks the messages that may become dead letters although they were never delivered.
func (b *Mailbox) noteHeldUp() {
	for _, m := range b.In(Waiting) {
		m.mayDie = m.mayDie || m.TTL == 0 && slices.ContainsFunc(b.predecessors(m), func(p *Message) bool {
			return p.state == Dead || p.handedBack || p.requeued || p.refused
		})
	}
}

// noteGap records who has to learn that the cluster has removed m.
func (b *Mailbox) noteGap(m *Message) {
	m.lost = b.Settings.Keep > 0 && (m.TTL == 0 || m.state == Dead)
	for _, next := range b.In(Waiting, Dead) {
		if m.holdsKey() && next.holdsKey() && next.Seq > m.Seq && b.shareKey(m, next) {
			next.afterGap = true
		}
	}
}

// noteSkipped records which dead letters hold their keys no longer, because they follow a gap and have expired.
// The history knows only some of the gaps, and not whether a receiver has refused a message.
func (b *Mailbox) noteSkipped() {
	for _, m := range b.In(Dead) {
		before := b.predecessors(m)
		if m.rejected || m.skipped || !b.mayFollowGap(m) ||
			slices.ContainsFunc(before, func(p *Message) bool { return p.holdsKey() && b.Before(p.until) }) {
			continue
		}
		first := !slices.ContainsFunc(before, func(p *Message) bool { return !p.skipped })
		if first && m.afterGap && !m.passed && !m.refused && !m.requeued {
			m.skipped = true
			b.OnCase(Skipped)
		}
		m.passed = true
	}
}

// mayFollowGap reports whether another message of the key of m may have left it without an acknowledgement.
func (b *Mailbox) mayFollowGap(m *Message) bool {
	return slices.ContainsFunc(b.messages, func(p *Message) bool {
		return p != m && b.shareKey(m, p) && (p.state == gone && !p.acknowledged || !b.Before(p.until))
	})
}

// CheckDelivery checks the place of a delivered message in its key. gap says whether the delivery has reported a gap.
func (b *Mailbox) CheckDelivery(m *Message, gap bool) {
	if m.state != Waiting {
		b.Reportf(Leaves, "%s has delivered %v", b.Name, m)
	}
	for _, p := range b.predecessors(m) {
		if p.holdsKey() && b.Before(p.until) {
			b.Reportf(Ordered, "%s has delivered %v before %v", b.Name, m, p)
		}
	}
	switch {
	case gap && !b.mayFollowGap(m):
		b.Reportf(TellsGap, "%s has delivered %v with a gap, although nothing is missing", b.Name, m)
	case m.afterGap && gap:
		b.OnCase(GapTold)
	case m.afterGap:
		b.Reportf(TellsGap, "%s has delivered %v as if nothing were missing", b.Name, m)
	}
	for _, other := range b.messages {
		if (gap || m.afterGap) && other != m && b.shareKey(m, other) {
			other.afterGap = false
		}
	}
	m.afterGap = false
}

// refusalDelay bounds the time after which a message that a receiver has refused is delivered again.
const refusalDelay = 3 * Day

// NoteReceiver records a receive by a client whose clock is off by an amount. It may return what it cannot open.
func (b *Mailbox) NoteReceiver(ahead time.Duration) {
	for _, m := range b.In(Waiting) {
		looksExpired := !b.Before(m.sealedExpiry.Add(-ahead))
		if looksExpired || !b.mustOpen(m) {
			m.due = later(m.due, b.Now().Add(refusalDelay))
			m.refused = m.refused || !looksExpired || m.requeued
		}
	}
}

// NoteOutdatedReceiver records a receive by a client that lacks the owner's present key. It may return any message, but
// must not make it a dead letter.
func (b *Mailbox) NoteOutdatedReceiver() {
	for _, m := range b.In(Waiting) {
		m.due = later(m.due, b.Now().Add(refusalDelay))
		m.refused = true
	}
}

// MayRefuse reports whether a receiver whose clock is right has a reason to refuse a waiting message.
func (b *Mailbox) MayRefuse() bool {
	return slices.ContainsFunc(b.In(Waiting), func(m *Message) bool {
		return !b.mustOpen(m) || !b.Before(m.sealedExpiry)
	})
}

// CheckIdle checks that a receiver whose clock is right had a reason to get nothing.
func (b *Mailbox) CheckIdle() {
	for _, m := range b.In(Waiting) {
		held := slices.ContainsFunc(b.predecessors(m), func(p *Message) bool {
			return p.state == Waiting || !b.Settings.Continue && !p.skipped
		})
		if due := m.due.Equal(m.sent) || b.After(m.due); due && !held && b.Before(m.until) {
			rule := Arrives
			if slices.ContainsFunc(b.predecessors(m), func(p *Message) bool { return p.skipped }) {
				rule = Resumes
			}
			b.Reportf(rule, "%s withholds %v", b.Name, m)
		}
	}
}
