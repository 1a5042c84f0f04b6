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

// add notes an entry that is in the log.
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

// advance notes that the machine has applied everything up to index, and returns the index up to which it had before.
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

// appliedIndex returns the index up to which the machine has applied everything that Raft has handed over. handed is
// the last index that Raft has handed over.
func (t *unapplied) appliedIndex(handed uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.entries) > 0 && t.entries[0].index <= handed {
		return t.entries[0].index - 1
	}
	return max(handed, t.applied)
}

// backlogBytes returns the size of the entries up to handed that the machine has not applied, and a channel that is
// closed when it applies some.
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
