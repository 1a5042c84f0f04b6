// Code generated from internal/schema by "make generate". DO NOT EDIT.

package machine

// The mailbox settings. docs/reference/settings.md has their ranges and defaults, and says what 0 stands for.
const (
	// SettingLife is the setting ttl, in milliseconds.
	// How long a message is kept before it expires. Only the owner can set more than the default.
	SettingLife = 1
	// SettingLease is the setting lease, in milliseconds.
	// The visibility timeout for receivers that do not set their own.
	SettingLease = 2
	// SettingFailures is the setting failures.
	// The number of failures after which a message is dead-lettered.
	SettingFailures = 3
	// SettingMaxMessages is the setting max-messages.
	// The maximum number of messages, in any state.
	SettingMaxMessages = 4
	// SettingMaxBytes is the setting max-bytes.
	// The maximum total size of the sealed messages.
	SettingMaxBytes = 5
	// SettingOverflow is the setting overflow.
	// What a full mailbox does when a message arrives.
	SettingOverflow = 6
	// SettingPause is the setting pause.
	// The operations that are paused.
	SettingPause = 7
	// SettingBackOff is the setting backoff, in milliseconds.
	// The retry delay after the first failure. It doubles with each further failure.
	SettingBackOff = 8
	// SettingBackOffMost is the setting backoff-max, in milliseconds.
	// The maximum retry delay.
	SettingBackOffMost = 9
	// SettingDedupWindow is the setting dedup-window, in milliseconds.
	// The minimum time for which an idempotency key is remembered.
	SettingDedupWindow = 10
	// SettingDeadKeep is the setting dead-keep, in milliseconds.
	// How long a dead letter is kept, counted from when it became one.
	SettingDeadKeep = 11
	// SettingKeys is the setting keys.
	// Where the private keys are stored. Only the owner can change it.
	SettingKeys = 15
	// SettingTargetAge is the setting target-age, in milliseconds.
	// How long a message can wait before monitoring reports the mailbox as unhealthy.
	SettingTargetAge = 16
	// SettingOpens is the setting opens.
	// The message formats that all receivers support and senders may use. Only the owner can change it.
	SettingOpens = 17
	// SettingOrder is the setting order.
	// Which messages are handled in order, one at a time: those with the same ordering key, or all (strict).
	SettingOrder = 18
	// SettingOnDead is the setting on-dead.
	// What the messages behind a dead letter with the same ordering key do.
	SettingOnDead = 19
	// SettingKeep is the setting keep, in milliseconds.
	// How long acknowledged messages are retained for replay. Only the owner can enable or lengthen it.
	SettingKeep = 20
	// SettingKeepMessages is the setting keep-messages.
	// The maximum number of retained messages. Only the owner can raise it.
	SettingKeepMessages = 21
	// SettingKeepBytes is the setting keep-bytes.
	// The maximum total size of the retained messages. Only the owner can raise it.
	SettingKeepBytes = 22
	// SettingReceipts is the setting receipts.
	// Whether receivers sign the receipts that senders ask for. Only the owner can change it.
	SettingReceipts = 23
	// SettingAudit is the setting audit.
	// Whether the cluster records who sends and reads which messages. Only an operator can then turn it off, or delete
	// the mailbox.
	SettingAudit = 24
	// SettingKeysLast is the setting keys-last.
	// How long senders can send while the owner is away. Only the owner can change it.
	SettingKeysLast = 25
	// SettingLeaseExpiry is the setting lease-expiry.
	// What an expired lease counts as. With crash, poison messages are isolated before they fail.
	SettingLeaseExpiry = 26
	// SettingMaxLeased is the setting max-leased.
	// The maximum number of messages that all receivers together have leased at a time.
	SettingMaxLeased = 27
	// SettingDeliveryRate is the setting delivery-rate, per hour.
	// The maximum rate of deliveries to all receivers together, including retries.
	SettingDeliveryRate = 28
	// SettingRetryOrder is the setting retry-order.
	// Whether messages that keep coming back go first, or take turns with the others.
	SettingRetryOrder = 29
)

// maxSetting is the highest number of a setting.
const maxSetting = SettingRetryOrder

// The values of [SettingOverflow].
const (
	OverflowReject     = 0 // a full mailbox refuses new messages
	OverflowDropOldest = 1 // it deletes its oldest unleased messages
)

// The values of [SettingPause].
const (
	PauseSending   = 1 // the bit that pauses sending
	PauseReceiving = 2 // the bit that pauses receiving
)

// The values of [SettingKeys].
const (
	KeysUnset   = 0 // like KeysLocal, until the owner chooses
	KeysCluster = 1 // in the cluster, sealed to the owner's identity
	KeysLocal   = 2 // only on the owner's hosts
)

// The bits of [SettingOpens].
const (
	OpensCompressed = 1 << 0 // the body was compressed before it was sealed
	OpensLarge      = 1 << 1 // the body is stored in pieces
	OpensShared     = 1 << 2 // the body was sealed once for many mailboxes
	OpensReceipts   = 1 << 3 // the cluster's own, unsealed receipts
)

// The values of [SettingOrder].
const (
	OrderByKey  = 0 // messages with the same ordering key are delivered in order
	OrderStrict = 1 // the whole mailbox behaves like one ordering key
)

// The values of [SettingOnDead].
const (
	OnDeadHold     = 0 // the messages behind a dead letter wait
	OnDeadContinue = 1 // they are delivered
)

// The values of [SettingReceipts].
const (
	ReceiptsUnsigned = 0 // only the cluster reports an acknowledgement
	ReceiptsSigned   = 1 // receivers sign a receipt if the sender asks for one
)

// The values of [SettingAudit].
const (
	AuditNone   = 0 // no access is recorded
	AuditAccess = 1 // the cluster records who sends and reads the messages
)

// The values of [SettingKeysLast].
const (
	KeysLastDefault = 0 // senders can use a key record for 30 days
	KeysLastTTL     = 1 // they can use it for as long as the mailbox's TTL
	KeysLastYear    = 2 // they can use it for 365 days, whatever the TTL
)

// The values of [SettingLeaseExpiry].
const (
	LeaseExpiryCrash   = 0 // a failure only for a message that was isolated
	LeaseExpiryFailure = 1 // a failure of each message that was being handled
)

// The values of [SettingRetryOrder].
const (
	RetryOrderOldest = 0 // a message that comes back goes before newer ones
	RetryOrderTurns  = 1 // messages that keep coming back take turns with the others
)
