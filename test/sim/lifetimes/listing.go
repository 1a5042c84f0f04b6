package lifetimes

import "time"

// Listed is what the nodes say about a stored message.
type Listed struct {
	State   State
	Bytes   int
	Expires time.Time
}

func (l Listed) expiresBefore(t time.Time) bool { return !l.Expires.IsZero() && l.Expires.Before(t) }

// CheckListing requires a reason for each difference between the history and a listing by sequence number. It then
// adopts the listing, so that one fault is reported once.
func (b *Mailbox) CheckListing(listing map[uint64]Listed) {
	for seq := range listing {
		if m := b.Find(seq); m == nil || m.state == gone {
			b.Reportf(Leaves, "%s lists the message %d", b.Name, seq)
		}
	}
	b.noteHeldUp()
	for _, m := range b.In(Waiting, Dead, Retained) {
		listed, found := listing[m.Seq]
		m.bytes = listed.Bytes
		switch {
		case !found:
			b.checkRemoval(m)
			b.noteGap(m)
			m.state = gone
		case listed.State == Dead && m.state == Waiting:
			b.checkDeath(m)
		case listed.State != m.state:
			b.Reportf(Leaves, "%s lists %v as %s", b.Name, m, listed.State)
			m.state = listed.State
		case m.state == Waiting && !m.requeued && listed.Expires.After(m.latestExpiry.Add(slack)):
			b.Reportf(Expires, "%s keeps %v until %v", b.Name, m, listed.Expires)
			m.latestExpiry = listed.Expires
		case m.state == Waiting && !m.requeued && listed.expiresBefore(m.until.Add(-slack)):
			b.Reportf(Expires, "%s keeps %v only until %v", b.Name, m, listed.Expires)
			m.until = listed.Expires
		}
	}
	b.noteSkipped()
	b.room.retained, b.room.unacknowledged = false, false
}

func (b *Mailbox) checkRemoval(m *Message) {
	mustBeDead := m.state == Waiting && m.TTL == 0 && b.Before(m.until.Add(b.Settings.deadKeep()))
	switch {
	case m.state == Retained && b.room.retained:
		b.OnCase(GaveWay)
	case m.unacknowledged() && b.room.unacknowledged:
	case b.Before(m.until), mustBeDead && m.handedBack:
		b.Reportf(Stays, "%s has lost %v", b.Name, m)
	case mustBeDead && b.isBehindFailure(m):
		b.Reportf(KeepsPlace, "%s has deleted %v", b.Name, m)
	}
}

func (b *Mailbox) checkDeath(m *Message) {
	switch {
	case m.refused && !b.mustOpen(m):
	case b.Before(m.until):
		b.Reportf(Lives, "%v in %s is dead, although no handler has failed", m, b.Name)
	case m.handedBack, m.requeued, m.refused:
	case m.mayDie:
		b.OnCase(DiedInPlace)
	default:
		b.Reportf(Lives, "%v in %s is dead, although it has expired unseen", m, b.Name)
	}
	died := earlier(m.until, b.Now())
	b.enter(m, Dead, died.Add(b.Settings.deadKeep()))
	m.since = died
}

// CheckReplay checks the sequence numbers that a replay from a position has yielded. stopped says whether it ended with
// position_gone.
func (b *Mailbox) CheckReplay(from uint64, yielded []uint64, stopped bool) {
	for _, m := range b.messages {
		switch {
		case m.Seq < from:
		case len(yielded) > 0 && yielded[0] == m.Seq:
			yielded = yielded[1:]
		case len(yielded) == 0 && stopped && (m.state == gone || !b.Before(m.until)):
			b.OnCase(ReplayStopped)
			return
		case m.lost && b.Settings.Keep > 0, m.state != gone && b.Before(m.until):
			b.Reportf(Replays, "a replay of %s from %d has left out %v", b.Name, from, m)
			return
		}
	}
	if stopped || len(yielded) > 0 {
		b.Reportf(Replays, "a replay of %s from %d has invented a gap or the messages %v", b.Name, from, yielded)
	}
}
