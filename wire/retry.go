package wire

// MailboxRetry makes messages ready that wait for a retry. A delay that the sender has chosen stays. The reply is a
// [MailboxRetryReply].
type MailboxRetry struct {
	Mailbox MailboxRef
	Seqs    []SeqRange // empty for all messages
	From    uint64     // without Seqs: Next of the previous reply, or 0
	Options Options
}

// MailboxRetryReply is the reply to a [MailboxRetry].
type MailboxRetryReply struct {
	Retried uint64 // how many delays the request has ended
	Next    uint64 // the sequence number at which the client continues, or 0 if no message is left
	Options Options
}
