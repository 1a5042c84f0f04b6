package wire

import (
	"math"

	"github.com/sealmq/sealmq/internal/codec"
)

// Peek asks for live messages of a mailbox in any state, and changes nothing. [PeekReply] answers it.
type Peek struct {
	Mailbox       MailboxRef
	After, Before uint64 // the sequence numbers between these
	Options       Options
}

// Type returns TypePeek.
func (m *Peek) Type() Type { return TypePeek }

// Append appends the payload.
func (m *Peek) Append(dst []byte) []byte {
	dst = codec.AppendUvarint(appendMailbox(dst, &m.Mailbox), m.After)
	return appendOptions(codec.AppendUvarint(dst, m.Before), m.Options)
}

// Decode decodes a payload.
func (m *Peek) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Mailbox, m.After, m.Before = readMailbox(&r), r.Uvarint(), r.Uvarint()
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypePeek)
}

// PeekReply has the first of the messages that were asked for. It is empty if there are none.
type PeekReply struct {
	Inits   [][]byte // the headers of all their sessions
	Items   []StoredItem
	Options Options
}

// StoredItem is a message as a mailbox holds it.
type StoredItem struct {
	Seq                uint64
	StoredMillis       int64
	NotAfterMinutes    uint32     // when it is removed, which need not be what its header says
	DueMillis          int64      // 0 unless it is delayed
	Dead               DeadReason // 0 unless it is dead
	Attempts, Failures uint32
	Body               []byte // the clear header and the sealed bytes: see CutClearHeader
}

// Type returns TypePeekReply.
func (m *PeekReply) Type() Type { return TypePeekReply }

// Append appends the payload.
func (m *PeekReply) Append(dst []byte) []byte {
	return appendOptions(appendStored(dst, m.Inits, m.Items), m.Options)
}

// Decode decodes a payload.
func (m *PeekReply) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Inits, m.Items = readStored(&r, m.Inits, m.Items)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypePeekReply)
}

func appendStored(dst []byte, inits [][]byte, items []StoredItem) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(inits)))
	for _, init := range inits {
		dst = codec.AppendBytes(dst, init)
	}
	dst = codec.AppendUvarint(dst, uint64(len(items)))
	for i := range items {
		it := &items[i]
		dst = codec.AppendU64(codec.AppendUvarint(dst, it.Seq), uint64(it.StoredMillis))
		dst = codec.AppendU64(codec.AppendU32(dst, it.NotAfterMinutes), uint64(it.DueMillis))
		dst = codec.AppendUvarint(append(dst, byte(it.Dead)), uint64(it.Attempts))
		dst = codec.AppendBytes(codec.AppendUvarint(dst, uint64(it.Failures)), it.Body)
	}
	return dst
}

func readStored(r *codec.Reader, inits [][]byte, items []StoredItem) ([][]byte, []StoredItem) {
	inits = readList(r, inits, BatchSessions, 1+SessionInitMinBytes, func(r *codec.Reader, init *[]byte) {
		if *init = r.Bytes(SessionInitBytes); len(*init) < SessionInitMinBytes {
			r.Fail(&FieldError{"init", ErrRange})
		}
	})
	return inits, readList(r, items, BatchItems, 25, func(r *codec.Reader, it *StoredItem) {
		*it = StoredItem{
			Seq: readNumber(r, "seq", 1, math.MaxUint64), StoredMillis: int64(r.U64()), NotAfterMinutes: r.U32(),
			DueMillis: int64(r.U64()), Dead: DeadReason(r.U8()), Attempts: readU32(r, "attempts", 0, math.MaxUint32),
			Failures: readU32(r, "failures", 0, math.MaxUint32), Body: r.Bytes(ClearHeaderMaxBytes + SealedBytes),
		}
	})
}

// Import stores what a [Peek] in another cluster has found, in a mailbox of the same id. [ImportReply] answers it.
type Import struct {
	Mailbox MailboxRef
	Source  [16]byte // stands for the mailbox whose sequence numbers these are
	After   uint64   // the last number that was imported before
	Inits   [][]byte
	Items   []StoredItem
	Options Options
}

// Type returns TypeImport.
func (m *Import) Type() Type { return TypeImport }

// Append appends the payload.
func (m *Import) Append(dst []byte) []byte {
	dst = codec.AppendUvarint(append(appendMailbox(dst, &m.Mailbox), m.Source[:]...), m.After)
	return appendOptions(appendStored(dst, m.Inits, m.Items), m.Options)
}

// Decode decodes a payload.
func (m *Import) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Mailbox, m.Source, m.After = readMailbox(&r), r.Array16(), r.Uvarint()
	m.Inits, m.Items = readStored(&r, m.Inits, m.Items)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeImport)
}

// ImportReply says how far an import has got.
type ImportReply struct {
	Through         uint64 // the source's numbers up to this one are dealt with
	Stored, Expired uint32 // items of this request
	Code            Code   // why the next item was refused, or CodeOK
	Options         Options
}

// Type returns TypeImportReply.
func (m *ImportReply) Type() Type { return TypeImportReply }

// Append appends the payload.
func (m *ImportReply) Append(dst []byte) []byte {
	dst = codec.AppendU32(codec.AppendU32(codec.AppendUvarint(dst, m.Through), m.Stored), m.Expired)
	return appendOptions(codec.AppendU16(dst, uint16(m.Code)), m.Options)
}

// Decode decodes a payload.
func (m *ImportReply) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Through, m.Stored, m.Expired, m.Code = r.Uvarint(), r.U32(), r.U32(), Code(r.U16())
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeImportReply)
}

// importWhole is the empty option of an ImportReply for [ImportReply.Whole].
const importWhole = 1

// SetWhole makes [ImportReply.Whole] true.
func (m *ImportReply) SetWhole() { m.Options = m.Options.Set(importWhole, nil) }

// Whole reports whether the cluster has the feature level at which an import drops no message, shortens no TTL, refuses
// a large message that lacks pieces, and takes pieces again.
func (m *ImportReply) Whole() bool {
	_, ok := m.Options.Get(importWhole)
	return ok
}
