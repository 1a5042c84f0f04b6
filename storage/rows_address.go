package storage

import "github.com/sealmq/sealmq/internal/codec"

// PageSeqs is the number of sequence numbers in one page of delivery states. An address row never spans two pages.
const PageSeqs = 256

// Address is the location of a message's body record, plus the metadata that was stored with it. It contains no
// pointers, so the garbage collector does not scan addresses in memory.
type Address struct {
	Index, Term     uint64 // of the entry
	StoredMillis    int64
	Offset, Length  uint32 // of the body record in the entry
	Epoch           uint32
	NotAfterMinutes uint32
	Digest          [16]byte
	// Shared locates the end of the body record if messages in other mailboxes share those bytes. The shared bytes
	// precede the message's own part in the entry, and Length includes them.
	Shared Extent
	// SenderTTL is set if the sender chose the message's TTL. Such a message is not dead-lettered when it expires.
	SenderTTL bool
}

// Extent is a byte range in an entry.
type Extent struct{ Offset, Length uint32 }

// JoinDigests returns the digest of a message with a shared body. It concatenates the first halves of the digests of
// the two parts.
func JoinDigests(own, shared [16]byte) [16]byte {
	copy(own[8:], shared[:8])
	return own
}

// Parts returns the addresses of the two parts of a message with a shared body. Each part is read, relocated and
// fetched like an ordinary body. The second half of each digest is zero. own retains the offset of shared.
func (a *Address) Parts() (own, shared Address) {
	shared = Address{Index: a.Index, Term: a.Term, Offset: a.Shared.Offset, Length: a.Shared.Length}
	copy(shared.Digest[:], a.Digest[8:])
	own = *a
	own.Length = a.ownLength()
	own.Shared.Length = 0
	clear(own.Digest[8:])
	return own, shared
}

// Matches reports whether a record with this digest is the one that was stored at the address.
func (a *Address) Matches(digest [16]byte) bool {
	if digest == a.Digest {
		return true
	}
	clear(digest[8:])
	return digest == a.Digest
}

// ownLength returns the length of a body record without its shared body.
func (a *Address) ownLength() uint32 { return a.Length - a.Shared.Length }

const (
	addressEntry     = 1 << 0 // another entry than that of the message before
	addressEpoch     = 1 << 1 // another epoch
	addressNotAfter  = 1 << 2 // another expiry time
	addressShared    = 1 << 3 // it has a shared body
	addressSenderTTL = 1 << 4 // see Address.SenderTTL
	addressFlags     = addressEntry | addressEpoch | addressNotAfter | addressShared | addressSenderTTL
)

// minAddressBytes is the size of the smallest address.
const minAddressBytes = 1 + 1 + 1 + 16

// appendAddresses appends the addresses of messages with consecutive sequence numbers. Later messages never came in
// earlier entries, so index and term never decrease, and only their differences are written. So is that of the time,
// which wraps around where the time was set back.
func appendAddresses(dst []byte, addresses []Address) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(addresses)))
	var last Address
	for i := range addresses {
		a := &addresses[i]
		flags := len(dst)
		dst = append(dst, 0)
		if a.Index != last.Index {
			dst[flags] |= addressEntry
			dst = codec.AppendUvarint(dst, a.Index-last.Index)
			dst = codec.AppendUvarint(dst, a.Term-last.Term)
			dst = codec.AppendUvarint(dst, uint64(a.StoredMillis-last.StoredMillis))
			last.Offset = 0
			last.Length = 0
			last.Shared = Extent{}
		}
		if a.Epoch != last.Epoch {
			dst[flags] |= addressEpoch
			dst = codec.AppendU32(dst, a.Epoch)
		}
		if a.NotAfterMinutes != last.NotAfterMinutes {
			dst[flags] |= addressNotAfter
			dst = codec.AppendU32(dst, a.NotAfterMinutes)
		}
		if a.SenderTTL {
			dst[flags] |= addressSenderTTL
		}
		// Records follow each other in the entry, so the gap between two of them is small.
		dst = codec.AppendUvarint(dst, uint64(a.Offset-(last.Offset+last.ownLength())))
		dst = codec.AppendUvarint(dst, uint64(a.ownLength()))
		dst = append(dst, a.Digest[:]...)
		if a.Shared.Length > 0 {
			dst[flags] |= addressShared
			dst = codec.AppendUvarint(dst, uint64(a.Shared.Offset))
			dst = codec.AppendUvarint(dst, uint64(a.Shared.Length))
		}
		last = *a
	}
	return dst
}

