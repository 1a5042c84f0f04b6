package storage

import (
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"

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
	expectRowVersion(&r)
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
	return wrapDamaged("retained messages", r.Done())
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
	err := getRow(r.state, r.key(k[:], tableRetained).u64(number).u64(block), b.decode)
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

// Retained reads one retained message, whether or not its retention has ended.
func (r Reader) Retained(number, seq uint64) (*Retained, error) {
	b, err := r.RetainedBlock(number, seq/BlockSeqs)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(b.Messages, func(m Retained) bool { return m.Seq == seq }); i >= 0 {
		return &b.Messages[i], nil
	}
	return nil, ErrNotFound
}

// searchRetained reports a mailbox's retained messages whose bodies are in the wanted entries.
func (l *liveSearch) searchRetained(r Reader, number uint64, s *MailboxState) (err error) {
	first := s.Features.Retained.First / BlockSeqs
	skip := sort.Search(int(s.Next/BlockSeqs-first), func(i int) bool {
		reached := true
		err = errors.Join(err, r.RetainedFrom(number, first+uint64(i), func(b RetainedBlock) error {
			reached = b.Messages[len(b.Messages)-1].Address.Index >= l.from
			return ErrStop
		}))
		return reached
	})
	if err != nil {
		return err
	}
	return r.RetainedFrom(number, first+uint64(skip), func(b RetainedBlock) error {
		for i := range b.Messages {
			if m := &b.Messages[i]; m.Address.Index >= l.to {
				return ErrStop
			} else if m.Address.Index >= l.from {
				l.reportMessage(number, m.Seq, &m.Address)
			}
		}
		return nil
	})
}

// isRetained reports whether a message is retained. It remembers the row that it read last.
func (p *pageCursor) isRetained(seq uint64) (bool, error) {
	if first := p.state.Features.Retained.First; first == 0 || seq < first {
		return false, nil
	}
	if block := seq/BlockSeqs + 1; block != p.block {
		b, err := p.reader.RetainedBlock(p.number, seq/BlockSeqs)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return false, err
		}
		p.block = block
		p.retained = 0
		for i := range b.Messages {
			p.retained |= 1 << (b.Messages[i].Seq % BlockSeqs)
		}
	}
	return p.retained&(1<<(seq%BlockSeqs)) != 0, nil
}

// Trimmed returns the newest message that the retention settings have removed. A message whose retention has ended
// counts as removed even if it is still stored. Use it on a snapshot.
func (r Reader) Trimmed(number uint64, t Retention) (Trim, error) {
	s, err := r.MailboxState(number)
	c := &s.Features.Retained
	trim := Trim{c.TrimmedSeq, int64(c.TrimmedMillis)}
	if err != nil || c.Messages == 0 || t.KeepMinutes > 0 && uint64(t.NowMinutes) < c.CheckMinutes {
		return trim, err
	}
	var blocks []uint64
	for _, due := range t.Due() {
		if blocks, err = r.appendLastBlocks(blocks, number, due); err != nil {
			return trim, err
		}
	}
	slices.Sort(blocks)
	for _, block := range slices.Backward(slices.Compact(blocks)) {
		if (block+1)*BlockSeqs <= trim.Seq {
			break
		}
		b, err := r.RetainedBlock(number, block)
		if err != nil {
			return trim, err
		}
		for i := range b.Messages {
			if m := &b.Messages[i]; m.Seq > trim.Seq && t.Ended(m) && t.Trims(m) {
				trim = Trim{m.Seq, m.Address.StoredMillis}
			}
		}
	}
	return trim, nil
}

// trimmedBlocks is how many of the rows that ended last [Reader.Trimmed] considers in each index. Messages end in
// nearly the order of their numbers, so the newest one is among these.
const trimmedBlocks = 256

// appendLastBlocks appends the numbers of up to trimmedBlocks retained blocks that precede a key in its index, the
// nearest first.
func (r Reader) appendLastBlocks(blocks []uint64, number uint64, before ParkedKey) (_ []uint64, err error) {
	iter, err := r.state.NewIter(&pebble.IterOptions{
		LowerBound: r.key(nil, tableParkedOrder).parked(number, ParkedKey{Order: before.Order}),
		UpperBound: r.key(nil, tableParkedOrder).parked(number, before),
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = closeAfter(iter, err) }()
	for ok, n := iter.Last(), 0; ok && n < trimmedBlocks; ok, n = iter.Prev(), n+1 {
		k := iter.Key()
		blocks = append(blocks, binary.BigEndian.Uint64(k[len(k)-8:]))
	}
	return blocks, iter.Error()
}
