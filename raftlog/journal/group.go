package journal

import "fmt"

// Entry is one entry of a group's log. The journal does not interpret Kind or Data.
type Entry struct {
	Index, Term uint64
	Kind        uint8
	Data        []byte
}

// Group is one Raft group's log, term and vote. It is safe for concurrent use. Changes take effect in call order, and a
// change is durable when its call returns without an error.
type Group struct {
	j  *Journal
	id uint16
}

// appendBytes is how much one request carries. A longer append becomes several requests, which share flushes as far as
// they fit.
const appendBytes = 4 << 20

// Append writes entries, whose indexes must increase but may have gaps. The first entry may have any index at or above
// the base. Existing entries at or above that index are replaced. After an error, a prefix of the entries may have been
// written. The caller must not modify the data until Append returns.
func (g *Group) Append(entries []Entry) error {
	requests, err := g.buildAppendRequests(entries)
	if err != nil {
		return err
	}
	return g.j.queue.submitAndWait(requests...)
}

// Begin starts an Append without waiting for it. The journal's writer goroutine calls done with the result, so done
// must not block. Calls of Begin and Append take effect in call order. Begin accepts entries only if space for them is
// guaranteed. If it returns false, nothing was started, done is never called, and the caller may use Append.
func (g *Group) Begin(entries []Entry, done func(error)) bool {
	requests, err := g.buildAppendRequests(entries)
	if err != nil || len(requests) != 1 {
		return false
	}
	requests[0].done = done
	return g.j.enqueueIfSpace(requests[0])
}

// buildAppendRequests checks the order and the sizes of entries, and divides them into write requests of about
// appendBytes each.
func (g *Group) buildAppendRequests(entries []Entry) ([]*request, error) {
	for i := range entries {
		if i > 0 && entries[i].Index <= entries[i-1].Index {
			return nil, fmt.Errorf("entries out of order: index %d follows %d", entries[i].Index, entries[i-1].Index)
		}
		if len(entries[i].Data) > MaxEntryBytes {
			return nil, fmt.Errorf("appending an entry of %d bytes: %w", len(entries[i].Data), ErrTooLarge)
		}
	}
	var requests []*request
	for len(entries) > 0 {
		n, size := 0, 0
		for n < len(entries) && (n == 0 || size+len(entries[n].Data) <= appendBytes) {
			size += len(entries[n].Data) + entryHeadBytes
			n++
		}
		r := newAppend(g.id, entries[:n], size)
		if len(requests) > 0 {
			r.prior = requests[len(requests)-1]
		}
		requests = append(requests, r)
		entries = entries[n:]
	}
	return requests, nil
}

// TruncateSuffix removes the entry at index from and every later one.
func (g *Group) TruncateSuffix(from uint64) error {
	return g.writeControlRecord(record{kind: recordTruncate, index: from})
}

// SetBase removes every entry below first from the log, and records prevTerm as the term of entry first-1. Use it to
// compact the log, or after installing a snapshot up to first-1. The data of the removed entries stays readable until
// [Journal.Drop] drops their segment. SetBase returns ErrStale if first is below the current base.
func (g *Group) SetBase(first, prevTerm uint64) error {
	return g.writeControlRecord(record{kind: recordBase, index: first, term: prevTerm})
}

// SetTerm stores the current term durably. It returns ErrStale if term is below the stored term.
func (g *Group) SetTerm(term uint64) error {
	return g.writeControlRecord(record{kind: recordVote, term: term})
}

// SetVote stores a vote durably, and atomically raises the current term to the vote's term if it is lower. It returns
// ErrStale for a vote in an earlier term than the last vote, or for a different candidate in the same term.
func (g *Group) SetVote(term uint64, candidate string) error {
	if candidate == "" || len(candidate) > 255 {
		return fmt.Errorf("voting for a name of %d bytes: %w", len(candidate), ErrTooLarge)
	}
	return g.writeControlRecord(record{kind: recordVote, voteTerm: term, candidate: candidate})
}

// writeControlRecord writes a vote, truncation or base record for the group, and waits until it is durable.
func (g *Group) writeControlRecord(rec record) error {
	rec.group = g.id
	return g.j.queue.submitAndWait(newControl(rec))
}

// FirstIndex returns the index of the first entry, 0 if there is none.
func (g *Group) FirstIndex() uint64 {
	first, _ := readGroupValues(g, (*groupState).bounds)
	return first
}

// LastIndex returns the index of the last entry, 0 if there is none.
func (g *Group) LastIndex() uint64 {
	_, last := readGroupValues(g, (*groupState).bounds)
	return last
}

// Term returns the current term.
func (g *Group) Term() uint64 {
	term, _ := readGroupValues(g, func(s *groupState) (uint64, struct{}) { return s.term, struct{}{} })
	return term
}

// Vote returns the last vote's term and candidate, 0 and "" if there was none.
func (g *Group) Vote() (term uint64, candidate string) {
	return readGroupValues(g, func(s *groupState) (uint64, string) { return s.voteTerm, s.candidate })
}

// Base returns the first index that the log retains and the term of the preceding entry. The index is 1 if the log was
// never compacted.
func (g *Group) Base() (first, prevTerm uint64) {
	return readGroupValues(g, func(s *groupState) (uint64, uint64) { return s.base, s.baseTerm })
}

// readGroupValues calls take with the group's durable state under the read lock, and returns its two results. A group
// that was never written has an empty state.
func readGroupValues[A, B any](g *Group, take func(*groupState) (A, B)) (A, B) {
	g.j.mu.RLock()
	defer g.j.mu.RUnlock()
	s := g.j.state.groups[g.id]
	if s == nil {
		s = &groupState{base: 1}
	}
	return take(s)
}
