package server

import (
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

// numbering translates between the sequence numbers in rows and those in frames, which are higher by its value.
//
// A restore takes the rows back in time, so they use numbers again that clients know as other messages. Rows cannot
// skip numbers. So every number is shifted on its way out and back on its way in: see [wire.SeqBase].
type numbering uint64

// noSeq is a number in rows that no message reaches.
const noSeq = 1 << 63

// toClient converts a stored sequence number into the one that clients see. 0 stands for none on both sides.
func (n numbering) toClient(seq uint64) uint64 {
	if seq == 0 {
		return 0
	}
	return seq + uint64(n)
}

// toStored converts a client's sequence number into the stored one. A number of an earlier incarnation becomes 0, so
// that all messages come after it.
func (n numbering) toStored(seq uint64) uint64 { return seq - min(seq, uint64(n)) }

// appendRanges translates a client's ranges. Numbers of an earlier incarnation become numbers of no message, so that
// each still gets its answer, in its place.
func (n numbering) appendRanges(dst []machine.SeqRange, seqs []wire.SeqRange) []machine.SeqRange {
	for _, s := range seqs {
		if s.First <= uint64(n) {
			earlier := min(uint64(s.Count), uint64(n)-s.First+1)
			dst = append(dst, machine.SeqRange{First: noSeq, Count: uint32(earlier)})
			s.First += earlier
			s.Count -= uint32(earlier)
		}
		if s.Count > 0 {
			dst = append(dst, machine.SeqRange{First: s.First - uint64(n), Count: s.Count})
		}
	}
	return dst
}
