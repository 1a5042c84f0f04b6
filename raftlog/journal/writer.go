package journal

import (
	"errors"
	"fmt"
	"time"
)

const (
	// longFlushBytes is the size from which on a flush is filled up to a whole page. Shorter flushes are not: they
	// would become much longer, and their space is filled with zeros in advance (fillBelowBytes).
	longFlushBytes = 64 << 10
	// maxFlushBytes bounds one flush, unless a single request is larger. Smaller bounds gain nothing.
	maxFlushBytes = 8 << 20
	// markEvery is how long a flush may be durable before the mark says so. What is promised is a second.
	markEvery = 500 * time.Millisecond
	// maxSegmentAge is the age at which a segment is ended even if it has room: its key must not live longer.
	maxSegmentAge = 24 * time.Hour
)

// writer is the only goroutine that writes segments and the mark. It takes all waiting requests, seals their records
// into chunks, writes and syncs them together, publishes the changes, and answers.
type writer struct {
	j      *Journal
	active *activeSegment
	mark   *markFile
	packer packer
	done   chan struct{}

	// groups has what the next request of each group is checked against. Every accepted request counts, durable or not.
	groups map[uint16]*acceptedState

	taken          []*request
	accepted       []*request
	pendingRecords []pendingRecord

	hasUnusedSegments bool      // segments were dropped
	markDue           time.Time // when the mark must be written; zero if it is up to date
	timer             *time.Timer
}

// acceptedState is a group's term, vote and base after all accepted requests, whether or not they are durable yet.
type acceptedState struct {
	ballot
	base uint64
}

// pendingRecord is a record of the flush with its place. It is published when it is durable.
type pendingRecord struct {
	record
	placement
}

func newWriter(j *Journal, active *activeSegment) *writer {
	w := &writer{j: j, active: active, done: make(chan struct{}), groups: make(map[uint16]*acceptedState),
		timer: time.NewTimer(maxSegmentAge)}
	for id, g := range j.state.groups {
		w.groups[id] = &acceptedState{ballot: ballot{g.term, g.voteTerm, g.candidate}, base: g.base}
	}
	return w
}

// run flushes the queued requests in batches and runs the maintenance, until the queue is closed. It then closes the
// open segment.
func (w *writer) run() {
	defer close(w.done)
	defer w.timer.Stop()
	for {
		w.awaitWork()
		var closed bool
		w.taken, closed = w.j.queue.takeAll(w.taken[:0])
		for rest := w.taken; len(rest) > 0; {
			n := countRequestsInFlush(rest)
			w.flush(rest[:n])
			rest = rest[n:]
		}
		clear(w.taken)
		w.runMaintenance(time.Now())
		if closed {
			w.closeFiles()
			return
		}
	}
}

// awaitWork waits for requests, or until the mark or the segment is due.
func (w *writer) awaitWork() {
	due := w.active.made.Add(maxSegmentAge)
	if !w.markDue.IsZero() && w.markDue.Before(due) {
		due = w.markDue
	}
	w.timer.Reset(time.Until(due))
	select {
	case <-w.j.queue.wake:
	case <-w.timer.C:
	}
}

// countRequestsInFlush returns how many of the requests go into one flush, at least one.
func countRequestsInFlush(rs []*request) int {
	size := 0
	for n, r := range rs {
		size += r.diskBytes()
		if n > 0 && size > maxFlushBytes {
			return n
		}
	}
	return len(rs)
}