// readAddresses reads what appendAddresses wrote, at most limit of them.
func readAddresses(r *codec.Reader, limit int) []Address { return readAddressesInto(nil, r, limit) }

// readAddressesInto decodes at most limit addresses that appendAddresses wrote. It reuses the memory of out if that has
// the right length.
func readAddressesInto(out []Address, r *codec.Reader, limit int) []Address {
	n := r.Count(limit, minAddressBytes)
	if n == 0 {
		return nil
	}
	if len(out) != n {
		out = make([]Address, n)
	}
	var last Address
	for i := range out {
		a := &out[i]
		*a = Address{
			Index: last.Index, Term: last.Term, StoredMillis: last.StoredMillis, Epoch: last.Epoch,
			NotAfterMinutes: last.NotAfterMinutes,
		}
		flags := r.U8()
		a.SenderTTL = flags&addressSenderTTL != 0
		end := last.Offset + last.ownLength()
		if flags&addressEntry != 0 {
			a.Index += r.Uvarint()
			a.Term += r.Uvarint()
			a.StoredMillis += int64(r.Uvarint())
			end = 0
		}
		if flags&addressEpoch != 0 {
			a.Epoch = r.U32()
		}
		if flags&addressNotAfter != 0 {
			a.NotAfterMinutes = r.U32()
		}
		if flags&^addressFlags != 0 || (flags&addressEntry != 0) != (a.Index > last.Index) ||
			a.Term < last.Term || a.StoredMillis < 0 ||
			(flags&addressEpoch != 0) != (a.Epoch != last.Epoch) ||
			(flags&addressNotAfter != 0) != (a.NotAfterMinutes != last.NotAfterMinutes) {
			r.Fail(errValue)
		}
		a.Offset = end + uint32(r.Length(1<<32-1))
		a.Length = uint32(r.Length(1<<32 - 1))
		copy(a.Digest[:], r.Take(16))
		if flags&addressShared != 0 {
			a.Shared.Offset = uint32(r.Length(int(a.Offset)))
			a.Shared.Length = uint32(r.Length(int(a.Offset - a.Shared.Offset)))
			a.Length += a.Shared.Length
			if a.Shared.Length == 0 || a.Length <= a.Shared.Length {
				r.Fail(errValue)
			}
		}
		last = *a
	}
	return out
}

// addressRow is a row with the addresses of consecutive messages, all in one page. The row's key has the number of the
// first.
type addressRow []Address

func (row addressRow) append(dst []byte) []byte {
	return appendAddresses(append(dst, addressVersion), row)
}

func (row *addressRow) decode(bytes []byte) error {
	r := codec.NewReader(bytes)
	expectVersion(&r, addressVersion)
	*row = readAddresses(&r, PageSeqs)
	if len(*row) == 0 {
		r.Fail(errValue)
	}
	return wrapDamaged("addresses", r.Done())
}

// PutAddresses writes the addresses of consecutive messages, starting at sequence number first. All messages must be in
// the same page.
func (b *Batch) PutAddresses(number, first uint64, addresses []Address) {
	b.v = addressRow(addresses).append(b.v[:0])
	b.set(b.key(tableAddress).u64(number).u64(first))
}

// DeleteAddresses deletes the address row that starts at sequence number first.
func (b *Batch) DeleteAddresses(number, first uint64) {
	b.delete(b.key(tableAddress).u64(number).u64(first))
}

// Addresses reads the row of addresses that begins at first.
func (r Reader) Addresses(number, first uint64) ([]Address, error) {
	var k [maxKey]byte
	var row addressRow
	err := getRow(r.state, r.key(k[:], tableAddress).u64(number).u64(first), row.decode)
	return row, err
}

// addressesFrom returns the address of a message and of those that follow it in the same row.
func (r Reader) addressesFrom(number uint64, s *MailboxState, seq uint64) ([]Address, error) {
	if first := s.InlineFirst(); seq >= first && seq < s.Next {
		return s.Inline[seq-first:], nil
	}
	for first := FirstAddress(s, seq/PageSeqs); first <= seq; {
		row, err := r.Addresses(number, first)
		if err != nil {
			return nil, err
		}
		if next := first + uint64(len(row)); next <= seq {
			first = next
			continue
		}
		return row[seq-first:], nil
	}
	return nil, ErrNotFound
}

// FirstAddress returns the sequence number at which a page's first address row starts. The rows are contiguous.
func FirstAddress(s *MailboxState, page uint64) uint64 { return max(page*PageSeqs, s.Base) }
