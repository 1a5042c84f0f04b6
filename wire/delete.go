package wire

// MessageDelete deletes messages by number, in any state. Only the owner may send it. The reply is a
// [MessageDeleteReply].
type MessageDelete struct {
	Mailbox MailboxRef
	Seqs    []SeqRange
	Leased  bool // whether messages that a receiver holds are deleted too
	Options Options
}

// MessageDeleteReply is the reply to a [MessageDelete].
type MessageDeleteReply struct {
	Deleted uint32     // how many messages this request has deleted
	Leased  []SeqRange // the messages that stay, because a receiver held them
	Options Options
}
