package journal

import (
	"slices"

	"github.com/sealmq/sealmq/internal/atrest"
)

// packer lays the records of one flush out in chunks and seals them, ready for one write. Short records are copied
// once, into the chunk that they share. Of a long record, only what fills its first chunk is copied.
type packer struct {
	sealed *atrest.File
	start  uint32 // where the flush begins in the segment, which is also the durable point that its chunks state
	prev   tag    // of the chunk before the next one
	buf    []byte // sealed chunks so far
	plain  []byte // records of the chunk that is being filled
	head   []byte // of the record
	header []byte // of the chunk
	aad    []byte
}

// beginFlush starts a flush at place start, after a chunk with tag prev, and makes room for bound bytes.
func (p *packer) beginFlush(sealed *atrest.File, start uint32, prev tag, bound int) {
	p.sealed, p.start, p.prev = sealed, start, prev
	p.buf = growAligned(p.buf, bound)
	p.plain = slices.Grow(p.plain[:0], roomBytes)
}

// place returns the place of the chunk that is being filled.
func (p *packer) place() uint32 { return p.start + uint32(len(p.buf)) }

// addRecord adds a record, and returns the place of its chunk and its offset in the chunk's plaintext. It does not need
// the record's data once it has returned.
func (p *packer) addRecord(rec *record) (place, off uint32) {
	p.head = rec.appendHead(p.head[:0])
	if len(p.plain)+len(p.head)+len(rec.data) > roomBytes {
		p.closeChunk()
	}
	place, off = p.place(), uint32(len(p.plain))
	p.plain = append(p.plain, p.head...)
	data := rec.data
	if n := roomBytes - len(p.plain); len(data) > n {
		p.plain = append(p.plain, data[:n]...)
		p.closeChunk()
		for data = data[n:]; len(data) > 0; data = data[n:] {
			n = min(len(data), roomBytes)
			p.sealChunk(chunkPart, data[:n])
		}
		return place, off
	}
	p.plain = append(p.plain, data...)
	return place, off
}

// closeChunk seals the chunk that is being filled, if anything is in it.
func (p *packer) closeChunk() {
	if len(p.plain) > 0 {
		p.sealChunk(chunkRecords, p.plain)
		p.plain = p.plain[:0]
	}
}

// padToPage appends a chunk of zeros, so that the next flush begins at a multiple of pageBytes. The last chunk must be
// closed.
func (p *packer) padToPage() {
	if over := p.place() % pageBytes; over > 0 {
		p.sealChunk(chunkFill, zeroPage[:pageBytes-over-chunkHeaderBytes-atrest.Overhead])
	}
}

// sealChunk encrypts plain as the next chunk of the flush, chained to the previous chunk's tag, and appends it to the
// buffer.
func (p *packer) sealChunk(kind chunkKind, plain []byte) {
	h := chunkHeader{kind: kind, length: uint32(len(plain)), place: p.place(), durable: p.start, prev: p.prev}
	p.header = h.append(p.header[:0])
	p.aad = chunkAAD(p.aad[:0], p.header)
	p.buf = append(p.buf, p.header...)
	p.buf = p.sealed.Seal(p.buf, plain, p.aad)
	copy(p.prev[:], p.buf[len(p.buf)-tagBytes:])
	p.buf = append(p.buf, zeroPage[:h.diskBytes()-h.sealedBytes()]...)
}

var zeroPage [pageBytes]byte
