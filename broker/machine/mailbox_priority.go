package machine

import (
	"math"

	"github.com/sealmq/sealmq/storage"
)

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
}

// pickByPriority leases messages until the command has enough, or no more are ready.
func (op *leasing) pickByPriority() {
	mb := op.mailbox
	for op.left > 0 && !op.full && op.rows.err == nil {
		var room [len(byRank)]candidate
		all, turn := room[:0], 0
		for _, priority := range byRank {
			if p, seqs := op.nextOf(priority, op.left); p != nil {
				if mb.passed[priority] >= MaxPassedOver {
					turn = len(all)
				}
				all = append(all, candidate{priority, p, seqs})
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
		}
	}
}

// nextOf is [picking.nextReady] for the messages of one priority.
func (p *picking) nextOf(priority storage.Priority, limit uint64) (*page, seqSpan) {
	var inQueue seqSpan
	var ok bool
	if priority == storage.PriorityNormal {
		inQueue, ok = p.nextInQueue(limit)
	}
	return p.chooseEarlier(p.mailbox.nextParkedOf(p.rows, p.keys, priority), inQueue, ok)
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

// forgetWorkOrder is called when a lease expires. A receiver that holds messages of different priorities did not get
// them oldest first, so nobody knows which ones it was handling. All of them then count as being handled.
func (l *lostReceivers) forgetWorkOrder(mb *mailbox, rows mailboxRows, lease storage.PageLease) {
	who := partyOf(&lease)
	if lease.Workers == 0 || lease.Workers == storage.NoneAtWork || mb.counts.parked.Leased == 0 || l.compared[who] {
		return
	}
	if l.compared == nil {
		l.compared = map[party]bool{}
	}
	l.compared[who] = true
	var held uint // a bit for each priority
	l.eachHeld(mb, rows, who, func(p *page, _ storage.Span) {
		priority := storage.PriorityNormal
		if p.parked != nil {
			priority = p.parked.rules.Priority
		}
		held |= 1 << priority
	})
	if held&(held-1) == 0 {
		return
	}
	l.eachHeld(mb, rows, who, func(p *page, s storage.Span) {
		p.Leases[s.Ref].Workers = 0
		p.dirty = true
		if p.parked != nil {
			mb.parked.markChanged(rows, p.parked)
		}
	})
}
