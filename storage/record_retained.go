package storage

import (
	"encoding/binary"
	"math"
	"math/bits"

	"github.com/sealmq/sealmq/internal/codec"
)

// BlockSeqs is the number of sequence numbers that one row of retained messages covers.
const BlockSeqs = 64

// Retained is a message that was acknowledged and is still stored. It is neither in the queue nor parked.
type Retained struct {
	Seq uint64
	// Address is the address that the message had. Its expiry time is never later than the one that the sender sealed.
	Address      Address
	AckedMinutes uint32 // the time of the acknowledgement in Unix minutes, rounded up
	Link         *Link  // nil unless it is a large message, whose pieces stay parked
}

// Bytes returns the size of the message's body record and of its pieces.
func (m *Retained) Bytes() uint64 {
	if m.Link != nil {
		return uint64(m.Address.Length) + m.Link.Bytes
	}
	return uint64(m.Address.Length)
}

// RetainedCounts describes the retained messages of a mailbox. They also count in [EpochState.Waiting],
// [MailboxState.Bytes] and [MailboxState.Shared].
type RetainedCounts struct {
	Messages, Bytes uint64 // Bytes includes the pieces of large messages
	First           uint64 // the lowest sequence number; 0 if there are no messages
	// CheckMinutes is the time for which a check is scheduled, no later than the end of any message's retention. It is
	// 0 if there are no messages.
	CheckMinutes uint64
	// TrimmedSeq and TrimmedMillis are the fields of the mailbox's [Trim].
	TrimmedSeq, TrimmedMillis uint64
	// Highest is the highest sequence number that was retained since the mailbox last retained nothing.
	Highest uint64
}

// OnlyRetained reports whether a mailbox has nothing but retained messages and their pieces.
func (s *MailboxState) OnlyRetained() bool {
	return s.Waiting() == s.Features.Retained.Messages+s.Parked.Pieces && s.Parked.UploadBytes == 0
}

// Trim identifies the newest message that a replay can no longer return because its retention has ended, or
// because it expired or was dropped in a mailbox that retains messages.
type Trim struct {
	Seq          uint64
	StoredMillis int64
}

// Retention decides when retained messages end.
type Retention struct {
	KeepMinutes uint32 // 0 if the mailbox retains nothing
	NowMinutes  uint32 // in Unix minutes, rounded down
}

// Until returns the time at which the retention of a message ends, in Unix minutes.
func (t Retention) Until(m *Retained) uint32 {
	if t.KeepMinutes == 0 {
		return 0
	}
	return min(m.AckedMinutes+t.KeepMinutes, m.Address.NotAfterMinutes)
}

// Ended reports whether the retention of a message has ended.
func (t Retention) Ended(m *Retained) bool { return t.Until(m) <= t.NowMinutes }

// Trims reports whether a reader misses something if a message is removed now. That is not so if the message has
// reached a TTL that its sender chose, which may be much shorter than that of the messages before it.
func (t Retention) Trims(m *Retained) bool {
	return !m.Address.SenderTTL || m.Address.NotAfterMinutes > t.NowMinutes
}

// Due returns, for each of the two indexes of retained messages, the key before which all rows contain a message whose
// retention has ended.
func (t Retention) Due() [2]ParkedKey {
	acked := uint64(math.MaxUint32)
	if t.KeepMinutes > 0 {
		acked = uint64(t.NowMinutes + 1 - min(t.KeepMinutes, t.NowMinutes))
	}
	return [...]ParkedKey{{Order: RetainedByAck, By: acked}, {Order: RetainedByExpiry, By: uint64(t.NowMinutes) + 1}}
}

// The indexes of the rows of retained messages, which share a table with those of parked messages. The Seq of a key is
// the number of the block.
const (
	RetainedByAck    ParkedOrder = 11 // by the earliest acknowledgement in the row
	RetainedByExpiry ParkedOrder = 12 // by the earliest expiry time in the row
)

// RetainedBlock is a row of retained messages: those whose sequence number, divided by [BlockSeqs], is Number.
type RetainedBlock struct {
	Number   uint64     // the key
	Messages []Retained // in ascending order
}

