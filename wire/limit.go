package wire

import "github.com/sealmq/sealmq/internal/schema"

// The limits of protocol version 1. A node may announce lower limits in its [HelloReply], but never higher ones.
const (
	// BodyBytes is the maximum length of a body, before padding and sealing.
	BodyBytes = 1 << 20
	// SealedBytes is the maximum length of a sealed message. It covers a body of BodyBytes, the options inside the
	// seal, padding, the nonce and the tag.
	SealedBytes = BodyBytes + 96<<10
	// SealedMinBytes is the minimum length of a sealed message: a nonce and a tag.
	SealedMinBytes = 12 + 16
	// FrameBytes is the maximum length of a frame. It covers a message of SealedBytes, its clear header, its session
	// header and the fields of the batch.
	FrameBytes = BodyBytes + 128<<10
	// PreAuthFrameBytes is the maximum length of a frame before the client has authenticated.
	PreAuthFrameBytes = 8 << 10
	// PreAuthMillis is the time within which a client must authenticate.
	PreAuthMillis = 5_000

	// WaitMillis is the maximum time that a [Pull] waits for messages.
	WaitMillis = 60_000
	// LeaseMinMillis and LeaseMaxMillis limit the lease that a receiver may request. 0 requests the mailbox's default.
	LeaseMinMillis = schema.MinLeaseMillis
	LeaseMaxMillis = schema.MaxLeaseMillis
	// NackDelayMillis is the maximum delay of a nack.
	NackDelayMillis = schema.MaxRetryDelayMillis

	// BatchItems limits the messages of a Send or a Deliver, and the sequence numbers of an Ack, Nack or Extend.
	BatchItems = 1024
	// CreditMessages and CreditBytes limit the credit of a subscription.
	CreditMessages = 1 << 20
	CreditBytes    = 1 << 30
	// BatchSessions limits the sessions that one Send, Deliver, SessionPut or SessionGet refers to.
	BatchSessions = 64
	// BatchProducers limits the producers that one Deliver lists. Message ids of further producers are sent in full.
	BatchProducers = 255
	// SessionInitMinBytes and SessionInitBytes limit the length of a session's header.
	SessionInitMinBytes = 32
	SessionInitBytes    = 8 << 10
	// SessionWindow is the default number of session headers that a node assumes a client caches for a connection.
	// SessionWindowMost is the maximum that a client can set with [Hello.SetSessions].
	SessionWindow     = 1024
	SessionWindowMost = 16 << 10

	// NameBytes limits the length of mailbox names, principals, patterns and addresses.
	NameBytes = schema.MaxNameBytes
	// NodeBytes limits the length of node names.
	NodeBytes = 64
	// TextBytes limits the length of human-readable text, such as the detail of a failure.
	TextBytes = 512
	// NackDetailBytes limits the length of the sealed detail of a nack.
	NackDetailBytes = 1 << 10
	// KeyRecordBytes limits the length of a signed key record.
	KeyRecordBytes = schema.MaxKeyRecordBytes
	// KeyringBytes limits the length of a mailbox's sealed keyring.
	KeyringBytes = schema.MaxKeyringBytes
	// LabelsBytes limits the length of a mailbox's signed labels.
	LabelsBytes = schema.MaxLabelsBytes

	// ReceiptItems limits the receipts of one [AckReceipts], and ReceiptBytes the length of each.
	ReceiptItems = 128
	ReceiptBytes = 8 << 10

	// CounterMax is the highest counter of a message id. Adding one to it does not overflow.
	CounterMax = schema.MaxCounter
	// PageItems limits the items on a page of a listing.
	PageItems = 1024
	// CreateItems limits the mailboxes that one request creates.
	CreateItems = 1024
	// SettingItems limits the settings that one request changes.
	SettingItems = 64
	// EpochCounts limits the key epochs for which a MailboxInfo counts messages.
	EpochCounts = 256
	// Slots is the number of slots. [SlotOf] maps a mailbox name to its slot.
	Slots = 1 << 12
	// Groups limits the groups of a cluster, including the control group.
	Groups = 1 << 12
	// Nodes limits the nodes of a cluster.
	Nodes = 1 << 10

	// OptionCount limits the options in one options area.
	OptionCount = 32
	// OptionBytes limits the value of an option outside the clear header.
	OptionBytes = 4 << 10
	// HeaderOptionCount and HeaderOptionBytes limit the number and the total size of a clear header's options. The size
	// includes tags and lengths.
	HeaderOptionCount = 16
	HeaderOptionBytes = 256
)
