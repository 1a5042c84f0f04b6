package server

import (
	"sync"
	"sync/atomic"

	"github.com/sealmq/sealmq/broker/machine"
)

// A node cannot tell a recovered worker from a broken one without giving it a message, so it withholds none. Instead,
// a failing worker gets late tries without the mark of a last try, and its reject of one becomes a plain retry. Only a
// healthier worker can therefore turn the message into a dead letter.

// isLateTry reports whether a retry is the last try of its message, or follows half of the failures that it may have.
// A streak ends with its connection or its leader, and a broken worker then fails all waiting messages once more. They
// need tries to spare for that.
func isLateTry(d *machine.Delivery, limit uint64) bool {
	return d.LastTry && d.Failures > 0 || uint64(d.Failures) >= max(limit/2, failingFrom)
}

// sparedKept is the number of messages in each of the two generations of a sparedTries.
const sparedKept = 30_000

// sparedTries remembers the late tries that failing workers have got, while this node leads the group. When the newer
// generation is full, the older one is forgotten.
type sparedTries struct {
	nonEmpty atomic.Bool

	mu           sync.Mutex
	newer, older map[sparedMessage][8]byte // the lease of the message's last such try
}

type sparedMessage struct {
	mailbox [16]byte
	seq     uint64
}

// add records that a reject of a message under a lease is no failure.
func (s *sparedTries) add(mailbox [16]byte, lease [8]byte, seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newer == nil || len(s.newer) >= sparedKept {
		s.older = s.newer
		s.newer = map[sparedMessage][8]byte{}
	}
	s.newer[sparedMessage{mailbox, seq}] = lease
	s.nonEmpty.Store(true)
}

// hasAny reports whether a lease has a spared try among some messages.
func (s *sparedTries) hasAny(mailbox [16]byte, lease [8]byte, ranges ...machine.SeqRange) bool {
	if !s.nonEmpty.Load() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	left := leaseMessages // A worker's lease has no more messages.
	for _, r := range ranges {
		for i := uint64(0); i < uint64(r.Count) && left > 0; i++ {
			left--
			if m := (sparedMessage{mailbox, r.First + i}); s.newer[m] == lease || s.older[m] == lease {
				return true
			}
		}
	}
	return false
}

// clear forgets everything.
func (s *sparedTries) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newer, s.older = nil, nil
	s.nonEmpty.Store(false)
}
