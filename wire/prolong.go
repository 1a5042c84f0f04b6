package wire

// MailboxProlong gives the waiting messages of a mailbox its present TTL, where that makes them expire later. It may be
// repeated. The reply is a [MailboxProlongReply].
type MailboxProlong struct {
	Mailbox   MailboxRef
	CountOnly bool   // no message is changed
	From      uint64 // Next of the previous reply, or 0
	Options   Options
}

// MailboxProlongReply is the reply to a [MailboxProlong]. Its counts cover the messages that the request has examined.
type MailboxProlongReply struct {
	Prolonged uint64 // how many messages have got a later expiry time
	Earlier   uint64 // how many still expire before the mailbox's TTL has passed
	Next      uint64 // the sequence number at which the client continues, or 0 if no message is left
	Options   Options
}
