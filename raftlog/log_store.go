package raftlog

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/raftlog/journal"
)

// Log stores one group's entries, term and vote. Package journal implements it. Every write method except Begin returns
// only after the write is durable. Writes come from one goroutine, and reads may run concurrently with them.
type Log interface {
	// Append adds entries. It replaces any existing entries at or after the index of the first new entry.
	Append(entries []journal.Entry) error
	// Begin starts an asynchronous Append and calls done with the result. done must not block. If Begin returns false,
	// nothing was started. Entries are not readable and do not count in LastIndex until they are durable.
	Begin(entries []journal.Entry, done func(error)) bool
	// FirstIndex and LastIndex are 0 when the log is empty.
	FirstIndex() uint64
	LastIndex() uint64
	// Entry returns [journal.ErrNotFound] if there is no such entry. Any other error means that the log is damaged.
	Entry(index uint64) (journal.Entry, error)
	// ReadAt returns n bytes at offset off of an entry's data. It returns [journal.ErrNotFound] if the entry at index
	// has a different term.
	ReadAt(index, term uint64, off, n int) ([]byte, error)
	// ReadPart is ReadAt for a whole part of an entry's data; see [journal.PartOf].
	ReadPart(index, term uint64, part int) ([]byte, error)
	// Base returns the first retained index, which is 1 before any compaction, and the term of the preceding entry.
	Base() (first, prevTerm uint64)
	// TermOf returns the term of an entry. It also works for the entry immediately before the first one.
	TermOf(index uint64) (uint64, error)
	TruncateSuffix(from uint64) error
	// SetBase removes the entries below first. prevTerm is the term of the entry before first.
	SetBase(first, prevTerm uint64) error
	Term() uint64
	SetTerm(term uint64) error
	Vote() (term uint64, candidate string)
	SetVote(term uint64, candidate string) error
}

var _ Log = (*journal.Group)(nil)

// logStore is Raft's view of the log, with the cache in front of it.
type logStore struct {
	host      *Host
	group     uint16
	log       Log
	unapplied *unapplied
	busy      stopwatch
	unsynced  unsynced
	growth    growth
	stop      <-chan struct{}
	// truncated is set between a truncation and the append that Raft makes next. If that append failed, Raft would go
	// on with the last index from before the truncation.
	truncated bool

	// raft is nil until Raft has started. Before that, Raft reads the entries above the durable state once, to look for
	// configurations. The machine needs the same entries next, so they enter the cache.
	raft atomic.Pointer[raft.Raft]
}

var _ raft.MonotonicLogStore = (*logStore)(nil)

// stopwatch measures how long a write that Raft waits for has been pending. Raft writes from one goroutine.
type stopwatch struct {
	born  time.Time
	since atomic.Int64 // since born; 0 when nothing is pending
}

// start records that a write begins now.
func (s *stopwatch) start() { s.since.Store(max(int64(time.Since(s.born)), 1)) }

// done records that no write is pending.
func (s *stopwatch) done() { s.since.Store(0) }

// elapsed returns how long the current write has been pending, or 0 if there is none.
func (s *stopwatch) elapsed() time.Duration {
	if since := s.since.Load(); since != 0 {
		return time.Since(s.born) - time.Duration(since)
	}
	return 0
}

// IsMonotonic returns false: then Raft leaves gaps where it needs them, and never drops a whole log.
func (s *logStore) IsMonotonic() bool { return false }

// FirstIndex returns 0. Raft asks only to cut the log, which it may not, and to read a leader's oldest entry for a
// gauge: damage in an entry that nobody needs would then end the node.
func (s *logStore) FirstIndex() (uint64, error) { return 0, nil }

// LastIndex returns the last entry's index.
func (s *logStore) LastIndex() (uint64, error) { return s.log.LastIndex(), nil }

// GetLog reads an entry.
func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	starting := s.raft.Load() == nil
	if !s.host.cache.getEntry(s.group, index, l) {
		e, err := s.log.Entry(index)
		if errors.Is(err, journal.ErrNotFound) {
			return raft.ErrLogNotFound
		}
		if err != nil {
			return exitIfRaftWouldPanic(
				s.host.reportFatal(fmt.Errorf("read entry %d of group %d: %w", index, s.group, err)))
		}
		*l = raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Kind), Data: e.Data}
		// An idle leader needs the last entry for every AppendEntries.
		if starting || index == s.log.LastIndex() {
			s.host.cache.add(s.group, l, false)
		}
	}
	if starting {
		s.unapplied.add(l)
	}
	return nil
}

