package wire

import "github.com/sealmq/sealmq/internal/codec"

// The options of a clear header whose value is a [Link]. A header has at most one of them.
const (
	HeaderPiece uint8 = 5 // critical; marks a piece of a large body, which is never delivered as a message
	HeaderLarge uint8 = 6 // marks a message whose body is stored in pieces
)

// Link is the position of a piece in its upload. The large message itself has the position after the last piece.
type Link struct {
	Piece    bool // true for a piece, false for the large message
	Upload   [16]byte
	Index    uint32   // number of preceding pieces
	Previous [16]byte // message id of the preceding piece
}

const linkBytes = 16 + 4 + 16

// SetLink marks h as the header of a piece or of a large message.
func (h *ClearHeader) SetLink(l Link) {
	tag := HeaderLarge // not critical: a receiver that does not support it must still read the rest of a delivery
	if l.Piece {
		tag = HeaderPiece | OptionCritical
	}
	h.Options = h.Options.Set(tag, append(codec.AppendU32(l.Upload[:], l.Index), l.Previous[:]...))
}

// Link returns the link of a piece or a large message. ok is false for any other message.
func (h *ClearHeader) Link() (l Link, ok bool) {
	value, piece := h.Options.Get(HeaderPiece)
	if !piece {
		value, _ = h.Options.Get(HeaderLarge)
	}
	if len(value) != linkBytes {
		return l, false
	}
	r := codec.NewReader(value)
	return Link{piece, r.Array16(), r.U32(), r.Array16()}, true
}

// UploadShow requests the pieces that a mailbox has stored for one of the principal's uploads. The reply is an
// [UploadInfo].
type UploadShow struct {
	Mailbox MailboxRef
	Upload  [16]byte
	Message [16]byte // the keyed id that the large message will have; zero if it has no idempotency key
	From    uint32   // the index of the first piece to list
	Bytes   uint64   // minimum total size of the pieces
	Options Options
}

// UploadInfo is the reply to an [UploadShow].
type UploadInfo struct {
	Stored  bool       // the message's id is a duplicate, so no pieces need to be sent
	IDs     [][16]byte // message ids of the next pieces; empty if there are no more
	Options Options
}

// PieceGet requests one piece of a large message that the principal has leased, or else see [PieceGet.Unleased]. The
// reply is a [PeekReply] with one item.
type PieceGet struct {
	Mailbox MailboxRef
	Lease   [8]byte
	Seq     uint64
	Index   uint32
	Options Options
}

// infoPieces is the option of a MailboxInfo that has two varints: see [MailboxInfo.Pieces].
const infoPieces = 6

// SetPieces sets the values that [MailboxInfo.Pieces] returns.
func (m *MailboxInfo) SetPieces(pieces, uploadBytes uint64) {
	if pieces > 0 {
		m.Options = m.Options.Set(infoPieces, codec.AppendUvarint(codec.AppendUvarint(nil, pieces), uploadBytes))
	}
}

// Pieces returns the number of pieces in the mailbox, and the total size of the pieces of unfinished uploads.
func (m *MailboxInfo) Pieces() (pieces, uploadBytes uint64) {
	value, _ := m.Options.Get(infoPieces)
	r := codec.NewReader(value)
	if pieces, uploadBytes = r.Uvarint(), r.Uvarint(); r.Done() != nil {
		return 0, 0
	}
	return pieces, uploadBytes
}

// UploadList requests a page of a mailbox's unfinished uploads, sorted by sequence number.
type UploadList struct {
	Name    string
	After   uint64 // Next from the previous page; 0 for the first page
	Limit   uint32
	Options Options
}

// UploadListReply is a page of unfinished uploads.
type UploadListReply struct {
	Items   []UploadItem
	Next    uint64 // value of After for the next page; 0 if this is the last page
	Options Options
}

// UploadItem describes an unfinished upload: pieces of a large body whose message has not been stored yet.
type UploadItem struct {
	Seq             uint64 // sequence number of the first piece, which identifies the upload
	Pieces          uint32
	Bytes           uint64 // stored size of the pieces
	StoredMillis    int64  // when the newest piece was stored
	NotAfterMinutes uint32 // when the upload expires unless another piece arrives
	Options         Options
}

// UploadDiscard deletes unfinished uploads. The reply is a [LeaseReply], which has [CodeNotFound] for each sequence
// number that does not identify an unfinished upload.
type UploadDiscard struct {
	Mailbox MailboxRef
	Seqs    []SeqRange
	Options Options
}

// replyUploads is the empty option of a SendReply for [SendReply.Uploads].
const replyUploads = 1

// SetUploads makes [SendReply.Uploads] true.
func (m *SendReply) SetUploads() { m.Options = m.Options.Set(replyUploads, nil) }

// Uploads reports whether unfinished uploads occupy space that the items with [CodeFull] would have needed.
func (m *SendReply) Uploads() bool {
	_, ok := m.Options.Get(replyUploads)
	return ok
}
