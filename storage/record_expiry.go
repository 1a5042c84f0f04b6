package storage

import "github.com/sealmq/sealmq/internal/codec"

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
	version(&r)
	e.First = r.Uvarint()
	e.Last = r.Uvarint()
	return damaged("expiry", r.Done())
}
