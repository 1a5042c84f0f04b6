package machine

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// When the cluster removes a message whose key has other messages, it leaves a gap. The next message of the key gets a
// mark, which every delivery of it reports. Only an ack ends a mark: a marked message that leaves its key in any other
// way hands the mark on. If there is no next message, the gap stays open until one is stored. A strict mailbox counts
// as one key.

// gap is a place in a key, after which the first message gets a mark when the command ends.
type gap struct {
	key   [8]byte // zero in a strict mailbox
	after uint64
}

// hasPlace reports whether the messages of a piece belong to a key, so that its later messages wait for them.
func (mb *mailbox) hasPlace(p *page, piece storage.Span) bool {
	if mb.settings.strict {
		return mb.hasStrictPlace(piece.State)
	}
	return p.aside != nil && p.aside.rules.Ordered && p.aside.turn != storage.DeadPassed
}

// noteRemoved is called before the cluster removes messages that nobody has acknowledged.
func (mb *mailbox) noteRemoved(rows mailboxRows, p *page, piece storage.Span) {
	if rows.level >= LevelOrderGaps && mb.hasPlace(p, piece) && !mb.isAloneInKey(rows, p) {
		mb.recordGap(rows, p, piece)
	}
}

// noteDisplaced is called before messages are dropped to make room for one with the given rules, which may be nil.
// That message has no place in its key yet, so noteRemoved does not see that it follows.
func (mb *mailbox) noteDisplaced(rows mailboxRows, p *page, piece storage.Span, by *storage.Rules) {
	if rows.level < LevelOrderGaps || !mb.hasPlace(p, piece) || !mb.isAloneInKey(rows, p) {
		return
	}
	if mb.settings.strict || by != nil && by.Ordered && by.Key == p.aside.rules.Key {
		mb.recordGap(rows, p, piece)
	}
}

// isAloneInKey reports whether a message that has a place in a key is the only one there.
func (mb *mailbox) isAloneInKey(rows mailboxRows, p *page) bool {
	if mb.settings.strict {
		return mb.countStrictPlaces() == 1
	}
	return mb.queueFor(rows, p.aside).count == 1
}

// recordGap counts the messages of a piece as missing from their key, and adds the gap that they leave.
func (mb *mailbox) recordGap(rows mailboxRows, p *page, piece storage.Span) {
	gaps := &mb.features.Gaps
	gaps.Removed += uint64(piece.Last-piece.First) + 1
	gaps.LastSeq, gaps.LastMillis = p.seq(piece.Last), uint64(rows.now)
	mb.addGap(rows, p.orderRules(), gaps.LastSeq)
}

// orderRules returns the rules of a parked message, and nil for a page of the line.
func (p *page) orderRules() *storage.Rules {
	if p.aside == nil {
		return nil
	}
	return &p.aside.rules
}

// noteLeaving is called before messages end, or are passed as dead letters.
func (mb *mailbox) noteLeaving(rows mailboxRows, p *page, piece storage.Span, acked bool) {
	if rows.level < LevelOrderGaps {
		return
	}
	m := p.aside
	if stalls(piece, m) && mb.hasPlace(p, piece) {
		mb.endStall(rows, m)
	}
	if m != nil && m.afterGap && !acked && (mb.settings.strict || mb.hasPlace(p, piece)) {
		mb.addGap(rows, &m.rules, m.seq())
	}
}

// addGap records a gap after a sequence number, if a message with these rules has a key. rules may be nil.
func (mb *mailbox) addGap(rows mailboxRows, rules *storage.Rules, after uint64) {
	g := gap{after: after}
	if !mb.settings.strict {
		if rules == nil || !rules.Ordered {
			return
		}
		g.key = rules.Key
	}
	order := mb.ordered(rows)
	order.gaps = append(order.gaps, g)
}

// markGaps marks the message that follows each gap of the command.
func (mb *mailbox) markGaps(rows mailboxRows) {
	order := mb.order
	if open := &mb.features.Gaps.StrictOpen; *open != 0 && (*open < mb.line.next || !mb.settings.strict) {
		mb.addGap(rows, nil, *open-1)
		*open, mb.dirty = 0, true
	}
	if len(order.gaps) == 0 {
		return
	}
	slices.SortFunc(order.gaps, func(a, b gap) int {
		return cmp.Or(bytes.Compare(a.key[:], b.key[:]), cmp.Compare(a.after, b.after))
	})
	var marked uint64
	for i, g := range order.gaps {
		if mb.settings.strict && mb.settings.passDead {
			mb.unmarkPassed(rows, g.after)
		}
		switch {
		case rows.err != nil:
		case i > 0 && g.key == order.gaps[i-1].key && g.after < marked: // The same message follows both gaps.
		case mb.settings.strict:
			marked = mb.markInStrictOrder(rows, g.after)
		default:
			marked = mb.markInQueue(rows, g)
		}
	}
	order.gaps, mb.dirty = nil, true
}

// unmarkPassed takes the mark from a dead letter that strict order has passed, so that it is handed on only once.
func (mb *mailbox) unmarkPassed(rows mailboxRows, seq uint64) {
	if m := mb.aside.get(rows, seq); m != nil && m.afterGap && m.span().State == storage.SpanDead {
		m.afterGap = false
		mb.aside.put(rows, m)
	}
}

// markInQueue marks the message of an ordering key that follows a gap, and returns its number. If there is none, it
// leaves the gap open and returns the mailbox's next number.
func (mb *mailbox) markInQueue(rows mailboxRows, g gap) uint64 {
	seq, ok := mb.queueOf(rows, g.key).findAfter(rows, &mb.aside, g.after)
	if !ok {
		mb.features.Gaps.OpenKeys.Add(g.key)
		return mb.line.next
	}
	mb.markMessage(rows, seq)
	return seq
}

// markInStrictOrder is markInQueue for a strict mailbox. It parks the message, because the line has no marks.
func (mb *mailbox) markInStrictOrder(rows mailboxRows, after uint64) uint64 {
	seq := mb.line.next
	mb.walkLive(rows, after+1, 1, func(p *page, piece storage.Span) bool {
		if !mb.hasStrictPlace(piece.State) {
			return true
		}
		seq = p.seq(piece.First)
		if p.aside == nil {
			piece.Last = piece.First
			mb.parkPiece(rows, p, piece)
			mb.line.advance(rows)
		}
		mb.markMessage(rows, seq)
		return false
	})
	if seq == mb.line.next {
		mb.features.Gaps.StrictOpen = seq
	}
	return seq
}

func (mb *mailbox) markMessage(rows mailboxRows, seq uint64) {
	if m := mb.queued(rows, seq); m != nil {
		m.afterGap = true
		mb.aside.put(rows, m)
	}
}

// reportMarks updates the deliveries of a strict mailbox, whose messages the command may have marked after it leased
// them.
func (g *giving) reportMarks() {
	changed := g.mailbox.aside.changed
	for i := 0; i < len(g.outcome.Deliveries) && len(changed) > 0; i++ {
		d := &g.outcome.Deliveries[i]
		if m := changed[d.Seq]; m != nil {
			d.AfterGap = m.afterGap
		}
	}
}
