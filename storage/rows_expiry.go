package storage

import (
	"encoding/binary"

	"github.com/sealmq/sealmq/internal/codec"
)

// Expiry is the row of one mailbox in one ten-minute expiry bucket. All of the mailbox's messages that expire in the
// bucket have sequence numbers from First to Last, but that range may contain other messages too. While the bucket is
// open, Last is 0 and the range is stored in the mailbox's state.
type Expiry struct {
	First, Last uint64
}

func (e *Expiry) append(dst []byte) []byte {
	dst = append(dst, rowVersion)
	dst = codec.AppendUvarint(dst, e.First)
	return codec.AppendUvarint(dst, e.Last)
}

func (e *Expiry) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	e.First = r.Uvarint()
	e.Last = r.Uvarint()
	return wrapDamaged("expiry", r.Done())
}

// PutExpiry writes the row of an expiry bucket and a mailbox.
func (b *Batch) PutExpiry(bucket uint32, number uint64, e *Expiry) {
	b.v = e.append(b.v[:0])
	b.set(b.key(tableExpiry).u32(bucket).u64(number))
}

// DeleteExpiry deletes the row of an expiry bucket and a mailbox.
func (b *Batch) DeleteExpiry(bucket uint32, number uint64) {
	b.delete(b.key(tableExpiry).u32(bucket).u64(number))
}

// Expiry reads the row of an expiry bucket and a mailbox.
func (r Reader) Expiry(bucket uint32, number uint64) (Expiry, error) {
	var k [maxKey]byte
	var e Expiry
	err := getRow(r.state, r.key(k[:], tableExpiry).u32(bucket).u64(number), e.decode)
	return e, err
}

// Expiries calls fn with the expiry rows in order. It starts at the given bucket and mailbox, and excludes the buckets
// at or above before.
func (r Reader) Expiries(bucket uint32, number uint64, before uint32, fn func(uint32, uint64, Expiry) error) error {
	lower := r.key(nil, tableExpiry).u32(bucket).u64(number)
	upper := r.key(nil, tableExpiry).u32(before)
	return r.scan(lower, upper, func(k, row []byte) error {
		var e Expiry
		if err := e.decode(row); err != nil {
			return err
		}
		return fn(binary.BigEndian.Uint32(k[3:]), binary.BigEndian.Uint64(k[7:]), e)
	})
}
