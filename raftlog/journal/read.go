package journal

import (
	"errors"
	"fmt"
	"io"
	"sync"
)

// location is where an entry is.
type location struct {
	slot
	segment uint64
	closed  closedSegment // the segment, if it is closed; else its number is 0
}

// locate finds the segment of an entry, even of one below the base. In the open segment it also finds the slot.
func (g *Group) locate(index uint64) (location, error) {
	j := g.j
	j.mu.RLock()
	defer j.mu.RUnlock()
	s := j.state.groups[g.id]
	if s == nil {
		return location{}, ErrNotFound
	}
	if found, ok := s.findOpen(index); ok {
		return location{slot: found, segment: j.active}, nil
	}
	number, ok := s.findRun(index)
	if !ok {
		return location{}, ErrNotFound
	}
	at, ok := findClosed(j.closed, number)
	if !ok {
		return location{}, ErrNotFound
	}
	return location{segment: number, closed: at}, nil
}

// findClosed finds the closed segment with a number in a list that is sorted by number.
func findClosed(closed []closedSegment, number uint64) (closedSegment, bool) {
	lo, hi := 0, len(closed)
	for lo < hi {
		mid := int(uint(lo+hi) / 2)
		if closed[mid].number < number {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	if lo == len(closed) || closed[lo].number != number {
		return closedSegment{}, false
	}
	return closed[lo], true
}

// withEntry calls use with the open segment file and the slot of an entry, and returns the result. A segment may be
// released while it is read, because its last entries were compacted or copied elsewhere. An error from such a segment
// is not damage, so withEntry then looks for the entry again.
func (g *Group) withEntry(index uint64, use func(*handle, slot) error) error {
	for {
		h, at, err := g.acquireEntry(index)
		if err == nil {
			err = use(h, at.slot)
			g.j.handles.release(h)
		}
		if err == nil || errors.Is(err, ErrNotFound) || errors.Is(err, ErrClosed) {
			return err
		}
		now, gone := g.locate(index)
		if gone != nil {
			return gone
		}
		if now.segment == at.segment {
			return err
		}
	}
}

// acquireEntry returns the handle of an entry's segment, which the caller must release, and the entry's position in it.
// After an error, the location still says which segment that is.
func (g *Group) acquireEntry(index uint64) (*handle, location, error) {
	h, at, err := g.acquireSegment(index)
	if err != nil || at.closed.number == 0 {
		return h, at, err
	}
	found, ok := findSlot(h.index[g.id], index)
	if !ok {
		g.j.handles.release(h)
		return nil, at, h.newDamagedError(at.closed.end, "entry %d of group %d is not in the segment", index, g.id)
	}
	at.slot = found
	return h, at, nil
}

// acquireSegment returns the handle of the segment that contains an entry, which the caller must release. It opens a
// closed segment that is not in the cache.
func (g *Group) acquireSegment(index uint64) (*handle, location, error) {
	// The open segment is always in the cache. But after locate it may be closed and leave the cache: then look again.
	for range 2 {
		at, err := g.locate(index)
		if err != nil {
			return nil, at, err
		}
		if h := g.j.handles.get(at.segment); h != nil {
			return h, at, nil
		}
		if at.closed.number != 0 {
			h, err := g.j.loadSegment(at.closed)
			return h, at, err
		}
	}
	return nil, location{}, ErrClosed
}

// loadSegment opens a closed segment, reads its index and adds both to the cache. The caller must release the handle.
func (j *Journal) loadSegment(c closedSegment) (*handle, error) {
	s, err := openSegment(&j.o, c.number)
	if err != nil {
		return nil, err
	}
	index, err := loadIndex(s, c)
	if err != nil {
		s.file.Close()
		return nil, err
	}
	return j.handles.add(s, index), nil
}

// TermOf returns the term of an entry in the log, or of the entry just below the base.
func (g *Group) TermOf(index uint64) (uint64, error) {
	if first, prevTerm := g.Base(); first > 1 && index == first-1 {
		return prevTerm, nil
	}
	if !g.isAtOrAboveBase(index) {
		return 0, ErrNotFound
	}
	var term uint64
	err := g.withEntry(index, func(_ *handle, at slot) error {
		term = at.term
		return nil
	})
	return term, err
}

// Entry returns an entry with all its data. The error is ErrNotFound if there is no such entry, and a *DamagedError if
// it is damaged.
func (g *Group) Entry(index uint64) (e Entry, err error) {
	if !g.isAtOrAboveBase(index) {
		return Entry{}, ErrNotFound
	}
	err = g.withEntry(index, func(h *handle, at slot) error {
		data, err := h.readData(g.id, at, 0, int(at.length))
		e = Entry{Index: at.index, Term: at.term, Kind: at.kind, Data: data}
		return err
	})
	if err != nil {
		return Entry{}, err
	}
	return e, nil
}

// isAtOrAboveBase reports whether an index has not been compacted from the log. An entry below the base may still be
// readable in its segment.
func (g *Group) isAtOrAboveBase(index uint64) bool {
	base, _ := g.Base()
	return index >= base
}

// ReadAt returns n bytes of an entry's data, starting at off. It reads only the chunks that contain them. Entries below
// the base are readable until their segment is dropped. ReadAt returns ErrNotFound if the entry has a different term.
func (g *Group) ReadAt(index, term uint64, off, n int) (data []byte, err error) {
	err = g.withEntry(index, func(h *handle, at slot) error {
		if at.term != term {
			return ErrNotFound
		}
		if off < 0 || n < 0 || n > int(at.length) || off > int(at.length)-n {
			return fmt.Errorf("cannot read %d bytes at offset %d of an entry of %d bytes", n, off, at.length)
		}
		data, err = h.readData(g.id, at, off, n)
		return err
	})
	return data, err
}

// PartOf returns the number of the part that has byte off of an entry's data, and the byte's offset in that part. A
// part is what one chunk holds of an entry, so it costs as much to read as any single byte of it.
func PartOf(off int) (part, at int) {
	part, at = dataPart(entryHeadBytes, off)
	if part == 0 {
		return 0, off
	}
	return part, at
}

// ReadPart is [Group.ReadAt] for a whole part; see [PartOf].
func (g *Group) ReadPart(index, term uint64, part int) (data []byte, err error) {
	err = g.withEntry(index, func(h *handle, at slot) error {
		from, to := max(part*roomBytes-entryHeadBytes, 0), min((part+1)*roomBytes-entryHeadBytes, int(at.length))
		if at.term != term || from >= to {
			return ErrNotFound
		}
		data, err = h.readData(g.id, at, from, to-from)
		return err
	})
	return data, err
}

// Uncache advises the operating system to drop from the page cache the part of a segment that precedes an entry. Call
// it during a full scan of the journal, so that the scan does not evict other cached data.
func (g *Group) Uncache(index uint64) {
	g.withEntry(index, func(h *handle, at slot) error { // it is only advice, so errors do not matter
		if f, ok := h.file.(interface{ uncache(bytes int64) }); ok {
			f.uncache(int64(at.place))
		}
		return nil
	})
}

// readBuffer holds the memory that a read needs besides its result.
type readBuffer struct{ disk, plain, aad []byte }

var readBuffers = sync.Pool{New: func() any {
	return &readBuffer{disk: make([]byte, chunkBytes), plain: make([]byte, 0, roomBytes), aad: make([]byte, 0, 128)}
}}

// readData reads and decrypts n bytes at offset off of an entry's data. It reads only the chunks that contain them.
func (s *segmentFile) readData(group uint16, at slot, off, n int) ([]byte, error) {
	b := readBuffers.Get().(*readBuffer)
	defer readBuffers.Put(b)
	if int(at.off)+entryHeadBytes+int(at.length) <= roomBytes {
		plain, err := s.decryptChunkAt(b, at.place, chunkRecords, b.plain)
		if err == nil {
			err = s.checkEntryRecord(group, at, plain)
		}
		if err != nil {
			return nil, err
		}
		from := int(at.off) + entryHeadBytes + off
		return append(make([]byte, 0, n), plain[from:from+n]...), nil
	}
	return s.readLongEntry(b, group, at, off, n)
}

// readLongEntry reads and decrypts n bytes at offset off of an entry that spans several chunks. All but its last chunk
// are full, so their positions can be computed.
func (s *segmentFile) readLongEntry(b *readBuffer, group uint16, at slot, off, n int) ([]byte, error) {
	// If all data of a chunk is wanted, the chunk is opened into the result.
	data := make([]byte, 0, n)
	part, from := dataPart(entryHeadBytes, off)
	for len(data) < n {
		place := at.place + uint32(part*chunkBytes)
		kind := chunkPart
		if part == 0 {
			kind = chunkRecords
		}
		if want := n - len(data); from == 0 && want >= roomBytes {
			var err error
			if data, err = s.decryptChunkAt(b, place, kind, data); err != nil {
				return nil, err
			}
			part++
			continue
		}
		plain, err := s.decryptChunkAt(b, place, kind, b.plain)
		if err == nil && part == 0 {
			err = s.checkEntryRecord(group, at, plain)
		}
		if err != nil {
			return nil, err
		}
		to := min(len(plain), from+n-len(data))
		if from >= to {
			return nil, s.newDamagedError(place, "the entry's data ends prematurely in this chunk")
		}
		data = append(data, plain[from:to]...)
		part, from = part+1, 0
	}
	return data, nil
}

// checkEntryRecord checks that the record at a slot is the entry that the index says is there.
func (s *segmentFile) checkEntryRecord(group uint16, at slot, plain []byte) error {
	rec := record{kind: recordEntry, group: group, index: at.index, term: at.term, entryKind: at.kind,
		length: int(at.length)}
	var head [entryHeadBytes]byte
	if int(at.off)+entryHeadBytes > len(plain) ||
		string(plain[at.off:at.off+entryHeadBytes]) != string(rec.appendHead(head[:0])) {
		return s.newDamagedError(at.place, "the record does not match the segment's index")
	}
	if whole := int(at.off) + entryHeadBytes + int(at.length); whole <= roomBytes && whole > len(plain) {
		return s.newDamagedError(at.place, "the entry's data ends prematurely in this chunk")
	}
	return nil
}

// decryptChunkAt reads the chunk at an offset in the segment, and appends its plaintext to dst. It returns a
// [DamagedError] if the chunk is invalid or of another kind.
func (s *segmentFile) decryptChunkAt(b *readBuffer, place uint32, kind chunkKind, dst []byte) ([]byte, error) {
	n, err := s.file.ReadAt(b.disk[:chunkBytes], int64(place))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("reading %s: %w", s.path, err)
	}
	h, err := parseChunkHeader(b.disk[:n])
	if err != nil {
		return nil, s.newDamagedError(place, "%v", err)
	}
	if h.place != place || h.kind != kind || h.sealedBytes() > n {
		return nil, s.newDamagedError(place, "unexpected chunk at this offset")
	}
	plain, err := openChunk(s.sealed, &h, dst, b.disk[:n], b.aad)
	if err != nil {
		return nil, s.newDamagedError(place, "%v", err)
	}
	return plain, nil
}
