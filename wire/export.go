package wire

import "github.com/sealmq/sealmq/internal/codec"

// Peek reads live messages of a mailbox, in any state, without leasing or changing them. The reply is a [PeekReply].
type Peek struct {
	Mailbox       MailboxRef
	After, Before uint64 // only sequence numbers between these two, exclusive
	Options       Options
}

// PeekReply contains the first of the requested messages. It is empty if there are none.
type PeekReply struct {
	Inits   [][]byte // the headers of all sessions that Items refer to
	Items   []StoredItem
	Options Options
}

// StoredItem is a message in the form in which a mailbox stores it.
type StoredItem struct {
	Seq                uint64
	StoredMillis       int64
	NotAfterMinutes    uint32     // expiry time in Unix minutes; may differ from the time in the header
	DueMillis          int64      // due time of a delayed message, otherwise 0
	Dead               DeadReason // 0 unless the message is a dead letter
	Attempts, Failures uint32
	Body               []byte // the clear header, followed by the sealed bytes; see CutClearHeader
}

// Import stores messages that a [Peek] has read from another cluster. The target mailbox must have the same id as the
// source mailbox. The reply is an [ImportReply].
type Import struct {
	Mailbox MailboxRef
	Source  [16]byte // identifies the mailbox that the sequence numbers belong to
	After   uint64   // the last sequence number that was already imported
	Inits   [][]byte
	Items   []StoredItem
	Options Options
}

// ImportReply reports the progress of an import.
type ImportReply struct {
	Through         uint64 // the source's sequence numbers up to this one have been processed
	Stored, Expired uint32 // how many items of this request were stored, and how many had expired
	Code            Code   // why the next item was refused, or CodeOK
	Options         Options
}

// importWhole is the empty option of an ImportReply for [ImportReply.Whole].
const importWhole = 1

// SetWhole makes [ImportReply.Whole] true.
func (m *ImportReply) SetWhole() { m.Options = m.Options.Set(importWhole, nil) }

// Whole reports whether the import is lossless: it drops no message, shortens no TTL, refuses a large message with
// missing pieces, and accepts pieces that are sent again. Nodes always set it, and a client that depends on it must
// refuse a reply without it.
func (m *ImportReply) Whole() bool {
	_, ok := m.Options.Get(importWhole)
	return ok
}

// importReceiptsDropped is the option of an ImportReply for [ImportReply.ReceiptsDropped]: a varint.
const importReceiptsDropped = 2

// SetReceiptsDropped sets the result of [ImportReply.ReceiptsDropped].
func (m *ImportReply) SetReceiptsDropped(n uint64) {
	m.Options = m.Options.Set(importReceiptsDropped, codec.AppendUvarint(nil, n))
}

// ReceiptsDropped returns how many of the stored messages ask for a receipt that they will not get.
func (m *ImportReply) ReceiptsDropped() (n uint64) {
	if !readOption(m.Options, importReceiptsDropped, func(r *codec.Reader) { n = r.Uvarint() }) {
		return 0
	}
	return n
}
