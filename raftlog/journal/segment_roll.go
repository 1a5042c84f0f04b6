package journal

import "time"

// endSegment writes the open segment's index, makes it durable, and turns the segment into a closed one.
func (w *writer) endSegment() (closedSegment, error) {
	a := w.active
	index := w.j.state.openSegmentIndex()
	body := index.encode()
	w.pendingRecords = w.pendingRecords[:0]
	w.packer.beginFlush(a.sealed, a.end, a.tag, diskBound(1, len(body)))
	at := a.end
	rec := blockRecord(recordIndex, body)
	w.packer.addRecord(&rec)
	w.packer.closeChunk()
	if err := w.writePacked(); err != nil {
		return closedSegment{}, err
	}
	c := closedSegment{number: a.number, end: a.end, index: at, made: unixSeconds(a.made)}
	// Seal the handle first: a reader that finds an entry in a closed segment takes the index from the handle.
	w.j.handles.markClosed(a.number, index)
	w.j.mu.Lock()
	defer w.j.mu.Unlock()
	w.j.state.closeSegment(a.number)
	w.j.closed = append(w.j.closed, c)
	return c, nil
}

// activateSegment makes a new segment the open one, and applies the records that it already holds.
func (j *Journal) activateSegment(number uint64, b *segmentBuilder) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.active = number
	for i := range b.tail {
		if err := j.state.apply(&b.tail[i], b.placed[i].place, b.placed[i].off); err != nil {
			return err
		}
	}
	return nil
}

// rollSegment ends the open segment and begins one with room for a flush of at most size bytes, index included.
// ErrNoSpace leaves everything as it was; any other error comes from a write or sync.
func (w *writer) rollSegment(size int) error {
	tail := w.readIdleEntries()
	for i := range tail {
		size += len(tail[i].data) + entryHeadBytes
	}
	spare, err := w.j.spares.obtain(int64(w.active.initialEnd) + int64(size) + controlBytes)
	if err != nil {
		return err
	}
	old := w.active
	c, err := w.endSegment()
	if err != nil {
		return err
	}
	b := segmentBuilder{o: &w.j.o, number: old.number + 1, prev: old.tag, closed: w.j.closed, state: w.j.state,
		tail: tail, spare: spare}
	next, err := b.build()
	if err != nil {
		return err
	}
	w.j.handles.pin(next.segmentFile)
	if err := w.j.activateSegment(next.number, &b); err != nil {
		return err
	}
	w.active = next
	w.hasUnusedSegments = w.hasUnusedSegments || len(b.tail) > 0
	w.j.stats.countNewSegment(next.end, true)
	w.mark, err = w.mark.renew(&w.j.o, w.nextMark())
	if err != nil {
		return err
	}
	w.markDue = time.Time{}
	w.j.stats.countMarkWrite()
	// A segment that was nearly full has little space to free, and its file can become a spare as it is.
	if waste := old.reserved - int64(c.end); waste > w.j.o.SegmentBytes/trimShare {
		return trimSegment(&w.j.o, c.number, int64(c.end))
	}
	return nil
}
