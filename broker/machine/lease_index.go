package machine

import (
	"math"

	"github.com/sealmq/sealmq/storage"
)

// leases indexes the active leases of a mailbox. Most mailboxes have one or two, so the maps exist only when there are
// many. A pointer to a lease is valid until one is added or removed.
type leases struct {
	all []lease // in any order
	// Both are nil until there are more than fewLeases, and again when there are none.
	byID     map[[8]byte]int  // index in all
	attempts map[[16]byte]int // how many leases have an attempt id

	room [2]lease // the initial backing array of all
}

const fewLeases = 8

// lease is a lease that still holds messages. Those in the queue are between first and last, which may be further apart
// than necessary. If there are none, first is above last.
type lease struct {
	id                [8]byte
	principal         [16]byte
	receiver, attempt [16]byte
	first, last       uint64
	count             uint64
}

// index returns where a lease is in all, -1 if it holds nothing.
func (ls *leases) index(id [8]byte) int {
	if ls.byID != nil {
		if i, ok := ls.byID[id]; ok {
			return i
		}
		return -1
	}
	for i := range ls.all {
		if ls.all[i].id == id {
			return i
		}
	}
	return -1
}

func (ls *leases) has(id [8]byte) bool { return ls.index(id) >= 0 }

// ofAttempt returns the leases with an attempt id. The zero id has none.
func (ls *leases) ofAttempt(attempt [16]byte) (found []*lease) {
	if attempt == [16]byte{} || ls.attempts != nil && ls.attempts[attempt] == 0 {
		return nil
	}
	for i := range ls.all {
		if ls.all[i].attempt == attempt {
			found = append(found, &ls.all[i])
		}
	}
	return found
}

// addMessages records messages that a lease holds from now on, parked or in the queue.
func (ls *leases) addMessages(l *storage.PageLease, s seqSpan, parked bool) {
	i := ls.index(l.ID)
	if i < 0 {
		i = len(ls.all)
		ls.add(lease{id: l.ID, principal: l.Principal, receiver: l.Receiver, attempt: l.Attempt, first: math.MaxUint64})
	}
	have := &ls.all[i]
	if !parked {
		have.first = min(have.first, s.first)
		have.last = max(have.last, s.last)
	}
	have.count += s.count()
}

func (ls *leases) add(l lease) {
	if len(ls.all) == 0 {
		ls.all = ls.room[:0]
	}
	ls.all = append(ls.all, l)
	if ls.byID == nil {
		if len(ls.all) <= fewLeases {
			return
		}
		ls.byID = map[[8]byte]int{}
		ls.attempts = map[[16]byte]int{}
	}
	for i := len(ls.byID); i < len(ls.all); i++ {
		ls.byID[ls.all[i].id] = i
		ls.attempts[ls.all[i].attempt]++
	}
}

// removeMessages records messages that a lease no longer holds.
func (ls *leases) removeMessages(id [8]byte, n uint64) {
	i := ls.index(id)
	if i < 0 {
		return
	}
	ls.all[i].count -= n
	if ls.all[i].count == 0 {
		ls.remove(i)
	}
}

// remove puts the last lease in the place of the one at i.
func (ls *leases) remove(i int) {
	l, last := &ls.all[i], len(ls.all)-1
	if ls.byID != nil {
		if last == 0 {
			*ls = leases{}
			return
		}
		ls.byID[ls.all[last].id] = i
		delete(ls.byID, l.id)
		ls.attempts[l.attempt]--
		if ls.attempts[l.attempt] == 0 {
			delete(ls.attempts, l.attempt)
		}
	}
	*l = ls.all[last]
	ls.all = ls.all[:last]
}

// heldBy returns bounds for the queued messages that are leased to a principal's receiver. The zero principal matches
// all principals. If there are no such messages, first is greater than last.
func (ls *leases) heldBy(receiver, principal [16]byte) (first, last uint64) {
	first = storage.PageSeqs
	last = 0
	found := false
	for _, l := range ls.all { // in any order: bounds do not depend on it
		if l.receiver != receiver || principal != [16]byte{} && l.principal != principal {
			continue
		}
		if !found {
			first = l.first
			last = l.last
			found = true
		}
		first = min(first, l.first)
		last = max(last, l.last)
	}
	return first, last
}

// lastSeq returns a number above which nothing is leased.
func (ls *leases) lastSeq() (last uint64) {
	for _, l := range ls.all { // in any order
		last = max(last, l.last)
	}
	return last
}
