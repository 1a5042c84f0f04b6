package journal

import (
	"bytes"
	"errors"
	"fmt"
)

// replay reads one segment from its front: the state block, and then what the records change. Records count once their
// flush is known to have been durable; those of the last flush wait in pending.
type replay struct {
	segment *segmentFile
	chunks  *chunkReader
	records assembler

	block     *stateBlock
	state     *logState
	stateEnd  uint32 // end of the state block's last chunk
	firstPrev tag    // last tag of the previous segment, as the first chunk states it

	next    uint32 // place of the next chunk
	tag     tag    // of the chunk before it
	durable uint32 // where the flush that is being read began

	pending   []locatedRecord
	confirmed uint32 // everything below is in state, and was durable
	lastTag   tag    // of the chunk that ends at confirmed
	index     uint32 // place of the index, if it is below confirmed
	finished  bool   // the index has been seen
}

// startReplay begins to replay a segment by reading its state block. withData keeps the data of entries. A segment gets
// its name only when that block is durable, so any fault in it is damage.
func startReplay(s *segmentFile, withData bool) (*replay, error) {
	r := &replay{segment: s, chunks: newChunkReader(s), records: assembler{withData: withData}, next: firstPlace}
	for r.block == nil {
		torn, err := r.readNextChunk()
		if err != nil {
			return nil, err
		}
		if torn != nil {
			return nil, s.newDamagedError(r.next, "in the state block: %v", torn)
		}
	}
	r.stateEnd, r.confirmed, r.lastTag = r.next, r.next, r.tag
	r.durable = 0 // what follows the state block is another flush
	return r, nil
}

// readNextChunk reads the next chunk, checks that it continues the chain of tags, and collects its records. If the
// chunk begins a new flush, the previous flush was durable and its records are applied. The first result is not nil if
// there is no valid chunk.
func (r *replay) readNextChunk() (*tornError, error) {
	c, err := r.chunks.read(r.next)
	var torn *tornError
	if errors.As(err, &torn) {
		return torn, nil
	}
	if err != nil {
		return nil, err
	}
	if c.place == firstPlace {
		r.firstPrev, r.tag, r.durable = c.prev, c.prev, firstPlace
	}
	if c.prev != r.tag {
		return nil, r.segment.newDamagedError(c.place, "the chunk does not match its predecessor's tag")
	}
	if c.durable != r.durable {
		if c.durable != c.place || r.records.missingBytes > 0 {
			return nil, r.segment.newDamagedError(c.place, "the chunk has durable point %d in the middle of a flush",
				c.durable)
		}
		if err := r.applyPending(); err != nil {
			return nil, err
		}
		r.durable = c.durable
	}
	if err := r.records.parseChunk(c, r.collectRecord); err != nil {
		return nil, r.segment.classifyError(c.place, err)
	}
	r.next, r.tag = c.end(), c.tag
	return nil, nil
}

// collectRecord loads the segment's first record as its state block, and adds a copy of each later record to the
// pending ones.
func (r *replay) collectRecord(l *locatedRecord) error {
	if r.block == nil {
		return r.loadStateBlock(l)
	}
	if l.kind == recordState || l.place < r.stateEnd || r.stateEnd == 0 {
		return fmt.Errorf("%w: unexpected %v record with the state block", errRecord, l.kind)
	}
	keep := *l
	if l.kind == recordEntry && !r.records.withData {
		keep.data = nil
	} else {
		keep.data = bytes.Clone(l.data)
	}
	r.pending = append(r.pending, keep)
	return nil
}

// loadStateBlock parses the first record of a segment, which must be that segment's state block, and makes it the
// replay's initial state.
func (r *replay) loadStateBlock(l *locatedRecord) error {
	if l.kind != recordState {
		return fmt.Errorf("%w: %v record before the state block", errRecord, l.kind)
	}
	block, err := parseStateBlock(l.data)
	if err != nil {
		return err
	}
	if block.number != r.segment.number {
		return fmt.Errorf("%w: the state block belongs to segment %d", errBlock, block.number)
	}
	r.block, r.state = block, block.state
	return nil
}

// applyPending applies the pending records to the state, because their flush is known to have been durable.
func (r *replay) applyPending() error {
	for i := range r.pending {
		if err := r.applyRecord(&r.pending[i]); err != nil {
			return r.segment.classifyError(r.pending[i].place, err)
		}
	}
	clear(r.pending)
	r.pending = r.pending[:0]
	r.confirmed, r.lastTag = r.next, r.tag
	return nil
}

// applyRecord applies a durable record to the replayed state. If it is the segment's index, it checks the index against
// that state instead.
func (r *replay) applyRecord(l *locatedRecord) error {
	if r.finished {
		return fmt.Errorf("%w: %v record after the index", errRecord, l.kind)
	}
	if l.kind != recordIndex {
		return r.state.apply(&l.record, l.place, l.off)
	}
	index, err := parseIndex(l.data)
	if err != nil {
		return err
	}
	if !index.equal(r.state.openSegmentIndex()) {
		return fmt.Errorf("%w: the index does not match the segment's entries", errBlock)
	}
	r.index, r.finished = l.place, true
	return nil
}

// readToEnd replays a closed segment up to the offset end and applies all its records. Everything below end was
// durable, so whatever is missing there is damage.
func (r *replay) readToEnd(end uint32) error {
	for r.next < end {
		torn, err := r.readNextChunk()
		if err != nil {
			return err
		}
		if torn != nil {
			return r.segment.newDamagedError(r.next, "%v", torn)
		}
	}
	if r.next != end || r.records.missingBytes > 0 {
		return r.segment.newDamagedError(end, "the segment does not end at the offset that the next segment records")
	}
	return r.applyPending()
}

// readTail replays the newest segment until there is no valid chunk, and leaves the records of the last flush pending.
// It drops an unfinished record at the end, which was never acknowledged.
func (r *replay) readTail() error {
	for {
		torn, err := r.readNextChunk()
		if err != nil {
			return err
		}
		if torn != nil {
			return r.checkBeyondTear(torn)
		}
	}
}

// checkBeyondTear scans the segment after the first invalid chunk, to tell a torn write from damage. Valid chunks of
// the same flush may be there, because a power cut can leave any part of a write. A chunk with a higher durable point
// proves damage, which is returned as a [DamagedError].
func (r *replay) checkBeyondTear(torn *tornError) error {
	size, err := r.segment.file.Size()
	if err != nil {
		return fmt.Errorf("getting the size of %s: %w", r.segment.path, err)
	}
	var before *chunkHeader
	var beforeTag tag
	for place := int64(r.next) + unitBytes; place < min(size, maxSegmentEnd); {
		c, err := r.chunks.read(uint32(place))
		var none *tornError
		if errors.As(err, &none) {
			place += unitBytes
			continue
		}
		if err != nil {
			return err
		}
		if c.durable > r.next {
			return r.segment.newDamagedError(r.next, "%v, but a later chunk shows that this offset was durable", torn)
		}
		if before != nil && before.end() == c.place && c.prev != beforeTag {
			return r.segment.newDamagedError(c.place, "the chunk does not match its predecessor's tag")
		}
		before, beforeTag = &c.chunkHeader, c.tag
		place = int64(c.end())
	}
	return nil
}