// exitIfRaftWouldPanic returns err, unless it was called from a function of Raft that panics on a storage error. It
// then ends the calling goroutine, because the panic would overtake the orderly shutdown that Options.Fatal has begun.
// Raft's other goroutines must get the error, or they leave goroutines behind that keep the group from stopping.
func exitIfRaftWouldPanic(err error) error {
	var callers [8]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		switch strings.TrimPrefix(f.Function, "github.com/hashicorp/raft.") {
		case "NewRaft", "(*Raft).processLogs", "(*Raft).setCurrentTerm":
			runtime.Goexit()
		}
	}
	return err
}

// StoreLog stores one entry.
func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs puts entries into the log, replacing the log's entries from the first one on. When it returns they may
// still be on their way to the disk: see unsynced.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	entries := make([]journal.Entry, len(logs))
	for i, l := range logs {
		entries[i] = journal.Entry{Index: l.Index, Term: l.Term, Kind: uint8(l.Type), Data: l.Data}
	}
	s.awaitMachine()
	if s.beginAsyncAppend(entries) {
		s.truncated = false // should it fail, the process ends
		s.pinUntilApplied(logs)
		return nil
	}
	s.awaitDisk()
	first, last := logs[0].Index, s.log.LastIndex()
	s.busy.start()
	err := s.log.Append(entries)
	s.busy.done()
	switch {
	case err == nil:
		s.truncated = false
	case errors.Is(err, journal.ErrNoSpace) && !s.truncated:
		// This is a state and not a failure: there may be space again later. The leader steps down, and proposers are
		// told that nothing was written. So entries that did find space must be removed.
		if s.log.LastIndex() != last {
			if err := s.log.TruncateSuffix(first); err != nil {
				return s.host.reportFatal(
					fmt.Errorf("roll back a partial append to the log of group %d: %w", s.group, err))
			}
		}
		s.host.repeated.Warn("cannot append entries to the log", "group", s.group, "error", err)
		return err
	default:
		return s.host.reportFatal(fmt.Errorf("append to the log of group %d: %w", s.group, err))
	}
	s.unapplied.truncate(first)
	s.host.cache.drop(s.group, first, last)
	s.pinUntilApplied(logs)
	return nil
}

// pinUntilApplied records newly appended entries as unapplied, pins them in the cache, and wakes the replication that
// waits for the log to grow.
func (s *logStore) pinUntilApplied(logs []*raft.Log) {
	for _, l := range logs {
		s.unapplied.add(l)
		s.host.cache.add(s.group, l, true)
	}
	s.growth.recordLastIndex(logs[len(logs)-1].Index)
}

// awaitMachine blocks a follower's append while its state machine has more than Host.unappliedBytes of committed
// entries to apply. Only entries that Raft has passed on count. The machine applies those without Raft's main loop, so
// the wait cannot deadlock.
func (s *logStore) awaitMachine() {
	r := s.raft.Load()
	if r == nil || r.State() == raft.Leader {
		return // what a leader has not applied is bounded where entries are proposed
	}
	for {
		queued, moved := s.unapplied.backlogBytes(r.AppliedIndex())
		if queued <= s.host.unappliedBytes {
			return
		}
		select {
		case <-moved:
		case <-s.stop:
			return
		}
	}
}

// DeleteRange truncates the end of the log. Raft does not decide when to cut its front, because bodies are stored there
// (log_cut.go).
func (s *logStore) DeleteRange(first, last uint64) error {
	s.awaitDisk()
	end := s.log.LastIndex()
	if last < end {
		return fmt.Errorf("group %d: cannot delete entries %d to %d, because Raft may only delete from the end of "+
			"the log",
			s.group, first, last)
	}
	s.busy.start()
	err := s.log.TruncateSuffix(first)
	s.busy.done()
	if err != nil {
		return s.host.reportFatal(fmt.Errorf("truncate the log of group %d: %w", s.group, err))
	}
	s.truncated = true
	s.unapplied.truncate(first)
	s.host.cache.drop(s.group, first, end)
	return nil
}

