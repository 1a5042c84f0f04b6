package journal

import (
	"errors"
	"slices"
	"time"
)

// Segment describes a closed segment and the entries in it.
type Segment struct {
	Number uint64
	Bytes  int64
	Made   time.Time // when the segment was created
	Runs   []Run
}

// Run is a contiguous range of a group's entries.
type Run struct {
	Group       uint16
	First, Last uint64
}

// Closed returns the closed segments, the oldest first.
func (j *Journal) Closed() []Segment {
	j.mu.RLock()
	defer j.mu.RUnlock()
	all := make([]Segment, len(j.closed))
	for i, c := range j.closed {
		all[i] = Segment{Number: c.number, Bytes: int64(c.end), Made: c.createdAt()}
	}
	for _, id := range j.state.groupIDs() {
		at := 0
		for _, r := range j.state.groups[id].runs {
			for all[at].Number < r.segment {
				at++
			}
			all[at].Runs = append(all[at].Runs, Run{id, r.first, r.last})
		}
	}
	return all
}

// Drop releases closed segments that contain no entries of any log. The data of entries below the bases is lost, and
// the files may be reused as new segments. If a log still needs a segment, Drop keeps it and returns ErrNeeded. It
// still releases the other segments, unless there is no space to record the drop (ErrNoSpace).
func (j *Journal) Drop(segments ...uint64) error {
	requests := make([]*request, len(segments))
	for i, number := range segments {
		requests[i] = newControl(record{kind: recordDrop, index: number})
	}
	return j.queue.submitAndWait(requests...)
}

// Unpin asks the journal to copy the entries of idle groups into a new segment, without waiting. Old segments that were
// retained only for those entries can then be dropped.
func (j *Journal) Unpin() {
	j.unpin.Store(true)
	j.queue.signal()
}

// releaseSegments starts a new segment if [Journal.Roll] or [Journal.Unpin] has asked for one, and then releases the
// files of the segments that no longer hold entries.
func (w *writer) releaseSegments() error {
	if w.j.roll.Swap(false) || w.j.unpin.Swap(false) && len(w.readIdleEntries()) > 0 {
		if err := w.rollSegment(0); err != nil && !errors.Is(err, ErrNoSpace) {
			w.j.fail(err)
			return err
		}
	}
	if !w.hasUnusedSegments {
		return nil
	}
	w.hasUnusedSegments = false
	// After a crash the last flush counts only if the mark says that it was durable. That flush records the drops, so
	// the mark must say so before the files go.
	if !w.markDue.IsZero() {
		if err := w.writeMark(); err != nil {
			return err
		}
	}
	w.j.releaseUnusedSegments(nil)
	return nil
}

// releaseUnusedSegments removes the closed segments without entries from the journal, and passes their files on to be
// recycled or deleted. It does the same with leftovers, which were released before a restart. Everything else in such a
// segment, including terms and votes, is in the state block of every later one.
func (j *Journal) releaseUnusedSegments(leftovers []uint64) {
	j.mu.Lock()
	used, gone := j.state.segmentsInUse(j.active), slices.Clone(leftovers)
	j.closed = slices.DeleteFunc(j.closed, func(c closedSegment) bool {
		if !used[c.number] {
			gone = append(gone, c.number)
		}
		return !used[c.number]
	})
	keep := j.o.SpareSegments + len(j.closed)/ReusedShare
	j.mu.Unlock()
	slices.Sort(gone)
	gone = slices.Compact(gone)
	for _, number := range gone {
		j.handles.drop(number)
	}
	j.spares.queueForReuse(gone, keep)
}

// segmentsInUse returns the segments that hold entries, and the open one.
func (s *logState) segmentsInUse(open uint64) map[uint64]bool {
	used := map[uint64]bool{open: true}
	for _, g := range s.groups {
		for _, r := range g.runs {
			used[r.segment] = true
		}
	}
	return used
}

// idleEntries is the highest number of entries that are written again for an idle group. A cut leaves only a few: the
// last entry that the group's machine has applied, and what Raft wrote for itself after it.
const idleEntries = 1024

// findIdleGroups returns the groups whose logs have only a few entries, all of them below the first segment that any
// other log needs. A group that has written to the newest segment is not idle.
func (s *logState) findIdleGroups(newest uint64) (idle []uint16) {
	low := newest
	for _, id := range s.groupIDs() {
		g := s.groups[id]
		runs, n := g.liveRuns(), uint64(0)
		for _, r := range runs {
			n += r.last - max(r.first, g.base) + 1
		}
		switch {
		case len(runs) == 0:
		case n > idleEntries || len(g.open) > 0 || runs[len(runs)-1].segment == newest:
			low = min(low, runs[0].segment)
		default:
			idle = append(idle, id)
		}
	}
	return slices.DeleteFunc(idle, func(id uint16) bool { return s.groups[id].liveRuns()[0].segment >= low })
}

// readIdleEntries returns the entries of idle groups, to be copied into the next segment. Otherwise a group that hardly
// ever writes would keep old segments from being dropped.
func (w *writer) readIdleEntries() (tail []record) {
	left := maxFlushBytes
	for _, id := range w.j.state.findIdleGroups(w.active.number) {
		entries, size, err := w.j.Group(id).readAllEntries(left)
		if err != nil {
			// They stay where they are, and readers get the error.
			w.j.o.Logger.Error("cannot copy old journal entries into a new segment", "group", id, "error", err)
			continue
		}
		left -= size
		tail = append(tail, entries...)
	}
	return tail
}

// readAllEntries returns all entries of the log as records, with the size of their data. It returns none if they exceed
// limit bytes.
func (g *Group) readAllEntries(limit int) (entries []record, size int, err error) {
	s := g.j.state.groups[g.id]
	for _, r := range s.liveRuns() {
		for index := max(r.first, s.base); index <= r.last; index++ {
			e, err := g.Entry(index)
			if err != nil {
				return nil, 0, err
			}
			size += len(e.Data)
			if size > limit {
				return nil, 0, nil
			}
			entries = append(entries, entryRecord(g.id, &e))
		}
	}
	return entries, size, nil
}
