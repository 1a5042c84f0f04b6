package machine

import (
	"errors"

	"github.com/sealmq/sealmq/internal/schema"
)

// The defaults of a mailbox, and the limits on commands.
const (
	DefaultLeaseMillis = schema.DefaultLeaseMillis
	MinLeaseMillis     = schema.MinLeaseMillis
	MaxLeaseMillis     = schema.MaxLeaseMillis
	MinDelayMillis     = schema.MinBackoffMillis // minimum for a mailbox's backoff settings
	MaxDelayMillis     = schema.MaxRetryDelayMillis
	// MaxFailures is the default number of failures after which a message is dead-lettered. A mailbox can set a
	// different number, up to MaxFailureLimit.
	MaxFailures     = schema.DefaultFailures
	MaxFailureLimit = schema.MaxFailures
	// MaxInFlight is how many messages of one mailbox may be leased at a time.
	MaxInFlight = schema.MaxInFlight
	// MaxResident is how many of them have their leases in memory, and how many one command leases. Below levelSpill,
	// no others can be leased.
	MaxResident = 10_000
	// leaseReserve is how far retakes may exceed the limit of leased messages, so that a mailbox at that limit can
	// still be drained. Suspects may exceed MaxResident by as much.
	leaseReserve = 1000
	// MaxPassedOver is how many messages of higher priorities are leased before a lower priority gets a turn.
	MaxPassedOver = 15

	// MaxLimit is the highest message or byte limit that a mailbox can set. JSON cannot represent all larger numbers
	// exactly.
	MaxLimit = schema.MaxAmount
	// MaxDropped is the maximum number of old messages that a mailbox deletes to free capacity for one new message. If
	// that is not enough, the next send deletes more.
	MaxDropped = 65_536
	// UploadIdleMillis is how long an upload must go without a new piece before a send can evict it.
	UploadIdleMillis = 5 * minuteMillis

	MaxSendItems          = 65_536
	MaxSendSessions       = 255
	MaxSessionHeaderBytes = 16 << 10
	MaxKeyRecordBytes     = schema.MaxKeyRecordBytes
	MaxKeyringBytes       = schema.MaxKeyringBytes
	MaxLabelsBytes        = schema.MaxLabelsBytes
	MaxCreateItems        = 4_096
	MaxPatternBytes       = schema.MaxNameBytes
	// MaxCounter is the highest counter of a message id.
	MaxCounter = schema.MaxCounter
	// MaxLeftBehind is approximately how many messages one lease parks because the head is too far behind them.
	MaxLeftBehind = 4_096
	// MaxRangeMessages is the maximum number of sequence numbers in one ack, nack, extend or expire.
	MaxRangeMessages = 65_536
	// MaxPurgeQueued is the maximum number of the queue's sequence numbers in one purge command. MaxPurgeParked is the
	// maximum number of parked or retained messages, which cost more. Their pieces count towards it.
	MaxPurgeQueued = 16_384
	MaxPurgeParked = 2_048
	// MaxProlongItems is the maximum number of messages in one prolong command.
	MaxProlongItems = 2_048
	// MaxGrants is the maximum number of grants in a cluster.
	MaxGrants = 65_536
	// MaxBlocks is the maximum number of blocked principals in a cluster.
	MaxBlocks = 65_536
	// MaxRevocations is the maximum number of revoked keys in a cluster.
	MaxRevocations = 262_144
	// MaxAddressRules is the maximum number of address rules in a cluster.
	MaxAddressRules = 4096
	// MaxQuotas is the maximum number of storage quotas in a cluster.
	MaxQuotas = 4096
	// MaxPeople is the maximum number of accounts in a cluster.
	MaxPeople = 65_536
	// MaxCertificates is the maximum number of certificates that a cluster stores. Once it has MaxCertificatesSeen, it
	// accepts only renewals, which reserves the remaining capacity for them.
	MaxCertificates     = 65_536
	MaxCertificatesSeen = MaxCertificates * 3 / 4
	MaxCertificateBytes = schema.MaxCertificateBytes
	// MaxStatementItems is the maximum number of writes and deletions in a StatementPut.
	MaxStatementItems = 4_096
	MaxStatementBytes = schema.MaxStatementBytes

	// MaxSessionMinutes limits the total remaining validity of a sender's live sessions on one mailbox. Each session
	// counts for at most MaxCountedMinutes. The limit allows 64 one-hour sessions, or a program that starts every
	// second and uses its session for a minute.
	MaxSessionMinutes = 64 * MaxCountedMinutes
	MaxCountedMinutes = 60
	// MaxSessionMillis is how far in the future a session may expire: one day plus the tolerance for clock skew.
	MaxSessionMillis = dayMillis + clockSlackMillis
	// MaxTimeToLiveMillis is the maximum TTL of a message, unless the mailbox's owner has signed a longer one.
	MaxTimeToLiveMillis = schema.DefaultTTLMillis
	// MaxLongTTLMillis is the maximum TTL that a mailbox's owner can sign.
	MaxLongTTLMillis = schema.MaxTTLMillis
	// MaxDedupMillis is the longest deduplication window that a mailbox can set.
	MaxDedupMillis = schema.MaxDedupMillis
	// MaxWaitingEpochs is the maximum number of different key epochs among the live messages of one mailbox.
	MaxWaitingEpochs = 64
	// MaxRetainingEpochs replaces MaxWaitingEpochs in a mailbox that retains messages, which need their epochs too.
	MaxRetainingEpochs = 128
	// MaxProducerRuns limits the separate ranges of counters that await a reply, per producer and mailbox.
	MaxProducerRuns = 4_096
	// TickMessages is approximately how many messages and mailboxes one tick examines before it stops and sets More.
	TickMessages = 4_096

	minuteMillis     = 60_000
	dayMillis        = 24 * 3_600_000
	clockSlackMillis = 5 * minuteMillis
)

var (
	errRange       = errors.New("value is out of range")
	errUnsupported = errors.New("unknown kind, version or critical option")
)
