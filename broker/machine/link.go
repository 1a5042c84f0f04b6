package machine

import (
	"math"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Link is the position of a piece in its upload, or the position of the large message that follows the last piece.
type Link struct {
	Piece    bool
	Upload   [16]byte
	Index    uint32   // number of preceding pieces
	Previous [16]byte // message ID of the preceding piece
	ID       [16]byte // message ID of this piece or message
}

// The first byte of a link.
const (
	linkNone = iota
	linkPiece
	linkMessage
)

const linkBytes = 1 + 16 + 4 + 16 + 16

// IsPiece reports whether l, which may be nil, is the link of a piece.
func (l *Link) IsPiece() bool { return l != nil && l.Piece }

// Valid reports whether l is a possible position in an upload.
func (l *Link) Valid() bool { return l.Piece && l.Index < math.MaxUint32 || !l.Piece && l.Index > 0 }

func (l *Link) append(dst []byte) []byte {
	switch {
	case l == nil:
		return append(dst, linkNone)
	case l.Piece:
		dst = append(dst, linkPiece)
	default:
		dst = append(dst, linkMessage)
	}
	dst = codec.AppendU32(append(dst, l.Upload[:]...), l.Index)
	return append(append(dst, l.Previous[:]...), l.ID[:]...)
}

func readLink(r *codec.Reader) *Link {
	kind := r.U8()
	if kind == linkNone {
		return nil
	}
	l := &Link{kind == linkPiece, r.Array16(), r.U32(), r.Array16(), r.Array16()}
	if kind > linkMessage || !l.Valid() {
		r.Fail(errRange)
	}
	return l
}

// UploadName returns the [storage.Parked.ID] of the newest piece of a principal's upload.
func UploadName(principal string, upload [16]byte) [16]byte {
	return senderID(storage.Hash16(principal), upload)
}