// lastIndex returns the end of the log as Raft sees it, 0 before Raft has started.
func (s *logStore) lastIndex() uint64 {
	if r := s.raft.Load(); r != nil {
		return r.LastIndex()
	}
	return 0
}

// commitIndex returns the last index that Raft counts as committed, 0 before Raft has started.
func (s *logStore) commitIndex() uint64 {
	if r := s.raft.Load(); r != nil {
		return r.CommitIndex()
	}
	return 0
}

// buildNextAppend returns the AppendEntries request that follows sent, with entries up to index last. It returns false
// if there are no more entries, or if the term has changed, because the log may then hold another leader's entries.
func (s *logStore) buildNextAppend(sent *raft.AppendEntriesRequest, last uint64) (raft.AppendEntriesRequest, bool) {
	next := *sent
	if len(sent.Entries) == 0 {
		return next, false
	}
	end := sent.Entries[len(sent.Entries)-1]
	next.PrevLogEntry, next.PrevLogTerm, next.Entries = end.Index, end.Term, nil
	for i := end.Index + 1; i <= last && len(next.Entries) < s.host.entriesPerAppend; i++ {
		l := new(raft.Log)
		if s.GetLog(i, l) != nil {
			return next, false
		}
		next.Entries = append(next.Entries, l)
	}
	if len(next.Entries) == 0 || s.raft.Load().CurrentTerm() != sent.Term {
		return next, false
	}
	next.LeaderCommitIndex = s.raft.Load().CommitIndex()
	return next, true
}

// markApplied records that the state machine has applied all entries up to index, and unpins them in the cache.
func (s *logStore) markApplied(index uint64) {
	before := s.unapplied.advance(index)
	s.host.cache.unpin(s.group, before+1, index)
}

// readBody returns n bytes at offset off of an entry's data, from the cache if possible and otherwise from the log. The
// caller must not modify the result.
func (s *logStore) readBody(index, term uint64, off, n int) ([]byte, error) {
	if off < 0 || n < 0 {
		return nil, ErrNotFound
	}
	if data, ok := s.host.cache.getData(slotKey{group: s.group, index: index}, term); ok {
		if off > len(data) || n > len(data)-off {
			return nil, ErrNotFound
		}
		return data[off : off+n : off+n], nil
	}
	if n <= smallBodyBytes {
		if data, ok := s.readSmallBody(index, term, off, n); ok {
			return data, nil
		}
	}
	return s.readDurableBody(index, term, off, n)
}

// smallBodyBytes is the size up to which a read takes whole parts of an entry into the cache. The journal has to
// decrypt a whole part for any body in it, and the bodies beside it are usually the next ones that are needed.
const smallBodyBytes = 8 << 10

// readSmallBody reads a short range of an entry's data through the one or two cached parts that contain it. It returns
// false if they cannot be read or do not cover the range.
func (s *logStore) readSmallBody(index, term uint64, off, n int) ([]byte, bool) {
	part, at := journal.PartOf(off)
	first := s.readPart(index, term, part, n)
	if at >= len(first) {
		return nil, false
	}
	first = first[at:]
	if n <= len(first) {
		return first[:n:n], true
	}
	if next, rest := s.readPart(index, term, part+1, n), n-len(first); rest <= len(next) {
		return slices.Concat(first, next[:rest]), true
	}
	return nil, false
}

// readPart returns a part of an entry's data from the cache or the log, or nil if it cannot be read. It caches the part
// if the caller needs less than half of its bytes.
func (s *logStore) readPart(index, term uint64, part, needed int) []byte {
	key := slotKey{group: s.group, index: index, part: 1 + part}
	if data, ok := s.host.cache.getData(key, term); ok {
		return data
	}
	data, err := s.log.ReadPart(index, term, part)
	if err != nil {
		return nil
	}
	if 2*needed < len(data) {
		s.host.cache.put(&slot{key: key, term: term, data: data}, false)
	}
	return data
}

// readDurableBody reads n bytes at offset off of an entry's data from the log, bypassing the cache. It returns
// [ErrNotFound] if the log has no entry with that index and term.
func (s *logStore) readDurableBody(index, term uint64, off, n int) ([]byte, error) {
	b, err := s.log.ReadAt(index, term, off, n)
	if errors.Is(err, journal.ErrNotFound) {
		return nil, ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("read entry %d of group %d: %w", index, s.group, err)
	}
	return b, nil
}
