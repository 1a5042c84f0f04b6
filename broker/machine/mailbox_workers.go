package machine

import (
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// A receiver that says how many messages it handles at once is taken to handle the oldest ones that it holds. When it
// crashes, only these were attempted. It may hold messages under several leases, which run out one after the other.
//
// Under storage.BlameUnknown, all that were attempted have failed. For the other leases, see mailbox_suspects.go.

// lostReceivers are those of whose leases one runs out in the present command.
type lostReceivers struct {
	atWork   map[party][]seqSpan       // what each was handling
	aside    map[party][]*asideMessage // what each held aside when the first one was found
	compared map[party]bool            // the priorities of their messages were compared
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

// blame gives back the messages of a piece whose lease has run out.
func (l *lostReceivers) blame(mb *mailbox, rows mailboxRows, o *Outcome, p *page, piece storage.Span) {
	if p.aside != nil {
		mb.aside.put(rows, p.aside) // or a search for what the receiver holds would read and change a second copy
	}
	if rows.level >= LevelBlame {
		l.forgetWorkOrder(mb, rows, p.Leases[piece.Ref])
	}
	back := func(part storage.Span, f fate) {
		to := mb.after(rows, part, f)
		if to.State == storage.SpanDelayed && (o.Deadline == 0 || to.Due < o.Deadline) {
			o.Deadline = to.Due
		}
		mb.giveBack(rows, p, part, to)
	}
	blame := mb.blameOf(&p.Leases[piece.Ref])
	if blame == storage.BlameAlone { // the delay lets the messages go first that waited behind it
		back(piece, fate{failed: true, dueMillis: rows.now + int64(SettingsOf(mb.row)[SettingBackOff])})
		return
	}
	l.divide(mb, rows, p, piece, func(part storage.Span, atWork bool) {
		crashes := crashesAfter(part.Crashes, atWork && blame == storage.BlameShared)
		switch {
		case blame == storage.BlameUnknown:
			back(part, fate{failed: atWork, unattempted: !atWork})
		case blame == storage.BlameNone || !atWork || crashes < SuspectCrashes:
			// A message that seems to have waited may be the cause too, because acks of older ones may have been lost.
			back(part, fate{crashes: crashes, unattempted: !atWork})
		default:
			settings := SettingsOf(mb.row)
			for at := int(part.First); at <= int(part.Last); at++ {
				one := part
				one.First, one.Last = uint8(at), uint8(at)
				delay := scatter(mb.row.ID, p.seq(one.First), crashes,
					settings[SettingBackOff], settings[SettingBackOffMost])
				back(one, fate{crashes: crashes, failed: crashes > freeCrashes, dueMillis: rows.now + delay})
			}
		}
	})
}

// divide calls fn with the parts of a piece that is under a lease that has run out: those that the receiver was
// handling, and those that only waited.
func (l *lostReceivers) divide(
	mb *mailbox, rows mailboxRows, p *page, piece storage.Span, fn func(part storage.Span, atWork bool),
) {
	if p.Leases[piece.Ref].Workers == 0 {
		fn(piece, true)
		return
	}
	atWork := l.of(mb, rows, p.Leases[piece.Ref])
	for first := int(piece.First); first <= int(piece.Last) && rows.err == nil; {
		part, seq := piece, p.seq(uint8(first))
		part.First = uint8(first)
		working := false
		for _, s := range atWork {
			if s.first <= seq && seq <= s.last {
				part.Last, working = min(part.Last, p.offset(min(s.last, p.end()))), true
			} else if seq < s.first && s.first <= p.seq(part.Last) {
				part.Last = p.offset(s.first - 1)
			}
		}
		first = int(part.Last) + 1
		fn(part, working)
	}
}

// of returns the numbers of the messages that a receiver was handling. The first time, it finds them, and notes in the
// receiver's other leases that none of their messages was among them.
func (l *lostReceivers) of(mb *mailbox, rows mailboxRows, lease storage.PageLease) []seqSpan {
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
		case mb.followsInLease(rows, p.aside):
		case left > 0:
			n := min(left, uint64(s.Last-s.First)+1)
			atWork = append(atWork, seqSpan{p.seq(s.First), p.seq(s.First) + n - 1})
			leases, left = append(leases, under.ID), left-n
		case under.Workers != 0 && under.Workers != storage.NoneAtWork && !slices.Contains(leases, under.ID):
			if under.Workers, p.dirty = storage.NoneAtWork, true; p.aside != nil {
				mb.aside.put(rows, p.aside)
			}
		}
	})
	l.atWork[who] = atWork
	return atWork
}

// eachHeld calls fn with all spans of messages that a receiver holds, in the order of their numbers.
func (l *lostReceivers) eachHeld(mb *mailbox, rows mailboxRows, who party, fn func(p *page, s storage.Span)) {
	if l.atWork == nil {
		l.atWork, l.aside = map[party][]seqSpan{}, map[party][]*asideMessage{}
		for _, m := range mb.asideUnder(rows, func(*storage.PageLease) bool { return true }) {
			of := partyOf(&m.Leases[m.span().Ref])
			l.aside[of] = append(l.aside[of], m)
		}
	}
	same := func(l *storage.PageLease) bool { return partyOf(l) == who }
	var aside []*asideMessage
	for _, m := range l.aside[who] {
		if m = mb.aside.current(m); m.span().State == storage.SpanLeased && same(&m.Leases[m.span().Ref]) {
			aside = append(aside, m)
		}
	}
	first, last := mb.leases.heldBy(who.receiver, who.principal)
	mb.leasedIn(rows, first, last, aside, same, fn)
}
