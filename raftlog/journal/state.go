package journal

import (
	"fmt"
	"slices"
	"sort"
)

// slot is an entry and its place in its segment.
type slot struct {
	index, term uint64
	place       uint32 // of the chunk that the entry's record begins in
	off         uint32 // of the record in that chunk's plaintext
	length      uint32 // of the data
	kind        uint8
}

// run is a gapless stretch of one group's entries that live in one closed segment.
type run struct {
	segment     uint64
	first, last uint64
}

// groupState is what the journal knows of one group. Only the slots of the open segment are in memory; those of closed
// segments are read from their indexes.
type groupState struct {
	term      uint64
	voteTerm  uint64
	candidate string
	base      uint64 // first index of the log, at least 1
	baseTerm  uint64 // term of the entry below base; means nothing while base is 1

	// The entries that can be read. Those below base no longer belong to the log, but their data can be read until
	// their segment is dropped.
	runs []run  // rising in segment and index
	open []slot // rising in index, above every run
}

// logState is the state of all groups. Every segment's state block repeats it.
type logState struct {
	groups map[uint16]*groupState
}

func newLogState() *logState { return &logState{groups: make(map[uint16]*groupState)} }

// ensureGroup returns the group's state, and makes it if there is none.
func (s *logState) ensureGroup(id uint16) *groupState {
	g := s.groups[id]
	if g == nil {
		g = &groupState{base: 1}
		s.groups[id] = g
	}
	return g
}

// groupIDs returns the groups in rising order.
func (s *logState) groupIDs() []uint16 {
	ids := make([]uint16, 0, len(s.groups))
	for id := range s.groups {
		ids = append(ids, id)
	}
	sort.Slice(ids, func(i, j int) bool { return ids[i] < ids[j] })
	return ids
}

// dropSegment forgets everything that the groups have in a closed segment. It fails if an entry of a log is there.
func (s *logState) dropSegment(segment uint64) error {
	for id, g := range s.groups {
		if from, to := g.runsInSegment(segment); from < to && g.runs[to-1].last >= g.base {
			return fmt.Errorf("%w: dropped segment %d contains entry %d of group %d",
				errRecord, segment, g.runs[to-1].last, id)
		}
	}
	for _, g := range s.groups {
		from, to := g.runsInSegment(segment)
		g.runs = slices.Delete(g.runs, from, to)
	}
	return nil
}

// runsInSegment returns the range [from, to) of the group's runs that lie in a closed segment.
func (g *groupState) runsInSegment(segment uint64) (from, to int) {
	from = sort.Search(len(g.runs), func(i int) bool { return g.runs[i].segment >= segment })
	for to = from; to < len(g.runs) && g.runs[to].segment == segment; to++ {
	}
	return from, to
}

// apply applies a record to the state. The writer refuses records that would fail here, so a failure while reading
// means damage.
func (s *logState) apply(rec *record, place, off uint32) error {
	if rec.kind == recordDrop {
		return s.dropSegment(rec.index)
	}
	if len(s.groups) >= MaxGroups && s.groups[rec.group] == nil {
		return fmt.Errorf("%w: more than %d groups", errRecord, MaxGroups)
	}
	g := s.ensureGroup(rec.group)
	switch rec.kind {
	case recordEntry:
		if rec.index < g.base {
			return fmt.Errorf("%w: entry %d below base %d", errRecord, rec.index, g.base)
		}
		g.truncate(rec.index)
		g.open = append(g.open, slot{index: rec.index, term: rec.term, place: place, off: off,
			length: uint32(rec.length), kind: rec.entryKind})
	case recordVote:
		if rec.term < g.term || rec.voteTerm < g.voteTerm {
			return fmt.Errorf("%w: the term or vote moves backwards", errRecord)
		}
		g.term, g.voteTerm, g.candidate = rec.term, rec.voteTerm, rec.candidate
	case recordTruncate:
		g.truncate(rec.index)
	case recordBase:
		if rec.index < g.base {
			return fmt.Errorf("%w: the base moves backwards", errRecord)
		}
		g.base, g.baseTerm = rec.index, rec.term
	default:
		return fmt.Errorf("%w: unexpected %v record", errRecord, rec.kind)
	}
	return nil
}

// truncate forgets every entry from index from on.
func (g *groupState) truncate(from uint64) {
	n := len(g.open)
	for n > 0 && g.open[n-1].index >= from {
		n--
	}
	g.open = g.open[:n]
	if n > 0 {
		return
	}
	n = len(g.runs)
	for n > 0 && g.runs[n-1].first >= from {
		n--
	}
	g.runs = g.runs[:n]
	if n > 0 && g.runs[n-1].last >= from {
		g.runs[n-1].last = from - 1
	}
}

// bounds returns the first and the last index of the log, 0 and 0 if it is empty.
func (g *groupState) bounds() (first, last uint64) {
	runs := g.liveRuns()
	if len(runs) > 0 {
		first, last = max(runs[0].first, g.base), runs[len(runs)-1].last
	}
	if n := len(g.open); n > 0 && g.open[n-1].index >= g.base {
		last = g.open[n-1].index
		if first == 0 {
			first = g.open[sort.Search(n, func(i int) bool { return g.open[i].index >= g.base })].index
		}
	}
	return first, last
}

// liveRuns returns the runs that hold entries of the log. The first may begin below the base.
func (g *groupState) liveRuns() []run {
	return g.runs[sort.Search(len(g.runs), func(i int) bool { return g.runs[i].last >= g.base }):]
}

// findOpen returns the slot of an entry in the open segment.
func (g *groupState) findOpen(index uint64) (slot, bool) { return findSlot(g.open, index) }

// findRun returns the closed segment that holds an entry.
func (g *groupState) findRun(index uint64) (segment uint64, ok bool) {
	i := sort.Search(len(g.runs), func(i int) bool { return g.runs[i].last >= index })
	if i < len(g.runs) && g.runs[i].first <= index {
		return g.runs[i].segment, true
	}
	return 0, false
}

// hasEntry reports whether the log holds the entry.
func (g *groupState) hasEntry(index uint64) bool {
	if index < g.base {
		return false
	}
	if _, ok := g.findOpen(index); ok {
		return true
	}
	_, ok := g.findRun(index)
	return ok
}

// closeSegment turns the open slots of every group into runs of that segment.
func (s *logState) closeSegment(segment uint64) {
	for _, g := range s.groups {
		for _, sl := range g.open {
			if n := len(g.runs); n > 0 && g.runs[n-1].segment == segment && g.runs[n-1].last+1 == sl.index {
				g.runs[n-1].last++
				continue
			}
			g.runs = append(g.runs, run{segment: segment, first: sl.index, last: sl.index})
		}
		g.open = nil
	}
}

// openSegmentIndex returns the open slots of all groups as the index of the segment that they are in.
func (s *logState) openSegmentIndex() segmentIndex {
	x := segmentIndex{}
	for id, g := range s.groups {
		if len(g.open) > 0 {
			x[id] = g.open
		}
	}
	return x
}

// findSlot finds the slot of an index. The slots must rise in index. Most have no gaps, so it first looks where the
// slot would be without any.
func findSlot(slots []slot, index uint64) (slot, bool) {
	if len(slots) == 0 || index < slots[0].index {
		return slot{}, false
	}
	if i := index - slots[0].index; i < uint64(len(slots)) && slots[i].index == index {
		return slots[i], true
	}
	i := sort.Search(len(slots), func(i int) bool { return slots[i].index >= index })
	if i < len(slots) && slots[i].index == index {
		return slots[i], true
	}
	return slot{}, false
}
