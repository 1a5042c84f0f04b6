package machine

import (
	"encoding/binary"
	"slices"
)

// lookahead reads the queues that a mailbox's next messages will need into [packedQueues]. It is for a backlog whose
// queues are not packed, because there are too many, or because the node has restarted.
//
// The store sorts the queues by key, so a drain needs them in random order, and each search reads a block of every
// file. A lookahead lists the keys of a window of sequence numbers, and then reads them in sorted order, so that many
// searches share a block. It takes a short step after each command, and changes nothing but how long commands take.
type lookahead struct {
	position uint64 // the highest sequence number that the last lease has got
	credit   int    // how many keys it may read; each leased message adds to it
	found    int    // how many queues came from the store since the window began, on demand or ahead

	next, end uint64   // the part of the window whose keys are not listed yet
	window    uint64   // the length of the window
	keys      []uint64 // to be read; they are sorted once all are listed
	putsSince int      // packedQueues.puts when the window began
}

const (
	// maxWindow bounds the memory of the keys, and the millisecond or two that it takes to sort them.
	maxWindow = 32 << 10
	minWindow = 16
	// creditPerMessage lets a lookahead finish a window while the receivers get a third of it, if steps can spend it.
	creditPerMessage = 4
	// maxSavedSteps bounds the credit, which the commands of one entry could otherwise spend at once.
	maxSavedSteps = 4
	// rowsPerCredit is how many messages can be listed in the time that it takes to read one queue.
	rowsPerCredit = 16
	// minFound is how many queues must have come from the store for another window to begin.
	minFound = 4
)

// maxStepCredit bounds a step, during which the group applies nothing else, to a millisecond or two. Tests lower it.
var maxStepCredit = 128

// noteLease records how far a lease has got, and pays for the next steps.
func (a *lookahead) noteLease(highest uint64, messages int) {
	if highest > 0 {
		a.position = highest
		a.credit = min(a.credit+creditPerMessage*messages, maxSavedSteps*maxStepCredit)
	}
}

// stepLookahead does the next part of the mailbox's lookahead, if it has credit.
func (mb *mailbox) stepLookahead(rows mailboxRows) {
	a := &mb.order.ahead
	credit := min(a.credit, maxStepCredit)
	a.credit -= credit
	if credit == 0 || rows.queues.capacity() == 0 {
		return
	}
	if a.next == a.end && len(a.keys) == 0 {
		a.beginWindowIfDue(&rows.queues)
	}
	if a.next < a.end {
		mb.listKeysAhead(rows, uint64(credit*rowsPerCredit))
	} else if len(a.keys) > 0 {
		mb.readQueuesAhead(rows, credit)
	}
}

// beginWindowIfDue begins a window if queues were missing, and the receivers have reached the second half of the last
// window. It shortens the window if the queues of all mailboxes together could push each other out before their use.
func (a *lookahead) beginWindowIfDue(queues *packedQueues) {
	if a.end < a.position || a.end-a.position > 2*maxWindow { // The receivers have passed it, or have gone back.
		a.next = a.position
		a.end = a.position
	}
	if a.found < minFound || a.end-a.position > a.window/2 {
		return
	}
	switch turnover := queues.puts - a.putsSince; {
	case turnover > queues.capacity()/2:
		a.window /= 2
	case turnover < queues.capacity()/4:
		a.window *= 2
	}
	a.window = min(max(a.window, minWindow), maxWindow)
	a.end += a.window
	a.found = 0
	a.putsSince = queues.puts
}

// listKeysAhead lists the missing queues of the window's next sequence numbers.
func (mb *mailbox) listKeysAhead(rows mailboxRows, count uint64) {
	a := &mb.order.ahead
	first := a.next
	a.next = min(first+count, a.end)
	rows.recordError(rows.parkedRows.KeysFrom(rows.mailbox, first, a.next-1, func(key [8]byte) {
		if !mb.isQueueInMemory(rows, key) {
			a.keys = append(a.keys, binary.BigEndian.Uint64(key[:]))
		}
	}))
	if a.next == a.end {
		slices.Sort(a.keys)
		a.keys = slices.Compact(a.keys)
	}
}

// readQueuesAhead reads the next of the listed queues, and packs them. The store has every change of a queue that is
// not in memory.
func (mb *mailbox) readQueuesAhead(rows mailboxRows, count int) {
	a := &mb.order.ahead
	count = min(count, len(a.keys))
	var room [packedSeqs]uint64
	for _, number := range a.keys[:count] {
		var key [8]byte
		binary.BigEndian.PutUint64(key[:], number)
		if mb.isQueueInMemory(rows, key) {
			continue
		}
		row, seqs, err := rows.parkedRows.QueueStart(rows.mailbox, key, room[:])
		if rows.foundRow(err) {
			rows.queues.put(rows.mailbox, key, row, seqs)
			a.found++
		}
	}
	a.keys = a.keys[count:]
	if len(a.keys) == 0 {
		a.keys = nil
	}
}

// isQueueInMemory reports whether the queue of a key is in use or packed.
func (mb *mailbox) isQueueInMemory(rows mailboxRows, key [8]byte) bool {
	return mb.order.keys[key] != nil || rows.queues.has(rows.mailbox, key)
}
