package raftlog

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/raftlog/journal"
)

// unsynced lists the writes that this node has begun and that Raft already counts as done. A leader's followers get
// entries while the leader's own disk still writes them (Ongaro's thesis, 10.2.1: writing to the leader's disk in
// parallel), and a follower takes the next entries while earlier ones are being written. So Raft may call an entry
// committed that one node of the majority has only in memory. Until the entry is durable on this node, nobody may rely
// on it:
//
//   - the machine does not get it, so no proposer is answered (fsm.go);
//   - followers are not told that it is committed (transport.go);
//   - this node does not acknowledge it to a leader (transport.go), and all other writes to the log wait for the writes
//     under way (awaitDisk).
//
// One thing remains visible: the last index that a candidate or a voter goes by may be above what its disk has. That is
// harmless, because a crash can take only entries that no majority was ever said to have.
type unsynced struct {
	mu     sync.Mutex
	writes []pendingWrite // the oldest first; they become durable in this order
	failed bool           // a write has failed: from then on none counts as durable
	moved  chan struct{}
}

// pendingWrite is one write under way.
type pendingWrite struct {
	first uint64 // index
	since time.Time
}

// add records that an asynchronous write of the entries from index first on has begun.
func (u *unsynced) add(first uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.writes = append(u.writes, pendingWrite{first, time.Now()})
}

// markOldestDurable removes the oldest pending write from the list and wakes the waiters. It does nothing after a write
// has failed.
func (u *unsynced) markOldestDurable() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.failed {
		return // later entries rest on the one that is missing
	}
	u.writes = u.writes[:copy(u.writes, u.writes[1:])]
	u.wake()
}

// markFailed records that a write has failed, so that no pending or later write ever counts as durable.
func (u *unsynced) markFailed() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.failed = true
}

// removeNewest undoes the last call of add, for a write that the log has refused to begin.
func (u *unsynced) removeNewest() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.writes = u.writes[:len(u.writes)-1]
	u.wake()
}

// wake wakes the callers of awaitDurable. The caller holds the lock.
func (u *unsynced) wake() {
	if u.moved != nil {
		close(u.moved)
		u.moved = nil
	}
}

// durableIndex returns the index up to which the log is durable, or [math.MaxUint64] if no write is under way.
func (u *unsynced) durableIndex() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.writes) == 0 {
		return math.MaxUint64
	}
	return u.writes[0].first - 1
}

// oldestWriteAge returns how long the oldest write has been pending, or 0 if there is none.
func (u *unsynced) oldestWriteAge() time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.writes) == 0 {
		return 0
	}
	return time.Since(u.writes[0].since)
}

// awaitDurable waits until everything up to index is durable. It returns false if stop is closed first.
func (u *unsynced) awaitDurable(index uint64, stop <-chan struct{}) bool {
	for {
		u.mu.Lock()
		if len(u.writes) == 0 || u.writes[0].first > index {
			u.mu.Unlock()
			return true
		}
		if u.moved == nil {
			u.moved = make(chan struct{})
		}
		moved := u.moved
		u.mu.Unlock()
		select {
		case <-moved:
		case <-stop:
			return false
		}
	}
}

// beginAsyncAppend starts to write entries without waiting for the disk. If it returns false, nothing was started and
// the caller must append synchronously. That is so before Raft has started, for any entry that is not a command, and if
// the log may lack space.
func (s *logStore) beginAsyncAppend(entries []journal.Entry) bool {
	if s.raft.Load() == nil {
		return false
	}
	for i := range entries {
		if raft.LogType(entries[i].Kind) != raft.LogCommand {
			return false
		}
	}
	s.unsynced.add(entries[0].Index)
	if s.log.Begin(entries, s.finishAsyncAppend) {
		return true
	}
	s.unsynced.removeNewest()
	return false
}

// finishAsyncAppend receives the result of the oldest asynchronous write. A failure is fatal, and the write then stays
// pending, so that nothing that depends on it ever happens.
func (s *logStore) finishAsyncAppend(err error) {
	if err != nil {
		s.unsynced.markFailed()
		s.host.reportFatal(fmt.Errorf("append to the log of group %d: %w", s.group, err))
		return
	}
	s.unsynced.markOldestDurable()
}

// awaitDisk waits until no asynchronous write is pending, or until the group stops. A disk that hangs therefore blocks
// Raft's main loop, as it does with a synchronous write.
func (s *logStore) awaitDisk() { s.unsynced.awaitDurable(math.MaxUint64, s.stop) }
