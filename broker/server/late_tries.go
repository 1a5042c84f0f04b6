package server

import (
	"cmp"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// A node cannot tell a recovered worker from a broken one without giving it a message, so it withholds none. Instead,
// a failing worker gets late tries without the mark of a last try, and its reject of one becomes a plain retry. Only a
// healthier worker can therefore turn the message into a dead letter. Clients compute the backoff from the failures,
// which no longer grow then, so the leader takes over the backoff of such a message.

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
	newer, older map[sparedMessage]*sparedState
}

type sparedState struct {
	lease    [8]byte // of the message's last late try
	rejected [8]byte // the lease of its last reject, which a client may repeat
	rejects  uint64  // its failures, and its rejects that were spared
}

type sparedMessage struct {
	mailbox [16]byte
	seq     uint64
}

// add records that a reject of a delivery under a lease is no failure.
func (s *sparedTries) add(mailbox [16]byte, lease [8]byte, d *machine.Delivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := sparedMessage{mailbox, d.Seq}
	state := cmp.Or(s.newer[m], s.older[m], new(sparedState))
	if s.newer == nil || len(s.newer) >= sparedKept {
		s.older = s.newer
		s.newer = map[sparedMessage]*sparedState{}
	}
	state.lease = lease
	state.rejects = max(state.rejects, uint64(d.Failures))
	s.newer[m] = state
	s.nonEmpty.Store(true)
}

// findAll yields the state of each message that has had a spared try, under the lock.
func (s *sparedTries) findAll(mailbox [16]byte, ranges []machine.SeqRange) iter.Seq[*sparedState] {
	return func(yield func(*sparedState) bool) {
		if !s.nonEmpty.Load() {
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		left := leaseMessages // A worker's lease has no more messages.
		for _, r := range ranges {
			for i := uint64(0); i < uint64(r.Count) && left > 0; i++ {
				left--
				m := sparedMessage{mailbox, r.First + i}
				if state := cmp.Or(s.newer[m], s.older[m]); state != nil && !yield(state) {
					return
				}
			}
		}
	}
}

// hasAny reports whether a lease has a spared try among some messages.
func (s *sparedTries) hasAny(mailbox [16]byte, lease [8]byte, ranges ...machine.SeqRange) bool {
	for state := range s.findAll(mailbox, ranges) {
		if state.lease == lease {
			return true
		}
	}
	return false
}

// countReject records a reject of some messages. It returns the most rejects among those that have had a spared try, or
// 0 if none has.
func (s *sparedTries) countReject(mailbox [16]byte, lease [8]byte, ranges []machine.SeqRange) (most uint64) {
	for state := range s.findAll(mailbox, ranges) {
		if state.rejected != lease {
			state.rejected = lease
			state.rejects++
		}
		most = max(most, state.rejects)
	}
	return most
}

// resetRejects lets requeued messages begin again with the first backoff.
func (s *sparedTries) resetRejects(mailbox [16]byte, ranges []machine.SeqRange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, generation := range []map[sparedMessage]*sparedState{s.newer, s.older} {
		for m, state := range generation {
			contains := func(r machine.SeqRange) bool { return m.seq-r.First < uint64(r.Count) }
			if m.mailbox == mailbox && slices.ContainsFunc(ranges, contains) {
				state.rejects = 0
			}
		}
	}
}

// findBackoff returns the least delay after a number of rejects, in milliseconds. Like a client's, it is shortened by
// up to a quarter, so that messages which have failed together do not come again together.
func findBackoff(mb *storage.Mailbox, rejects uint64, lease [8]byte) uint32 {
	settings := machine.SettingsOf(mb)
	first := settings[machine.SettingBackOff]
	delay := min(first<<min(rejects-1, 32), settings[machine.SettingBackOffMost])
	return uint32(max(delay-delay/32*uint64(lease[7]%9), first))
}

// clear forgets everything.
func (s *sparedTries) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newer, s.older = nil, nil
	s.nonEmpty.Store(false)
}
