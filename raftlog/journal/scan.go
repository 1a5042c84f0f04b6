package journal

import (
	"errors"
	"fmt"
	"io"

	"github.com/sealmq/sealmq/internal/codec"
)

// windowBytes is how much of a segment a scan reads at a time.
const windowBytes = 512 << 10

// window reads a file forward through a buffer.
type window struct {
	file File
	buf  []byte
	off  int64
}

// readAt returns n bytes at off, fewer at the end of the file. They are valid until the next call.
func (w *window) readAt(off int64, n int) ([]byte, error) {
	if off >= w.off && off+int64(n) <= w.off+int64(len(w.buf)) {
		return w.buf[off-w.off:][:n], nil
	}
	if cap(w.buf) < windowBytes {
		w.buf = make([]byte, windowBytes)
	}
	w.buf = w.buf[:cap(w.buf)]
	got, err := w.file.ReadAt(w.buf, off)
	if err != nil && !errors.Is(err, io.EOF) {
		w.buf = w.buf[:0]
		return nil, err
	}
	w.buf, w.off = w.buf[:got], off
	return w.buf[:min(n, got)], nil
}

// chunk is a chunk that was authenticated at its place.
type chunk struct {
	chunkHeader
	tag   tag
	plain []byte // valid until the next chunk is read
}

// tornError says why there is no valid chunk at a place. The caller decides whether that is a torn tail or damage.
type tornError struct{ reason string }

func (e *tornError) Error() string { return e.reason }

// chunkReader authenticates chunks of one segment, in any order.
type chunkReader struct {
	segment *segmentFile
	window  window
	plain   []byte
	aad     []byte
}

func newChunkReader(s *segmentFile) *chunkReader {
	return &chunkReader{segment: s, window: window{file: s.file}}
}

// read returns the chunk at a place. The error is a tornError unless reading itself failed.
func (c *chunkReader) read(place uint32) (*chunk, error) {
	b, err := c.window.readAt(int64(place), chunkBytes)
	if err != nil {
		return nil, &readError{err}
	}
	h, err := parseChunkHeader(b)
	if err != nil {
		return nil, &tornError{err.Error()}
	}
	if h.place != place {
		return nil, &tornError{fmt.Sprintf("the chunk belongs at offset %d", h.place)}
	}
	if len(b) < h.diskBytes() {
		return nil, &tornError{"the file ends inside a chunk"}
	}
	plain, err := openChunk(c.segment.sealed, &h, c.plain[:0], b, c.aad)
	if err != nil {
		return nil, &tornError{err.Error()}
	}
	c.plain = plain
	if !isAllZero(b[h.sealedBytes():h.diskBytes()]) {
		return nil, &tornError{"padding is not zero"}
	}
	found := &chunk{chunkHeader: h, plain: plain}
	copy(found.tag[:], b[h.sealedBytes()-tagBytes:])
	return found, nil
}

// locatedRecord is a record with its place, and the end of the chunk that it ends in.
type locatedRecord struct {
	record
	place, off uint32
	end        uint32
}

// assembler reads chunks in order and returns the records in them.
type assembler struct {
	withData     bool // keep entries' data; blocks are always kept
	long         locatedRecord
	missingBytes int // bytes of the long record's data that are still to come; 0 if no record is unfinished
}

// parseChunk calls visit with every record that ends in the chunk. Its data is valid until visit returns. An error
// means that the chunk, though authentic, holds something that the format does not allow.
func (a *assembler) parseChunk(c *chunk, visit func(*locatedRecord) error) error {
	if (c.kind == chunkPart) != (a.missingBytes > 0) {
		return fmt.Errorf("%w: unexpected chunk of kind %d", errRecord, c.kind)
	}
	if c.kind == chunkFill {
		if !isAllZero(c.plain) {
			return fmt.Errorf("%w: a padding chunk is not all zeros", errRecord)
		}
		return nil
	}
	if c.kind == chunkPart {
		return a.continueLongRecord(c, visit)
	}
	r := codec.NewReader(c.plain)
	for r.Len() > 0 {
		l := locatedRecord{place: c.place, off: uint32(len(c.plain) - r.Len()), end: c.end()}
		l.record = readRecordHead(&r)
		if r.Err() != nil {
			return r.Err()
		}
		if l.length > r.Len() {
			return a.beginLongRecord(&l, r.Rest(), len(c.plain))
		}
		l.data = r.Take(l.length)
		if err := visit(&l); err != nil {
			return err
		}
	}
	return r.Err()
}

// beginLongRecord starts to collect a record that continues in the next chunks. front is its data in the first chunk,
// which it must fill alone.
func (a *assembler) beginLongRecord(l *locatedRecord, front []byte, chunkLength int) error {
	if l.off != 0 || chunkLength != roomBytes {
		return fmt.Errorf("%w: %v record is longer than its chunk", errRecord, l.kind)
	}
	a.long = *l
	a.missingBytes = l.length - len(front)
	if a.keepsData() {
		a.long.data = append(make([]byte, 0, min(l.length, maxAhead)), front...)
	}
	return nil
}

// maxAhead bounds how much memory is allocated for a record by its length alone, before its bytes have been read.
const maxAhead = 1 << 20

// keepsData reports whether the data of the current long record is collected. That of entries is skipped unless
// withData is set.
func (a *assembler) keepsData() bool { return a.withData || a.long.kind != recordEntry }

// continueLongRecord adds a continuation chunk to the current long record, and calls visit if that completes the
// record.
func (a *assembler) continueLongRecord(c *chunk, visit func(*locatedRecord) error) error {
	if len(c.plain) != min(a.missingBytes, roomBytes) {
		return fmt.Errorf("%w: unexpected continuation of %d bytes", errRecord, len(c.plain))
	}
	a.missingBytes -= len(c.plain)
	if a.keepsData() {
		a.long.data = append(a.long.data, c.plain...)
	}
	if a.missingBytes > 0 {
		return nil
	}
	l := a.long
	l.end = c.end()
	a.long = locatedRecord{}
	return visit(&l)
}