// flush writes and syncs the requests, in a new segment if the open one is full, shows their changes to readers, and
// answers each request. A failed write disables the journal.
func (w *writer) flush(rs []*request) {
	if err := w.j.failure.err(); err != nil {
		refuseRequests(rs, err)
		return
	}
	bound, index := 0, 0
	for _, r := range rs {
		bound += r.diskBytes()
		index += r.records * slotDiskBytes
	}
	if bound >= longFlushBytes {
		bound += pageBytes // to fill it up
	}
	if !w.hasRoom(bound + index) {
		if err := w.rollSegment(bound + index); errors.Is(err, ErrNoSpace) {
			rs = w.refuseEntries(rs)
		} else if err != nil {
			w.j.fail(err)
			refuseRequests(rs, w.j.failure.err())
			return
		}
	}
	if err := w.writeRequests(rs, bound); err != nil {
		w.j.fail(err)
		refuseRequests(w.accepted, w.j.failure.err())
		return
	}
	w.publishRecords()
	w.answerAccepted()
}

func refuseRequests(rs []*request, err error) {
	for _, r := range rs {
		r.answer(err)
	}
}

// hasRoom reports whether a flush of at most size bytes, index included, fits in the open segment.
func (w *writer) hasRoom(size int) bool {
	return int64(w.active.end)+int64(size+w.active.entries*slotDiskBytes) <= w.active.reserved-controlBytes
}

// controlBytes is the space at a segment's end that is kept for terms, votes and truncations, in case no further
// segment can be reserved.
const controlBytes = 16 << 10

// refuseEntries answers with ErrNoSpace all appends, and any other request that no longer fits in the open segment. It
// returns the remaining requests, such as terms, votes and truncations.
func (w *writer) refuseEntries(rs []*request) []*request {
	left := w.active.reserved - int64(w.active.end) - int64(w.active.entries*slotDiskBytes)
	kept := make([]*request, 0, len(rs))
	for _, r := range rs {
		left -= int64(r.diskBytes())
		if r.entries != nil || left < 0 {
			r.answer(ErrNoSpace)
			left += int64(r.diskBytes())
			continue
		}
		kept = append(kept, r)
	}
	return kept
}

// writeRequests refuses invalid requests, and writes and syncs the records of the others, which it leaves in accepted.
func (w *writer) writeRequests(rs []*request, bound int) error {
	w.accepted, w.pendingRecords = w.accepted[:0], w.pendingRecords[:0]
	w.packer.beginFlush(w.active.sealed, w.active.end, w.active.tag, bound)
	for _, r := range rs {
		if err := w.validateRequest(r); err != nil {
			r.answer(err)
			continue
		}
		w.accepted = append(w.accepted, r)
		for i := range r.entries {
			w.packRecord(entryRecord(r.group, &r.entries[i]))
		}
		if r.control.kind != 0 {
			w.packRecord(r.control)
		}
	}
	w.packer.closeChunk()
	if len(w.packer.buf) == 0 {
		return nil
	}
	if len(w.packer.buf) >= longFlushBytes {
		w.packer.padToPage()
	}
	return w.writePacked()
}

// packRecord adds a record to the current flush, and remembers its position for publishRecords.
func (w *writer) packRecord(rec record) {
	place, off := w.packer.addRecord(&rec)
	rec.data = nil
	w.pendingRecords = append(w.pendingRecords, pendingRecord{rec, placement{place, off}})
}

// writePacked writes the packed flush to the open segment and syncs it. It then advances the durable position, and
// schedules the next write of the mark.
func (w *writer) writePacked() error {
	began := time.Now()
	if err := writeFull(w.active.file, w.packer.buf, int64(w.active.end)); err != nil {
		return fmt.Errorf("writing the journal: %w", err)
	}
	start := time.Now()
	if err := w.active.file.SyncData(); err != nil {
		return fmt.Errorf("syncing the journal: %w", err)
	}
	took := time.Since(start)
	w.j.stats.countWrite(time.Since(began))
	w.active.end, w.active.tag = w.packer.place(), w.packer.prev
	w.j.reached.Store(encodePosition(w.active.number, w.active.end))
	w.j.stats.countFlush(len(w.packer.buf), len(w.pendingRecords), w.active.end, took)
	if w.markDue.IsZero() {
		w.markDue = start.Add(markEvery)
	}
	w.active.flushes++
	if !w.active.fillDecided && int64(w.active.end) > w.j.o.SegmentBytes/4 {
		w.active.fillDecided = true
		if w.active.worthFilling() {
			w.j.spares.requestZeroFill(time.Since(w.active.made)) // as long as this quarter took
		}
	}
	return nil
}

