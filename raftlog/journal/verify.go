package journal

import "fmt"

// verifyClosedSegments checks the older segments that hold entries of a log, newest first. Each must be there, belong
// to this journal, end with the chunk that the next one was written after, and hold the entries that the newest state
// block says. The newest VerifyBytes of them are read in full; in the others, damage is found when it is read.
func (j *Journal) verifyClosedSegments(last *replay) error {
	needed := make(map[uint64]map[uint16][]run)
	for id, g := range last.state.groups {
		for _, r := range g.liveRuns() {
			if needed[r.segment] == nil {
				needed[r.segment] = make(map[uint16][]run)
			}
			needed[r.segment][id] = append(needed[r.segment][id], r)
		}
	}
	left := j.o.VerifyBytes
	next := chainLink{number: last.segment.number, prev: last.firstPrev, known: true}
	closed := last.block.closed
	for i := len(closed) - 1; i >= 0; i-- {
		c := closed[i]
		if len(needed[c.number]) == 0 {
			next = chainLink{}
			continue
		}
		var err error
		if next, err = j.verifySegment(c, next, needed[c.number], left > 0); err != nil {
			return err
		}
		left -= int64(c.end)
	}
	return nil
}

// chainLink holds what a segment's first chunk says of the segment before it, if that chunk was read.
type chainLink struct {
	number uint64
	prev   tag
	known  bool
}

// verifySegment checks that a closed segment precedes next and contains the given runs, and caches its index. whole
// reads all of it. The result is the link for checking the segment before it.
func (j *Journal) verifySegment(c closedSegment, next chainLink, runs map[uint16][]run, whole bool) (chainLink, error) {
	s, err := openSegment(&j.o, c.number)
	if err != nil {
		return chainLink{}, err
	}
	seen, index, err := inspectSegment(s, c, whole)
	if err == nil {
		err = seen.checkChain(s, c, next)
	}
	if err == nil && index != nil {
		err = checkRunsPresent(s, c, index, runs)
	}
	if err != nil || index == nil {
		s.file.Close()
		return chainLink{number: c.number, prev: seen.first, known: seen.front}, err
	}
	j.handles.put(s, index)
	return chainLink{number: c.number, prev: seen.first, known: seen.front}, nil
}

// inspection holds what was read of the two ends of a closed segment.
type inspection struct {
	first, last tag
	front, back bool // which of them was seen
}

// checkChain compares the segment's last tag with the one that the next segment was written after, if that one is still
// there.
func (i inspection) checkChain(s *segmentFile, c closedSegment, next chainLink) error {
	if next.known && next.number == c.number+1 && i.back && next.prev != i.last {
		return s.newDamagedError(c.end, "this segment is not the predecessor of segment %s", segmentName(next.number))
	}
	return nil
}

// inspectSegment reads a closed segment: all of it, or only its size, its first chunk and its index.
func inspectSegment(s *segmentFile, c closedSegment, whole bool) (inspection, segmentIndex, error) {
	size, err := s.file.Size()
	if err != nil {
		return inspection{}, nil, fmt.Errorf("getting the size of %s: %w", s.path, err)
	}
	if size < int64(c.end) {
		return inspection{}, nil, s.newDamagedError(uint32(size),
			"the segment is truncated; it was %d bytes long", c.end)
	}
	if whole {
		index, seen, err := rebuildIndex(s, c)
		return seen, index, err
	}
	first, err := newChunkReader(s).read(firstPlace)
	if err != nil {
		return inspection{}, nil, s.classifyError(firstPlace, err)
	}
	seen := inspection{first: first.prev, front: true}
	if c.index == 0 {
		return seen, nil, nil
	}
	index, last, err := readIndex(s, c)
	seen.last, seen.back = last, true
	return seen, index, err
}

// checkRunsPresent returns a [DamagedError] unless the index of a closed segment contains every entry of the given
// runs.
func checkRunsPresent(s *segmentFile, c closedSegment, index segmentIndex, runs map[uint16][]run) error {
	for id, rs := range runs {
		for _, r := range rs {
			if !index.containsRun(id, r) {
				return s.newDamagedError(c.end, "entries %d to %d of group %d are not in the segment",
					r.first, r.last, id)
			}
		}
	}
	return nil
}

// loadIndex returns where the entries of a closed segment are. It reads the segment's index, or, if it ended without
// one, all of it.
func loadIndex(s *segmentFile, c closedSegment) (segmentIndex, error) {
	if c.index == 0 {
		index, _, err := rebuildIndex(s, c)
		return index, err
	}
	index, _, err := readIndex(s, c)
	return index, err
}

// rebuildIndex replays all of a closed segment, and returns the positions of its entries and the tags at its two ends.
func rebuildIndex(s *segmentFile, c closedSegment) (segmentIndex, inspection, error) {
	r, err := startReplay(s, false)
	if err != nil {
		return nil, inspection{}, err
	}
	if err := r.readToEnd(c.end); err != nil {
		return nil, inspection{}, err
	}
	return r.state.openSegmentIndex(), inspection{first: r.firstPrev, front: true, last: r.lastTag, back: true}, nil
}

// readIndex reads the index at a closed segment's end, and returns the tag of the segment's last chunk with it.
func readIndex(s *segmentFile, c closedSegment) (index segmentIndex, last tag, err error) {
	chunks, records := newChunkReader(s), assembler{}
	for place := c.index; place < c.end; {
		found, err := chunks.read(place)
		if err == nil {
			err = records.parseChunk(found, func(l *locatedRecord) (err error) {
				if l.kind != recordIndex || index != nil {
					return fmt.Errorf("%w: unexpected %v record with the index", errRecord, l.kind)
				}
				index, err = parseIndex(l.data)
				return err
			})
		}
		if err != nil {
			return nil, last, s.classifyError(place, err)
		}
		place, last = found.end(), found.tag
	}
	if index == nil {
		return nil, last, s.newDamagedError(c.index, "the segment's index is not at its recorded offset")
	}
	return index, last, nil
}
