package server

import (
	"bytes"
	"container/heap"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/machine"
)

// deadlines is how a leader remembers when messages in the mailboxes of one group come free: when a lease ends, or the
// delay of a message that was put off. It has at most one deadline for each mailbox, the earliest. When that has come,
// expireMailbox finds what is really due in the mailbox's rows, and pushes the next deadline.
//
// A mailbox that has nothing leased or put off any more is skipped. Otherwise a node with many mailboxes, whose
// messages are soon acknowledged, would read the rows of each of them once in the time of a lease. The memory that
// deadlines takes depends on how many mailboxes had something leased or put off of late, not on how many messages.
type deadlines struct {
	mu      sync.Mutex
	heap    deadlineHeap
	nearest map[[16]byte]nearest
	first   chan struct{} // closed by the next push; nil if nobody waits for that
}

// nearest is the next deadline of a mailbox.
type nearest struct {
	placedMillis int64 // the time under which the mailbox is in the heap
	holds        bool  // something is leased or put off
	dueMillis    int64 // the earliest deadline, if holds is true
}

// deadline is an element of the heap. It is outdated if nearest has another placedMillis for the mailbox.
type deadline struct {
	dueMillis int64
	mailbox   [16]byte
}

// push records that a lease or a delay in a mailbox may end at dueMillis. Only the earliest time is kept.
func (h *deadlines) push(mailbox [16]byte, dueMillis int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	known, found := h.nearest[mailbox]
	if !known.holds || dueMillis < known.dueMillis {
		known.holds, known.dueMillis = true, dueMillis
	}
	if !found || dueMillis < known.placedMillis {
		known.placedMillis = dueMillis
		heap.Push(&h.heap, deadline{dueMillis, mailbox})
	}
	if h.nearest == nil {
		h.nearest = map[[16]byte]nearest{}
	}
	h.nearest[mailbox] = known
	if h.first != nil {
		close(h.first)
		h.first = nil
	}
}

// whenNonEmpty returns a channel that is closed once there is a deadline. Only one goroutine may wait for that.
func (h *deadlines) whenNonEmpty() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := make(chan struct{})
	if len(h.heap) > 0 {
		close(c)
	} else {
		h.first = c
	}
	return c
}

// noteSettlement updates a mailbox's deadline after an ack, nack or extend. Leases are pushed in the order of the log,
// and noteSettlement must be called in that order too. Otherwise it could forget the deadline of a later lease.
func (h *deadlines) noteSettlement(o *machine.Outcome) {
	switch {
	case o.Held == 0:
		h.markIdle(o.Mailbox)
	case o.Deadline != 0:
		h.push(o.Mailbox, o.Deadline)
	}
}

// notePostponed schedules a check of the mailbox if a lease command has delayed suspect messages. Their deadlines are
// only in the mailbox's rows.
func (h *deadlines) notePostponed(o *machine.Outcome) {
	if o.More {
		h.push(o.Mailbox, o.TimeMillis)
	}
}

// markIdle records that a mailbox has no leased or delayed messages any more.
func (h *deadlines) markIdle(mailbox [16]byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if known, found := h.nearest[mailbox]; found {
		known.holds = false // its element of the heap stays, and serves the next deadline
		h.nearest[mailbox] = known
	}
}

// popDue removes and returns at most limit mailboxes whose deadline is at or before nowMillis.
func (h *deadlines) popDue(nowMillis int64, limit int) (mailboxes [][16]byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.heap) > 0 && h.heap[0].dueMillis <= nowMillis && len(mailboxes) < limit {
		x := heap.Pop(&h.heap).(deadline)
		switch known, found := h.nearest[x.mailbox]; {
		case !found || known.placedMillis != x.dueMillis: // outdated
		case known.holds && known.dueMillis > nowMillis:
			known.placedMillis = known.dueMillis
			h.nearest[x.mailbox] = known
			heap.Push(&h.heap, deadline{known.dueMillis, x.mailbox})
		default:
			if known.holds {
				mailboxes = append(mailboxes, x.mailbox)
			}
			delete(h.nearest, x.mailbox)
		}
	}
	return mailboxes
}

// listActiveMailboxes returns the sorted ids of the mailboxes that may have leased or delayed messages.
func (h *deadlines) listActiveMailboxes() (mailboxes [][16]byte) {
	h.mu.Lock()
	for _, x := range h.heap {
		if h.nearest[x.mailbox].holds {
			mailboxes = append(mailboxes, x.mailbox)
		}
	}
	h.mu.Unlock()
	slices.SortFunc(mailboxes, func(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) })
	return slices.Compact(mailboxes)
}

// clear forgets everything, when this node no longer leads the group.
func (h *deadlines) clear() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.heap, h.nearest = nil, nil
}

// deadlineHeap orders deadlines by time, for container/heap.
type deadlineHeap []deadline

func (h deadlineHeap) Len() int           { return len(h) }
func (h deadlineHeap) Less(i, j int) bool { return h[i].dueMillis < h[j].dueMillis }
func (h deadlineHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *deadlineHeap) Push(x any)        { *h = append(*h, x.(deadline)) }

func (h *deadlineHeap) Pop() any {
	old := *h
	x := old[len(old)-1]
	*h = old[:len(old)-1]
	return x
}
