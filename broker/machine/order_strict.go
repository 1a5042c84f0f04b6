package machine

import (
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// A strict mailbox behaves like one ordering key, but its messages stay where they are, so that the setting also covers
// messages that were stored earlier. Instead, the mailbox leases messages only while none is leased, and only from its
// oldest one on.

// leaseCut records that a message was returned from a lease, which must now return its later messages too.
type leaseCut struct {
	lease [8]byte
	seq   uint64
}

// isCut reports whether the current command has returned a message below seq from a lease.
func (order *ordering) isCut(lease [8]byte, seq uint64) bool {
	return slices.ContainsFunc(order.cuts, func(c leaseCut) bool { return c.lease == lease && c.seq < seq })
}

// strictlyBlocked reports whether the first message of a strict mailbox cannot be leased.
func (mb *mailbox) strictlyBlocked() bool {
	return mb.counts.leased > 0 || mb.features.Order.StrictDead != 0 || mb.features.Order.StrictDelayed != 0
}

// walkStrictOrder calls fn with the messages that have a place in strict order, oldest first, until fn returns false.
// Each call has messages of one page that are in one state. It reads up to ahead parked messages at a time.
func (mb *mailbox) walkStrictOrder(rows mailboxRows, ahead int, fn func(p *page, span storage.Span) bool) {
	order := mb.orderState()
	found := false
	mb.walkLive(rows, max(order.strictFrom, 1), ahead, func(p *page, span storage.Span) bool {
		if !mb.hasStrictPlace(p, span) {
			// A marked message may have died before the mailbox was set to pass dead letters.
			if p.parked != nil && p.parked.afterGap && !p.parked.skipped {
				mb.addGap(rows, nil, p.parked.seq())
			}
			return true
		}
		if !found {
			order.strictFrom = p.seq(span.First)
			found = true
		}
		return fn(p, span)
	})
	if !found {
		order.strictFrom = mb.queue.next
	}
}

// hasStrictPlace reports whether the live messages of a span have a place in strict order.
func (mb *mailbox) hasStrictPlace(p *page, span storage.Span) bool {
	if span.State == storage.SpanDead {
		return !mb.settings.passDead && (p.parked == nil || !p.parked.skipped)
	}
	return span.State != storage.SpanPiece
}

// countStrictDead returns how many dead letters have a place in strict order.
func (mb *mailbox) countStrictDead() uint64 {
	if mb.settings.passDead {
		return 0
	}
	return mb.counts.dead - mb.features.Order.Skipped
}

// countStrictPlaces returns how many messages have a place in strict order.
func (mb *mailbox) countStrictPlaces() uint64 {
	c := &mb.counts
	return mb.epochs.countReady() + c.leased + c.delayed + c.parked.Behind + mb.countStrictDead()
}

// walkLive is walkStrictOrder for all live messages and pieces from a number on.
func (mb *mailbox) walkLive(rows mailboxRows, seq uint64, ahead int, fn func(p *page, span storage.Span) bool) {
	// A search in a wide range visits every changed message, so the range starts narrow.
	width := uint64(ahead) + 16
	for seq < mb.queue.next && rows.err == nil {
		last, parked := mb.queue.head-1, true
		if seq > last {
			p := mb.queue.loadPage(rows, pageOf(seq))
			span := p.spanAt(p.offset(seq), p.offset(min(p.end(), mb.queue.next-1)))
			last = p.seq(span.Last)
			parked = span.State == storage.SpanDone
			if !parked && !fn(p, span) {
				return
			}
		}
		if parked && mb.counts.parked.Any() {
			last = min(last, seq+width)
			width = min(width*16, mb.queue.next)
			some := mb.parked.listBetween(rows, seq, last, ahead)
			for _, m := range some {
				m = mb.parked.latestCopy(m)
				if !m.isDone() && !fn(&m.page, *m.span()) {
					return
				}
			}
			if len(some) == ahead {
				last = some[ahead-1].seq()
				ahead = max(ahead, parkedReadAhead)
			}
		}
		seq = last + 1
	}
}

// findStrictFront records whether the first message of a strict mailbox is delayed or dead. It also notes the end
// of a strict lease.
func (mb *mailbox) findStrictFront(rows mailboxRows) {
	var dead, delayed uint64
	c := &mb.counts
	if run := &mb.features.Order.StrictRun; *run != 0 && (!mb.settings.strict || c.leased == 0) {
		*run = 0
		mb.dirty = true
	}
	if mb.settings.strict && c.leased == 0 && (c.delayed > 0 || mb.countStrictDead() > 0) {
		mb.walkStrictOrder(rows, 1, func(p *page, span storage.Span) bool {
			switch span.State {
			case storage.SpanDead:
				dead = p.seq(span.First)
				mb.noteSkippable(rows, p.parked)
			case storage.SpanDelayed:
				delayed = p.seq(span.First)
			}
			return false
		})
	}
	if counts := &mb.features.Order; counts.StrictDead != dead || counts.StrictDelayed != delayed {
		if counts.StrictDead != 0 && mb.settings.strict && rows.level >= levelOrderGaps {
			mb.endStall(rows, nil)
		}
		counts.StrictDead = dead
		counts.StrictDelayed = delayed
		mb.dirty = true
	}
	if until := &mb.features.Order.StrictStalledUntil; *until != 0 &&
		(!mb.settings.strict || mb.countStrictPlaces() == 0) {
		*until = 0
		mb.dirty = true
	}
}

// leadsLease reports whether a leased span of a strict mailbox was the start of its lease when the command began.
func (mb *mailbox) leadsLease(rows mailboxRows, p *page, span storage.Span) bool {
	id := p.Leases[span.Ref].ID
	seq := p.seq(span.First)
	if mb.touchOrder(rows).isCut(id, seq) {
		return false
	}
	if p.IsSpilled(span) { // It was leased before the mailbox became strict, so only its key orders it.
		return !mb.followsInLease(rows, p.parked)
	}
	leads := true
	mb.eachSpanOfLease(rows, &mb.leases.all[mb.leases.index(id)], func(p *page, s storage.Span) {
		leads = leads && p.seq(s.First) >= seq
	})
	return leads
}

// cutStrictLeases returns the messages that follow a returned message in its lease.
func (mb *mailbox) cutStrictLeases(rows mailboxRows) {
	order := mb.order
	for i := 0; i < len(order.cuts) && rows.err == nil; i++ {
		cut := order.cuts[i]
		at := mb.leases.index(cut.lease)
		if at < 0 {
			continue
		}
		var later []SeqRange
		mb.eachSpanOfLease(rows, &mb.leases.all[at], func(p *page, s storage.Span) {
			if p.seq(s.First) > cut.seq {
				later = append(later, SeqRange{p.seq(s.First), uint32(s.Last-s.First) + 1})
			}
		})
		mb.changeRanges(rows, new(Outcome), later, CodeLeaseLost, func(p *page, span storage.Span) Code {
			mb.returnSpan(rows, p, span, mb.stateAfter(rows, span, settlement{unattempted: !order.lost}))
			return CodeOK
		})
	}
	order.cuts = order.cuts[:0]
}
