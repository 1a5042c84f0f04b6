package storage

import (
	"encoding/binary"
	"math"
)

// SpilledCounts describes the leased messages of a mailbox that are spilled: the state machine does not keep their
// leases in memory, and no command reads all of them. [ParkedCounts.Leased] includes them.
type SpilledCounts struct {
	Messages   uint64
	Bytes      uint64 // of their body records
	PieceBytes uint64 // of the pieces of those that are large
}

// HolderIndex returns the sort value of a lease in [ParkedSpilledByHolder]. Different leases can have the same value.
func HolderIndex(receiver, attempt [16]byte) uint64 {
	high, low := Hash16(string(receiver[:])), Hash16(string(attempt[:]))
	return uint64(binary.BigEndian.Uint32(high[:]))<<32 | uint64(binary.BigEndian.Uint32(low[:]))
}

// HolderRange returns the lowest and the highest [HolderIndex] of a receiver.
func HolderRange(receiver [16]byte) (low, high uint64) {
	by := HolderIndex(receiver, [16]byte{})
	return by &^ math.MaxUint32, by | math.MaxUint32
}

// ParkedKeysBy is [Reader.ParkedKeys] for the keys of one index whose sort values are from low to high.
func (r Reader) ParkedKeysBy(number uint64, order ParkedOrder, low, high uint64, fn func(ParkedKey) error) error {
	return r.ParkedKeys(number, ParkedKey{order, low, 0}, ParkedKey{order, high, math.MaxUint64}, fn)
}

// IsSpilled reports whether a span of the page is under a spilled lease.
func (p *Page) IsSpilled(s Span) bool { return s.State == SpanLeased && p.Leases[s.Ref].Spilled }
