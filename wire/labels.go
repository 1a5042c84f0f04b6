package wire

// LabelsGet requests the signed labels of a mailbox. The reply is a [LabelsReply].
type LabelsGet struct {
	Name    string
	Options Options
}

// LabelsReply contains the labels of a mailbox as its owner has signed them. A client must verify them against the
// identity key in the mailbox's key record.
type LabelsReply struct {
	ID            [16]byte
	RecordVersion uint64 // of the mailbox's current key record
	Labels        []byte // empty if labels were never set
	Options       Options
}

// LabelsPut replaces the signed labels of a mailbox. It fails with [CodePreconditionFailed] if the labels or the
// owner's identity key have changed since the client read them. The reply is [Done].
type LabelsPut struct {
	Mailbox      MailboxRef
	OwnerKey     [32]byte // the identity key in the mailbox's current key record
	PreviousHash [32]byte // SHA-256 of the stored labels, which are empty if labels were never set
	Labels       []byte
	Options      Options
}
