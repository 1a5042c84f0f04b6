package machine

import (
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// A receiver that says how many messages it handles at once is taken to handle the oldest ones that it holds. When it
// crashes, only these were attempted. It may hold messages under several leases, which run out one after the other.
//
// Under storage.BlameUnknown, all that were attempted have failed. The top of this file describes the other leases.

// lostReceivers caches, for one command, what the receivers whose leases have expired were handling.
type lostReceivers struct {
	atWork   map[party][]seqSpan        // what each was handling
	parked   map[party][]*parkedMessage // the parked messages of each, as of the first search
	compared map[party]bool             // the priorities of their messages were compared
}

type party struct{ principal, receiver [16]byte }

func partyOf(l *storage.PageLease) party { return party{l.Principal, l.Receiver} }

// blameOf returns how the expiry of a lease counts in this mailbox.
func (mb *mailbox) blameOf(l *storage.PageLease) storage.Blame {
	if mb.settings.expiryFails && l.Blame != storage.BlameAlone {
		return storage.BlameUnknown
	}
	return l.Blame
}

// blameSpan returns messages whose lease has expired to the mailbox, and counts a failure or a crash according to the
// lease's blame.
func (l *lostReceivers) blameSpan(mb *mailbox, rows mailboxRows, o *Outcome, p *page, span storage.Span) {
	if p.parked != nil {
		// Without this, a search for the receiver's messages would read and change a second copy.
		mb.parked.markChanged(rows, p.parked)
	}
	if rows.level >= LevelBlame {
		l.forgetWorkOrder(mb, rows, p.Leases[span.Ref])
	}
	back := func(part storage.Span, how settlement) {
		to := mb.stateAfter(rows, part, how)
		if to.State == storage.SpanDelayed && (o.Deadline == 0 || to.Due < o.Deadline) {
			o.Deadline = to.Due
		}
		mb.returnSpan(rows, p, part, to)
	}
	blame := mb.blameOf(&p.Leases[span.Ref])
	if blame == storage.BlameAlone { // the delay lets the messages go first that waited behind it
		back(span, settlement{failed: true, dueMillis: rows.now + int64(SettingsOf(mb.row)[SettingBackOff])})
		return
	}
	l.splitByWork(mb, rows, p, span, func(part storage.Span, atWork bool) {
		crashes := crashesAfter(part.Crashes, atWork && blame == storage.BlameShared)
		switch {
		case blame == storage.BlameUnknown:
			back(part, settlement{failed: atWork, unattempted: !atWork})
		case blame == storage.BlameNone || !atWork || crashes < SuspectCrashes:
			// A message that seems to have waited may be the cause too, because acks of older ones may have been lost.
			back(part, settlement{crashes: crashes, unattempted: !atWork})
		default:
			settings := SettingsOf(mb.row)
			for at := int(part.First); at <= int(part.Last); at++ {
				one := part
				one.First = uint8(at)
				one.Last = uint8(at)
				delay := suspectDelay(mb.row.ID, p.seq(one.First), crashes,
					settings[SettingBackOff], settings[SettingBackOffMost])
				back(one, settlement{crashes: crashes, failed: crashes > freeCrashes, dueMillis: rows.now + delay})
			}
		}
	})
}

// splitByWork calls fn with the parts of a span that is under a lease that has expired: those that the receiver was
// handling, and those that only waited.
func (l *lostReceivers) splitByWork(
	mb *mailbox, rows mailboxRows, p *page, span storage.Span, fn func(part storage.Span, atWork bool),
) {
	if p.Leases[span.Ref].Workers == 0 {
		fn(span, true)
		return
	}
	atWork := l.findAtWork(mb, rows, p.Leases[span.Ref])
	for first := int(span.First); first <= int(span.Last) && rows.err == nil; {
		part := span
		seq := p.seq(uint8(first))
		part.First = uint8(first)
		working := false
		for _, s := range atWork {
			if s.first <= seq && seq <= s.last {
				part.Last = min(part.Last, p.offset(min(s.last, p.end())))
				working = true
			} else if seq < s.first && s.first <= p.seq(part.Last) {
				part.Last = p.offset(s.first - 1)
			}
		}
		first = int(part.Last) + 1
		fn(part, working)
	}
}

// findAtWork returns the numbers of the messages that a receiver was handling. The first time, it finds them, and notes
// in the receiver's other leases that none of their messages was among them.
func (l *lostReceivers) findAtWork(mb *mailbox, rows mailboxRows, lease storage.PageLease) []seqSpan {
	who := partyOf(&lease)
	atWork, known := l.atWork[who]
	if known || lease.Workers == storage.NoneAtWork {
		return atWork
	}
	left := uint64(lease.Workers)
	var leases [][8]byte // that hold these messages
	l.eachHeld(mb, rows, who, func(p *page, s storage.Span) {
		under := &p.Leases[s.Ref]
		switch {
		case mb.followsInLease(rows, p.parked):
		case left > 0:
			n := min(left, uint64(s.Last-s.First)+1)
			atWork = append(atWork, seqSpan{p.seq(s.First), p.seq(s.First) + n - 1})
			leases = append(leases, under.ID)
			left -= n
		case under.Workers != 0 && under.Workers != storage.NoneAtWork && !slices.Contains(leases, under.ID):
			under.Workers = storage.NoneAtWork
			p.dirty = true
			if p.parked != nil {
				mb.parked.markChanged(rows, p.parked)
			}
		}
	})
	l.atWork[who] = atWork
	return atWork
}

// eachHeld calls fn with all spans of messages that a receiver holds, in the order of their numbers.
func (l *lostReceivers) eachHeld(mb *mailbox, rows mailboxRows, who party, fn func(p *page, s storage.Span)) {
	if l.atWork == nil {
		l.atWork = map[party][]seqSpan{}
		l.parked = map[party][]*parkedMessage{}
		for _, m := range mb.parkedUnderLeases(rows, func(*storage.PageLease) bool { return true }) {
			of := partyOf(&m.Leases[m.span().Ref])
			l.parked[of] = append(l.parked[of], m)
		}
	}
	same := func(l *storage.PageLease) bool { return partyOf(l) == who }
	var parked []*parkedMessage
	for _, m := range l.parked[who] {
		m = mb.parked.latestCopy(m)
		if m.span().State == storage.SpanLeased && same(&m.Leases[m.span().Ref]) {
			parked = append(parked, m)
		}
	}
	first, last := mb.leases.heldBy(who.receiver, who.principal)
	mb.eachLeasedSpan(rows, first, last, parked, same, fn)
}
