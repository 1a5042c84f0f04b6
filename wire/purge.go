package wire

// PurgeCursorBytes is the maximum length of the cursor of a purge.
const PurgeCursorBytes = 64

// MailboxPurge counts or deletes the messages of a mailbox that are in some states. The reply is a [MailboxPurgeReply].
type MailboxPurge struct {
	Mailbox MailboxRef
	States  uint32 // bit 1<<s selects the MessageState s; not 0
	// Before, unless it is 0, deletes the selected messages with lower sequence numbers. It must come from the reply to
	// a request with the value 0, which only counts.
	Before  uint64
	Cursor  []byte // from the previous reply, to continue a purge; otherwise empty
	Options Options
}

// Idempotent reports whether the request may be repeated after an unknown outcome. Deleting the first message of an
// ordering key makes the next one ready, so a repeated purge of ready messages could delete one that was waiting.
func (m *MailboxPurge) Idempotent() bool {
	return m.Before == 0 || m.States&(1<<StateReady) == 0 || m.States&(1<<StateWaiting) != 0
}

// MailboxPurgeReply is the reply to a [MailboxPurge].
type MailboxPurgeReply struct {
	Before uint64 // the sequence number of the mailbox's next message when the request arrived
	// These fields count the messages in the selected states when the request arrived. They are 0 for other states.
	Ready, Leased, Delayed, Dead, Waiting, Retained uint64

	Removed uint64 // how many messages this request has deleted
	Cursor  []byte // if it is not empty, the purge is unfinished, and the client repeats its request with this cursor
	Options Options
}
