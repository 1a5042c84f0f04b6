package raftlog

import (
	"sync"

	"github.com/hashicorp/raft"
)

// unapplied lists the entries that Raft will hand to the group's machine and that the machine has not applied yet, with
// their sizes. Raft itself says only which entries it has handed over, not which ones the machine has applied, and its
// no-ops and barriers never reach the machine.
type unapplied struct {
	mu      sync.Mutex
	applied uint64 // the last entry that the machine has applied; at the start, its last durable one
	entries []unappliedEntry
	moved   chan struct{} // closed and replaced when applied moves
}

type unappliedEntry struct {
	index     uint64
	sizeBytes int64
}

func newUnapplied(applied uint64) *unapplied {
	return &unapplied{applied: applied, moved: make(chan struct{})}
}

// add records a command or configuration that was appended to the log, in place of any entries at or after its index.
// It ignores Raft's internal entries and entries that are already applied.
func (t *unapplied) add(l *raft.Log) {
	if l.Type != raft.LogCommand && l.Type != raft.LogConfiguration {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if l.Index <= t.applied {
		return
	}
	t.truncateLocked(l.Index)
	t.entries = append(t.entries, unappliedEntry{l.Index, int64(len(l.Data)) + slotOverheadBytes})
}

// truncate forgets the entries from index on.
func (t *unapplied) truncate(index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.truncateLocked(index)
}

func (t *unapplied) truncateLocked(index uint64) {
	n := len(t.entries)
	for n > 0 && t.entries[n-1].index >= index {
		n--
	}
	t.entries = t.entries[:n]
}

// advance records that the state machine has applied all entries up to index, wakes the waiters, and returns the
// previous applied index.
func (t *unapplied) advance(index uint64) (before uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before = t.applied
	t.applied = max(t.applied, index)
	n := 0
	for n < len(t.entries) && t.entries[n].index <= index {
		n++
	}
	t.entries = t.entries[:copy(t.entries, t.entries[n:])]
	close(t.moved)
	t.moved = make(chan struct{})
	return before
}

// nextAdvance returns a channel that is closed when the machine has applied more entries.
func (t *unapplied) nextAdvance() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.moved
}

// appliedIndex returns the index up to which the state machine has applied all entries, counting Raft's internal
// entries as applied. handed is the last index that Raft has passed on.
func (t *unapplied) appliedIndex(handed uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.entries) > 0 && t.entries[0].index <= handed {
		return t.entries[0].index - 1
	}
	return max(handed, t.applied)
}

// backlogBytes returns the size of the unapplied entries up to index handed, and a channel that is closed when the
// state machine applies more entries.
func (t *unapplied) backlogBytes(handed uint64) (sizeBytes int64, moved <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		if e.index > handed {
			break
		}
		sizeBytes += e.sizeBytes
	}
	return sizeBytes, t.moved
}