// fillBelowBytes is the average length of flushes below which it pays to write zeros in advance. An fdatasync of space
// that was never written also commits the file system's metadata, which costs about as much as writing 100 KiB. Under
// flushes of a megabyte the zeros would take a third of what the disk can do.
const fillBelowBytes = 128 << 10

// worthFilling reports whether the flushes of this segment were so short that the next segment should be filled.
func (a *activeSegment) worthFilling() bool {
	return int64(a.end-a.initialEnd) < int64(a.flushes)*fillBelowBytes
}

// publishRecords applies the records of a durable flush to the state that readers see.
func (w *writer) publishRecords() {
	w.j.mu.Lock()
	defer w.j.mu.Unlock()
	for i := range w.pendingRecords {
		e := &w.pendingRecords[i]
		switch e.kind {
		case recordEntry:
			w.active.entries++
		case recordDrop:
			w.hasUnusedSegments = true
		}
		if err := w.j.state.apply(&e.record, e.place, e.off); err != nil {
			panic(fmt.Sprintf("journal: cannot apply an accepted record: %v", err))
		}
	}
	clear(w.pendingRecords)
}

// answerAccepted completes the requests of a durable flush. It writes the mark before it completes those that set a
// term or a vote.
func (w *writer) answerAccepted() {
	voted := false
	for _, r := range w.accepted {
		if r.voted {
			voted = true
		} else {
			r.answer(nil)
		}
	}
	if voted {
		err := w.writeMark()
		for _, r := range w.accepted {
			if r.voted {
				r.answer(err)
			}
		}
	}
	clear(w.accepted)
}

// runMaintenance starts a new segment if the open one is too old, releases unused segments, and writes the mark if it
// is due.
func (w *writer) runMaintenance(now time.Time) {
	if w.j.failure.err() != nil {
		w.markDue = time.Time{}
		w.active.made = now
		return
	}
	if now.Sub(w.active.made) >= maxSegmentAge {
		if err := w.rollSegment(0); errors.Is(err, ErrNoSpace) {
			w.active.made = now.Add(time.Minute - maxSegmentAge) // again in a minute
		} else if err != nil {
			w.j.fail(err)
			return
		}
	}
	if err := w.releaseSegments(); err != nil {
		return
	}
	if w.j.probe.Swap(false) || !w.markDue.IsZero() && !now.Before(w.markDue) {
		w.writeMark()
	}
}

// nextMark returns a mark with the current durable point and the terms and votes of all groups.
func (w *writer) nextMark() mark {
	m := mark{segment: w.active.number, durable: w.active.end, votes: make(map[uint16]ballot)}
	for id, g := range w.j.state.groups {
		if g.term > 0 {
			m.votes[id] = ballot{g.term, g.voteTerm, g.candidate}
		}
	}
	return m
}

// writeMark writes and syncs a mark with the current durable point, terms and votes. A failure disables the journal.
func (w *writer) writeMark() error {
	began := time.Now()
	if err := w.mark.write(w.nextMark()); err != nil {
		w.j.fail(err)
		return w.j.failure.err()
	}
	w.markDue = time.Time{}
	w.j.stats.countMarkWrite()
	w.j.stats.countWrite(time.Since(began))
	return nil
}

// closeFiles closes the open segment with its index, writes the last mark, and closes the mark file. It writes nothing
// if the journal has failed.
func (w *writer) closeFiles() {
	if w.j.failure.err() == nil {
		if _, err := w.endSegment(); err != nil {
			w.j.fail(err)
		} else {
			w.writeMark()
		}
	}
	w.mark.close()
}
