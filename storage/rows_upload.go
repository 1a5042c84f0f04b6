package storage

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/sealmq/sealmq/internal/codec"
)

// Link connects a piece, or a large message, to the preceding pieces. The newest piece of an upload has an [Parked.ID]
// that is derived from its sender and the upload. All other pieces are called bound. A bound piece has the ID that
// [Link.Name] returns, and the expiry time [Endless].
type Link struct {
	First  uint64   // sequence number of the first piece
	Pieces uint32   // number of pieces so far, including this one if it is a piece
	Bytes  uint64   // total size of their body records
	Last   [16]byte // message ID of the last of these pieces
}

// Endless is the expiry time of a bound piece, which is deleted together with the piece or message that follows it.
const Endless = math.MaxUint32

// Name returns the [Parked.ID] of the bound piece with the given zero-based index.
func (l *Link) Name(index uint32) (id [16]byte) {
	binary.BigEndian.PutUint64(id[:], l.First)
	binary.BigEndian.PutUint64(id[8:], uint64(index))
	return id
}

func (l *Link) append(dst []byte) []byte {
	dst = codec.AppendU32(codec.AppendUvarint(dst, l.First), l.Pieces)
	return append(codec.AppendUvarint(dst, l.Bytes), l.Last[:]...)
}

func (l *Link) read(r *codec.Reader) {
	*l = (Link{r.Uvarint(), r.U32(), r.Uvarint(), r.Array16()})
	if l.First == 0 || l.Pieces == 0 {
		r.Fail(errValue)
	}
}

// Piece returns the piece with an [Parked.ID].
func (r Reader) Piece(number uint64, id [16]byte) (Parked, error) {
	seq, err := r.ParkedByID(number, id)
	if err != nil {
		return Parked{}, err
	}
	a, err := r.Parked(number, seq)
	if err == nil && a.Page.Spans[0].State != SpanPiece {
		err = ErrNotFound
	}
	return a, err
}

// Uploaded returns the message IDs of up to limit pieces of an upload, starting at index from. name is the [Parked.ID]
// of the upload's newest piece. Use it on a snapshot.
func (r Reader) Uploaded(number uint64, name [16]byte, nowMillis int64, from uint32, limit int) ([][16]byte, error) {
	newest, err := r.Piece(number, name)
	if err == nil && int64(newest.Address.NotAfterMinutes)*60_000 <= nowMillis {
		return nil, nil
	}
	var ids [][16]byte
	for i := from; err == nil && i < newest.Link.Pieces && len(ids) < limit; i++ {
		piece := newest
		if i+1 < newest.Link.Pieces {
			piece, err = r.Piece(number, newest.Link.Name(i))
		}
		if err == nil {
			ids = append(ids, piece.Link.Last)
		}
	}
	if errors.Is(err, ErrNotFound) {
		err = nil
	}
	return ids, err
}

// Uploads calls fn with the newest piece of each unfinished upload of a mailbox, until fn returns false. It must scan
// all parked messages that expire earlier, so fn should stop once the uploads add up to [ParkedCounts.UploadBytes].
func (r Reader) Uploads(number uint64, fn func(newest *Parked) (more bool)) error {
	return r.ParkedIn(number, ParkedKey{Order: ParkedByExpiry}, func(a *Parked) error {
		if a.Address.NotAfterMinutes == Endless || a.Page.Spans[0].State == SpanPiece && !fn(a) {
			return ErrStop
		}
		return nil
	})
}