// Keys returns the index keys of the block. They are zero if it has no messages.
func (b *RetainedBlock) Keys() (keys [2]ParkedKey) {
	if len(b.Messages) == 0 {
		return keys
	}
	acked, expiry := uint32(math.MaxUint32), uint32(math.MaxUint32)
	for i := range b.Messages {
		m := &b.Messages[i]
		acked = min(acked, m.AckedMinutes)
		expiry = min(expiry, m.Address.NotAfterMinutes)
	}
	return [...]ParkedKey{{RetainedByAck, uint64(acked), b.Number}, {RetainedByExpiry, uint64(expiry), b.Number}}
}

func (b *RetainedBlock) append(dst []byte) []byte {
	var present, large uint64
	var addresses [BlockSeqs]Address
	for i := range b.Messages {
		m := &b.Messages[i]
		addresses[i] = m.Address
		present = present | 1<<(m.Seq%BlockSeqs)
		if m.Link != nil {
			large |= 1 << (m.Seq % BlockSeqs)
		}
	}
	dst = codec.AppendUvarint(codec.AppendU64(append(dst, rowVersion), present), large)
	dst = appendAddresses(dst, addresses[:len(b.Messages)])
	acked := uint32(0)
	for i := range b.Messages {
		m := &b.Messages[i]
		dst = codec.AppendUvarint(dst, uint64(m.AckedMinutes-acked))
		acked = m.AckedMinutes
		if m.Link != nil {
			dst = m.Link.append(dst)
		}
	}
	return dst
}

func (b *RetainedBlock) decode(row []byte) error {
	r := codec.NewReader(row)
	version(&r)
	present := r.U64()
	large := r.Uvarint()
	addresses := readAddresses(&r, BlockSeqs)
	if present == 0 || large&^present != 0 || len(addresses) != bits.OnesCount64(present) {
		r.Fail(errValue)
		addresses = nil
	}
	b.Messages = make([]Retained, len(addresses))
	acked := uint32(0)
	for i := range addresses {
		at := uint64(bits.TrailingZeros64(present))
		present &= present - 1
		acked += uint32(r.Length(1<<32 - 1))
		m := &b.Messages[i]
		*m = Retained{Seq: b.Number*BlockSeqs + at, Address: addresses[i], AckedMinutes: acked}
		if large&(1<<at) != 0 {
			m.Link = new(Link)
			m.Link.read(&r)
		}
	}
	return damaged("retained messages", r.Done())
}

// PutRetained writes a block, or deletes it if it has no messages. before contains the keys that it has in the store.
func (b *Batch) PutRetained(number uint64, block *RetainedBlock, before [2]ParkedKey) {
	if len(block.Messages) > 0 {
		b.v = block.append(b.v[:0])
		b.set(b.key(tableRetained).u64(number).u64(block.Number))
	} else if before[0] != (ParkedKey{}) {
		b.delete(b.key(tableRetained).u64(number).u64(block.Number))
	}
	b.v = b.v[:0]
	for i, k := range block.Keys() {
		if k != before[i] && before[i] != (ParkedKey{}) {
			b.delete(b.key(tableParkedOrder).parked(number, before[i]))
		}
		if k != before[i] && k != (ParkedKey{}) {
			b.set(b.key(tableParkedOrder).parked(number, k))
		}
	}
}

// RetainedBlock reads one row of retained messages.
func (r Reader) RetainedBlock(number, block uint64) (RetainedBlock, error) {
	var k [maxKey]byte
	b := RetainedBlock{Number: block}
	err := get(r.state, r.key(k[:], tableRetained).u64(number).u64(block), b.decode)
	return b, err
}

// RetainedFrom calls fn, in order, with the rows of a mailbox's retained messages, starting at the given block.
func (r Reader) RetainedFrom(number, block uint64, fn func(RetainedBlock) error) error {
	lower := r.key(nil, tableRetained).u64(number).u64(block)
	upper := r.key(nil, tableRetained).u64(number + 1)
	return r.scan(lower, upper, func(k, row []byte) error {
		b := RetainedBlock{Number: binary.BigEndian.Uint64(k[11:])}
		if err := b.decode(row); err != nil {
			return err
		}
		return fn(b)
	})
}
