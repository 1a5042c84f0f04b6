package wire

import "github.com/sealmq/sealmq/internal/codec"

// MessageState is the state of a stored message. A number never changes its meaning.
type MessageState uint8

// The states of a stored message.
const (
	StateReady    MessageState = 1 // it can be delivered
	StateLeased   MessageState = 2 // a receiver has it
	StateDelayed  MessageState = 3 // it is not due yet, or waits for a retry
	StateDead     MessageState = 4 // it is a dead letter
	StateWaiting  MessageState = 5 // it waits behind an earlier message with the same ordering key
	StateRetained MessageState = 6 // it was acknowledged, and the mailbox keeps it
)

// String returns the state's name.
func (s MessageState) String() string {
	return nameOf("state_", uint8(s), "", "ready", "leased", "delayed", "dead", "waiting", "retained")
}

// Browse reads the messages of a mailbox in order of sequence number, without leasing or changing them. The reply is a
// [BrowseReply].
type Browse struct {
	Mailbox MailboxRef
	States  uint32 // bit 1<<s selects the MessageState s; 0 selects every state
	From    uint64 // the first sequence number; 0 for the oldest message
	// SinceMillis, unless it is 0, replaces From with the first message that was stored at or after this time.
	SinceMillis int64
	Before      uint64 // only sequence numbers below this one; 0 for no limit
	// CompleteFrom, unless it is 0, makes the request a replay. A replay fails with [CodePositionGone] rather than skip
	// messages from this number on that are no longer retained, and with [CodePreconditionFailed] if its start is in
	// the future.
	CompleteFrom uint64
	Limit        uint32
	WaitMillis   uint32 // how long to wait until a message with the number From is stored; requires Continues
	Bodies       bool   // include the sealed messages and their last errors; requires ActionPeek
	// Continues says that From is the Next of an earlier reply. The node may then report states that have changed since
	// that reply, which costs it less.
	Continues bool
	Options   Options
}

// BrowseReply contains the first of the requested messages. The work for one request is limited, so a reply can have no
// items although more follow.
type BrowseReply struct {
	Next     uint64 // value of From for the next request
	End      uint64 // the number that the mailbox's next message gets
	Oldest   uint64 // no message is missing from this position on; 0 if the request was answered without a search
	Sessions []BrowseSession
	Items    []BrowseItem
	Options  Options
}

// BrowseSession is the header of a session that an item of a [BrowseReply] refers to.
type BrowseSession struct {
	Init    []byte
	Options Options // see OriginOf
}

// BrowseItem is a stored message with its state.
type BrowseItem struct {
	Seq                     uint64
	State                   MessageState
	StoredMillis            int64
	NotAfterMinutes         uint32 // when the mailbox deletes the message, in Unix minutes
	UntilMillis             uint64 // when the delay or the lease ends; 0 in other states
	Attempts, Failures      uint32
	FirstFailed, LastFailed uint32     // Unix seconds; 0 if unknown
	Dead                    DeadReason // 0 unless the message is a dead letter
	Bytes                   uint64     // stored size, including the pieces of a large message
	// Body is the clear header, followed by the sealed bytes. It is empty if the request did not ask for bodies, or if
	// no node can read this one.
	Body    []byte
	Options Options
}

// The options that have the id of a message, which is part of its body.
const (
	browseID    = 1 // of a BrowseItem without a body
	deadID      = 2
	scheduledID = 1
)

func (o Options) id(number uint8) (id [16]byte) {
	if value := o.value(number); len(value) == len(id) {
		copy(id[:], value)
	}
	return id
}

// SetID sets the message id of an item without a body.
func (it *BrowseItem) SetID(id [16]byte) { it.Options = it.Options.Set(browseID, id[:]) }

// ID returns the message id of an item without a body, or zeros if the node could not read it.
func (it *BrowseItem) ID() [16]byte { return it.Options.id(browseID) }

// SetID sets the message id.
func (it *DeadItem) SetID(id [16]byte) { it.Options = it.Options.Set(deadID, id[:]) }

// ID returns the message id, or zeros if the node did not report it.
func (it *DeadItem) ID() [16]byte { return it.Options.id(deadID) }

// SetID sets the message id.
func (it *ScheduledItem) SetID(id [16]byte) { it.Options = it.Options.Set(scheduledID, id[:]) }

// ID returns the message id, or zeros if the node did not report it.
func (it *ScheduledItem) ID() [16]byte { return it.Options.id(scheduledID) }

// failureOldest is the option of a failure with CodePositionGone: a varint.
const failureOldest = 9

// SetOldest sets the position of the first message that is left from the requested position on.
func (m *Failure) SetOldest(seq uint64) {
	m.Options = m.Options.Set(failureOldest, codec.AppendUvarint(nil, seq))
}

// Oldest returns the position that [Failure.SetOldest] has set, or 0.
func (m *Failure) Oldest() (seq uint64) {
	if !readOption(m.Options, failureOldest, func(r *codec.Reader) { seq = r.Uvarint() }) {
		return 0
	}
	return seq
}

// pieceUnleased is the empty option of a PieceGet for [PieceGet.Unleased].
const pieceUnleased = 1

// SetUnleased makes [PieceGet.Unleased] true.
func (m *PieceGet) SetUnleased() { m.Options = m.Options.Set(pieceUnleased, nil) }

// Unleased reports whether the request is for a message that was read with [Browse]. Such a request needs no lease, but
// the same permissions as a Browse with bodies.
func (m *PieceGet) Unleased() bool { return m.Options.has(pieceUnleased) }

// The options of a Browse.
const (
	browseReplay  = 1 // no value
	browseCreated = 2 // an i64
	browseStrict  = 3 // critical; no value
)

// SetReplay marks the request as part of a replay. That only decides how access records name it.
func (m *Browse) SetReplay() { m.Options = m.Options.Set(browseReplay, nil) }

// IsReplay reports whether the request is part of a replay.
func (m *Browse) IsReplay() bool { return m.CompleteFrom != 0 || m.Options.has(browseReplay) }

// SetCreated makes the request fail with [CodeMailboxGone] unless the mailbox has this [MailboxInfo.CreatedMillis]. An
// imported mailbox has the id of its source, but other sequence numbers.
func (m *Browse) SetCreated(millis int64) {
	m.Options = m.Options.Set(browseCreated, codec.AppendU64(nil, uint64(millis)))
}

// Created returns the time that [Browse.SetCreated] has set.
func (m *Browse) Created() (millis int64, ok bool) {
	ok = readOption(m.Options, browseCreated, func(r *codec.Reader) { millis = int64(r.U64()) })
	return millis, ok
}

// SetStrict makes [Browse.IsStrict] true.
func (m *Browse) SetStrict() { m.Options = m.Options.Set(OptionCritical|browseStrict, nil) }

// IsStrict reports whether a replay fails at every missing message, even one that was deleted on purpose.
func (m *Browse) IsStrict() bool { return m.Options.has(browseStrict) }
