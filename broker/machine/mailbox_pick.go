package machine

import "github.com/sealmq/sealmq/storage"

// picking iterates over a mailbox's ready messages in sequence order. The caller must change the state of the messages
// that nextReady returns before calling it again.
type picking struct {
	mailbox *mailbox
	rows    mailboxRows
	keys    epochRange // only messages of these epochs count
	fresh   uint64     // every ready message of these epochs below it was leased before
}

func (mb *mailbox) startPicking(rows mailboxRows, keys epochRange) picking {
	return picking{mb, rows, keys, max(mb.epochs.firstFresh(keys), mb.queue.head)}
}

// nextReady returns the next range of ready messages and its page, or a nil page at the end. The messages are either
// all returned or all fresh, and there are at most limit fresh ones.
func (p *picking) nextReady(limit uint64) (*page, seqSpan) {
	s, ok := p.nextInQueue(limit)
	return p.chooseEarlier(p.mailbox.nextParked(p.rows, p.keys), s, ok)
}

// chooseEarlier returns the parked message m or the messages s of the queue, whichever has the lower number. m may be
// nil, and s counts only if ok is set.
func (p *picking) chooseEarlier(m *parkedMessage, s seqSpan, ok bool) (*page, seqSpan) {
	switch {
	case m != nil && (!ok || m.seq() < s.first):
		return &m.page, seqSpan{m.seq(), m.seq()}
	case !ok || p.rows.err != nil:
		return nil, s
	}
	return p.mailbox.queue.loadPage(p.rows, pageOf(s.first)), s
}

func (p *picking) nextInQueue(limit uint64) (seqSpan, bool) {
	back, hasBack := p.mailbox.epochs.firstReturned(p.keys)
	fresh, hasFresh := p.nextFresh(limit)
	if hasBack && (!hasFresh || back.first < fresh.first) {
		return cutBefore(back, fresh.first, hasFresh), true
	}
	return cutBefore(fresh, back.first, hasBack), hasFresh
}

// cutBefore shortens s to end with its page and, if limited is set, before a number.
func cutBefore(s seqSpan, before uint64, limited bool) seqSpan {
	s.last = min(s.last, s.first|(storage.PageSeqs-1))
	if limited && before > s.first {
		s.last = min(s.last, before-1)
	}
	return s
}

// nextFresh returns the next messages that were never leased, all in one page, from p.fresh on, and moves p.fresh to
// the first of them.
func (p *picking) nextFresh(limit uint64) (seqSpan, bool) {
	mb := p.mailbox
	if !mb.epochs.anyFresh(p.keys) {
		return seqSpan{}, false // otherwise the loop would read all messages of other epochs
	}
	for p.fresh < mb.queue.next && p.rows.err == nil {
		in := mb.queue.loadPage(p.rows, pageOf(p.fresh))
		span := in.spanAt(in.offset(p.fresh), in.offset(min(in.end(), mb.queue.next-1)))
		if span.State != spanFresh {
			p.fresh = in.seq(span.Last) + 1
			continue
		}
		gap := seqSpan{p.fresh, min(in.seq(span.Last), p.fresh+limit-1)}
		mb.queue.readAddresses(p.rows, in)
		if p.rows.err != nil {
			break
		}
		found, ok := in.firstOf(p.keys, gap)
		if ok {
			p.fresh = found.first
			return found, true
		}
		p.fresh = gap.last + 1
	}
	return seqSpan{}, false
}
