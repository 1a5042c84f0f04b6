package machine

import (
	"math"

	"github.com/sealmq/sealmq/storage"
)

// picking iterates over a mailbox's ready messages in sequence order. The caller must change the state of the messages
// that nextReady returns before calling it again.
type picking struct {
	mailbox *mailbox
	rows    mailboxRows
	keys    epochRange // only messages of these epochs count
	fresh   uint64     // every ready message of these epochs below it was leased before
}

// startPicking begins a search for the ready messages of some key epochs, from the lowest number that may be fresh.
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

// nextInQueue returns the lowest range of ready messages in the queue, all returned or all fresh and within one page,
// and whether there is one. limit bounds the number of fresh messages.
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

// Ready messages are leased from the highest priority to the lowest, and oldest first within a priority. Messages of
// normal priority stay in the queue. The others are parked, with an index for each priority.
//
// So that no priority starves, the mailbox counts for each one how many messages of higher priorities were leased while
// it had a message for the same receiver. When that count reaches MaxPassedOver, the priority gets a turn of one
// message. If several priorities are due, the lowest goes first, because its turn does not count against the others.

// byRank lists the priorities from the highest to the lowest.
var byRank = [...]storage.Priority{
	storage.PriorityUrgent, storage.PriorityHigh, storage.PriorityNormal, storage.PriorityLow,
}

// passedOver counts, for each priority, the messages of higher priorities that have overtaken it. A count is zero while
// its priority has no ready message.
type passedOver [len(byRank)]uint8

func passedOverOf(s *storage.PassedOver) passedOver {
	return passedOver{
		storage.PriorityHigh: uint8(s.High), storage.PriorityNormal: uint8(s.Normal), storage.PriorityLow: uint8(s.Low),
	}
}

func (p passedOver) row() storage.PassedOver {
	return storage.PassedOver{
		High: uint64(p[storage.PriorityHigh]), Normal: uint64(p[storage.PriorityNormal]),
		Low: uint64(p[storage.PriorityLow]),
	}
}

// hasPriorities reports whether priorities can affect the next lease.
func (mb *mailbox) hasPriorities() bool {
	return mb.passed != passedOver{} || mb.counts.parked.Ready > 0 && mb.readyPrioritized() > 0
}

// readyPrioritized counts the ready messages whose priority is not normal.
func (mb *mailbox) readyPrioritized() uint64 {
	return mb.features.Low + mb.features.High + mb.features.Urgent
}

// readyCount returns the count of ready messages for a priority other than normal.
func (mb *mailbox) readyCount(priority storage.Priority) *uint64 {
	switch priority {
	case storage.PriorityLow:
		return &mb.features.Low
	case storage.PriorityHigh:
		return &mb.features.High
	}
	return &mb.features.Urgent
}

// readyParked counts the parked messages of a priority that are ready.
func (mb *mailbox) readyParked(priority storage.Priority) uint64 {
	if priority == storage.PriorityNormal {
		return mb.counts.parked.Ready - mb.readyPrioritized()
	}
	return *mb.readyCount(priority)
}

// countPriorities updates the counts by priority for a change of state. The other counts must be up to date. m is nil
// for queued messages.
func (mb *mailbox) countPriorities(m *parkedMessage, from, to storage.SpanState) {
	if m != nil && m.rules.Priority != storage.PriorityNormal {
		ready := mb.readyCount(m.rules.Priority)
		if from == storage.SpanReturned {
			*ready--
		}
		if to == storage.SpanReturned {
			*ready++
		}
	}
	if mb.passed == (passedOver{}) {
		return
	}
	for _, priority := range byRank {
		ready := mb.readyParked(priority)
		if priority == storage.PriorityNormal {
			ready = mb.epochs.countReady() - mb.readyPrioritized()
		}
		if ready == 0 {
			mb.passed[priority] = 0
		}
	}
}

// candidate is the next messages of a priority that a receiver could get.
type candidate struct {
	priority storage.Priority
	page     *page
	seqs     seqSpan
	lane     storage.Lane
	passes   bool // the messages go ahead of one in a retry lane
}

// pickByPriority leases messages until the command has enough, or no more are ready.
func (op *leasing) pickByPriority() {
	mb := op.mailbox
	for op.left > 0 && !op.full && op.rows.err == nil {
		var room [len(byRank)]candidate
		all, turn := room[:0], 0
		for _, priority := range byRank {
			if c := op.nextOf(priority); c.page != nil {
				if mb.passed[priority] >= MaxPassedOver {
					turn = len(all)
				}
				all = append(all, c)
			}
		}
		if len(all) == 0 {
			return
		}
		chosen := all[turn]
		lower := all[turn+1:]
		limit := uint64(math.MaxUint32)
		for _, c := range lower {
			limit = min(limit, uint64(MaxPassedOver-mb.passed[c.priority]))
		}
		if turn > 0 {
			limit = 1
		}
		chosen.seqs.last = min(chosen.seqs.last, chosen.seqs.first+limit-1)
		leased, highest := op.leased, op.highest
		op.leaseRange(chosen.page, chosen.seqs)
		if chosen.priority != storage.PriorityNormal {
			op.highest = highest // A message that overtakes a backlog is no reason to park the backlog.
		}
		if n := op.leased - leased; n > 0 { // Otherwise the messages had expired, or the next one was too large.
			mb.passed[chosen.priority] = 0
			for _, c := range lower {
				mb.passed[c.priority] += uint8(n)
			}
			if op.lanes {
				mb.countLaneTurn(&chosen, n)
				op.pickFollowers(chosen.page.parked)
			}
		}
	}
}

// nextOf returns the next messages of one priority. The candidate's page is nil if there are none.
func (op *leasing) nextOf(priority storage.Priority) candidate {
	if op.lanes {
		return op.nextByLanes(priority)
	}
	return op.candidateWith(priority, op.mailbox.nextParkedOf(op.rows, op.keys, priority))
}

// candidateWith returns the parked message m, which may be nil, unless the queue has earlier ones of its priority.
func (op *leasing) candidateWith(priority storage.Priority, m *parkedMessage) candidate {
	var inQueue seqSpan
	var ok bool
	if priority == storage.PriorityNormal {
		inQueue, ok = op.nextInQueue(op.left)
	}
	p, seqs := op.chooseEarlier(m, inQueue, ok)
	return candidate{priority: priority, page: p, seqs: seqs}
}

// nextParked returns the ready parked message of some key epochs that has the lowest number, whatever its priority. It
// returns nil if there is none.
func (mb *mailbox) nextParked(rows mailboxRows, keys epochRange) (next *parkedMessage) {
	if mb.counts.parked.Ready == 0 {
		return nil
	}
	for _, priority := range byRank {
		if m := mb.nextParkedOf(rows, keys, priority); m != nil && (next == nil || m.seq() < next.seq()) {
			next = m
		}
	}
	return next
}
