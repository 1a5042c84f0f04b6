package wire

import (
	"math"

	"github.com/sealmq/sealmq/internal/codec"
)

// UploadList asks for a page of the unfinished uploads of a mailbox, in the order of their numbers.
type UploadList struct {
	Name    string
	After   uint64 // the last number of the page before, 0 for the first page
	Limit   uint32
	Options Options
}

// Type returns TypeUploadList.
func (m *UploadList) Type() Type { return TypeUploadList }

// Append appends the payload.
func (m *UploadList) Append(dst []byte) []byte {
	dst = codec.AppendUvarint(appendString(dst, m.Name), m.After)
	return appendOptions(codec.AppendUvarint(dst, uint64(m.Limit)), m.Options)
}

// Decode decodes a payload.
func (m *UploadList) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Name, m.After, m.Limit = readName(&r), r.Uvarint(), readU32(&r, "limit", 1, PageItems)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeUploadList)
}

// UploadListReply is a page of unfinished uploads.
type UploadListReply struct {
	Items   []UploadItem
	Next    uint64 // After of the next page, 0 if this is the last
	Options Options
}

// UploadItem describes the pieces of a large body whose message has not been stored.
type UploadItem struct {
	Seq             uint64 // of the first piece; the number of the upload
	Pieces          uint32
	Bytes           uint64 // as stored
	StoredMillis    int64  // of the newest piece
	NotAfterMinutes uint32 // when the upload expires unless another piece comes
	Options         Options
}

// Type returns TypeUploadListReply.
func (m *UploadListReply) Type() Type { return TypeUploadListReply }

// Append appends the payload.
func (m *UploadListReply) Append(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(m.Items)))
	for i := range m.Items {
		it := &m.Items[i]
		dst = codec.AppendUvarint(codec.AppendUvarint(dst, it.Seq), uint64(it.Pieces))
		dst = codec.AppendU64(codec.AppendUvarint(dst, it.Bytes), uint64(it.StoredMillis))
		dst = appendOptions(codec.AppendU32(dst, it.NotAfterMinutes), it.Options)
	}
	return appendOptions(codec.AppendUvarint(dst, m.Next), m.Options)
}

// Decode decodes a payload.
func (m *UploadListReply) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Items = readList(&r, m.Items, PageItems, 16, func(r *codec.Reader, it *UploadItem) {
		it.Seq, it.Pieces, it.Bytes = r.Uvarint(), readU32(r, "pieces", 0, math.MaxUint32), r.Uvarint()
		it.StoredMillis, it.NotAfterMinutes = int64(r.U64()), r.U32()
		it.Options = readOptions(r, it.Options)
	})
	m.Next = r.Uvarint()
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeUploadListReply)
}

// UploadDiscard removes unfinished uploads. [LeaseReply] answers it, with CodeNotFound for a number that is not that
// of an unfinished upload.
type UploadDiscard struct {
	Mailbox MailboxRef
	Seqs    []SeqRange
	Options Options
}

// Type returns TypeUploadDiscard.
func (m *UploadDiscard) Type() Type { return TypeUploadDiscard }

// Append appends the payload.
func (m *UploadDiscard) Append(dst []byte) []byte {
	return appendOptions(appendRanges(appendMailbox(dst, &m.Mailbox), m.Seqs), m.Options)
}

// Decode decodes a payload.
func (m *UploadDiscard) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Mailbox, m.Seqs = readMailbox(&r), readRanges(&r, m.Seqs)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeUploadDiscard)
}

// replyUploads is the empty option of a SendReply for [SendReply.Uploads].
const replyUploads = 1

// SetUploads makes [SendReply.Uploads] true.
func (m *SendReply) SetUploads() { m.Options = m.Options.Set(replyUploads, nil) }

// Uploads reports whether unfinished uploads take room that the items with CodeFull lacked.
func (m *SendReply) Uploads() bool {
	_, ok := m.Options.Get(replyUploads)
	return ok
}
