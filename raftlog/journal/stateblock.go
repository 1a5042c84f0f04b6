package journal

import (
	"errors"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// closedSegment is what the journal keeps in memory of a closed segment.
type closedSegment struct {
	number uint64
	end    uint32 // nothing at or after this place counts
	index  uint32 // place of the chunk that its index begins in, 0 if it ended without one
	made   uint64 // unix seconds
}

func (c *closedSegment) createdAt() time.Time { return time.Unix(int64(c.made), 0) }

// stateBlock holds the state of the journal before its segment: the older segments, and every group. So nothing but
// entries is lost when an older segment is dropped. After a restart the block says where the previous segment ends.
//
//	u8 version = 4 | u64 number of this segment | u64 unix seconds when it was made
//	uvarint segments, rising, each:
//	    uvarint number less the one before | uvarint end/512 | uvarint place of its index/512, 0 if none |
//	    uvarint unix seconds when it was made
//	uvarint groups, rising, each:
//	    u16 group | u64 term | u64 vote's term | bytes8 candidate | u64 base | u64 term below base
//	    uvarint runs, rising, each (together they are exactly the entries that can be read):
//	        uvarint position of its segment above, less that of the run before
//	        uvarint first index less the last of the run before
//	        uvarint entries in it, at least 1
type stateBlock struct {
	number      uint64
	madeSeconds uint64
	closed      []closedSegment
	state       *logState
}

const stateBlockVersion = 4

var errBlock = errors.New("invalid block")

func (b *stateBlock) encode() []byte {
	dst := []byte{stateBlockVersion}
	dst = codec.AppendU64(dst, b.number)
	dst = codec.AppendU64(dst, b.madeSeconds)
	dst = codec.AppendUvarint(dst, uint64(len(b.closed)))
	before := uint64(0)
	position := make(map[uint64]uint64, len(b.closed))
	for i, c := range b.closed {
		dst = codec.AppendUvarint(dst, c.number-before)
		dst = codec.AppendUvarint(dst, uint64(c.end/unitBytes))
		dst = codec.AppendUvarint(dst, uint64(c.index/unitBytes))
		dst = codec.AppendUvarint(dst, c.made)
		before = c.number
		position[c.number] = uint64(i)
	}
	ids := b.state.groupIDs()
	dst = codec.AppendUvarint(dst, uint64(len(ids)))
	for _, id := range ids {
		dst = b.state.groups[id].encode(codec.AppendU16(dst, id), position)
	}
	return dst
}

// encode appends the group's term, vote, base and runs to a state block. position maps a segment's number to its place
// in the block's table.
func (g *groupState) encode(dst []byte, position map[uint64]uint64) []byte {
	dst = codec.AppendU64(dst, g.term)
	dst = codec.AppendU64(dst, g.voteTerm)
	dst = codec.AppendBytes8(dst, []byte(g.candidate))
	dst = codec.AppendU64(dst, g.base)
	dst = codec.AppendU64(dst, g.baseTerm)
	dst = codec.AppendUvarint(dst, uint64(len(g.runs)))
	pos, last := uint64(0), uint64(0)
	for _, r := range g.runs {
		dst = codec.AppendUvarint(dst, position[r.segment]-pos)
		dst = codec.AppendUvarint(dst, r.first-last)
		dst = codec.AppendUvarint(dst, r.last-r.first+1)
		pos, last = position[r.segment], r.last
	}
	return dst
}

func parseStateBlock(b []byte) (*stateBlock, error) {
	r := codec.NewReader(b)
	if v := r.U8(); r.Err() == nil && v != stateBlockVersion {
		return nil, fmt.Errorf("state block: %w %d", ErrVersion, v)
	}
	block := &stateBlock{number: r.U64(), madeSeconds: r.U64(), state: newLogState()}
	block.closed = make([]closedSegment, 0, r.Count(1<<24, 4))
	before := uint64(0)
	for range cap(block.closed) {
		c := closedSegment{number: before + r.Uvarint(), end: readPlace(&r), index: readPlace(&r), made: r.Uvarint()}
		if c.number <= before || c.number >= block.number || c.end < firstPlace || c.index >= c.end {
			r.Fail(fmt.Errorf("%w: invalid segment %d in the segment table", errBlock, c.number))
		}
		if r.Err() != nil {
			break
		}
		block.closed = append(block.closed, c)
		before = c.number
	}
	lastID := -1
	for range r.Count(MaxGroups, 36) {
		id := r.U16()
		if int(id) <= lastID {
			r.Fail(fmt.Errorf("%w: groups are not in ascending order", errBlock))
		}
		lastID = int(id)
		block.state.groups[id] = readGroupState(&r, block.closed)
	}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("state block: %w", err)
	}
	return block, nil
}

// readGroupState decodes one group of a state block. closed is the block's table of segments.
func readGroupState(r *codec.Reader, closed []closedSegment) *groupState {
	g := &groupState{term: r.U64(), voteTerm: r.U64(), candidate: string(r.Bytes8()), base: r.U64(), baseTerm: r.U64()}
	if g.voteTerm > g.term || g.base == 0 {
		r.Fail(fmt.Errorf("%w: invalid term, vote or base of a group", errBlock))
	}
	n := r.Count(1<<28, 3)
	g.runs = make([]run, 0, n)
	pos, last := uint64(0), uint64(0)
	for range n {
		pos += r.Uvarint()
		first, count := last+r.Uvarint(), r.Uvarint()
		end := first + count - 1
		// Sums that wrap are caught too: first would not be above last, or end would be below first.
		if pos >= uint64(len(closed)) || first <= last || count == 0 || end < first {
			r.Fail(fmt.Errorf("%w: invalid entry ranges of a group", errBlock))
		}
		if r.Err() != nil {
			break
		}
		g.runs = append(g.runs, run{segment: closed[pos].number, first: first, last: end})
		last = end
	}
	return g
}

// readPlace reads an offset in a segment, which is written in units.
func readPlace(r *codec.Reader) uint32 {
	v := r.Uvarint()
	if v > maxSegmentEnd/unitBytes {
		r.Fail(fmt.Errorf("%w: offset exceeds the maximum segment size", errBlock))
		return 0
	}
	return uint32(v) * unitBytes
}
