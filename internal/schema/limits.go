package schema

// Units of time, in milliseconds.
const (
	second = 1_000
	minute = 60 * second
	hour   = 60 * minute
	day    = 24 * hour
)

// The limits and defaults that several packages need. Replicas must agree on them, so a released value never changes:
// a different value needs a new constant and a new feature level.
const (
	// DefaultTTLMillis is also the maximum TTL, unless the mailbox's owner has signed a longer one.
	DefaultTTLMillis = 14 * day
	MaxTTLMillis     = 400 * day

	DefaultLeaseMillis = 30 * second
	MinLeaseMillis     = second
	MaxLeaseMillis     = 12 * hour

	MinBackoffMillis = 100
	// MaxRetryDelayMillis limits the backoff of a mailbox and the delay of a nack.
	MaxRetryDelayMillis = 12 * hour

	// DefaultDedupMillis is also the shortest deduplication window.
	DefaultDedupMillis = 10 * minute
	MaxDedupMillis     = 7 * day

	DefaultFailures = 20
	MaxFailures     = 1_000_000

	// MaxInFlight is how many messages of one mailbox may be leased at a time.
	MaxInFlight = 120_000
	// MaxDeliveriesPerHour is the highest delivery rate that a mailbox can set, which is a million a second.
	MaxDeliveriesPerHour = 3_600_000_000

	// ManyFailures is the number of failures of a message from which workers warn that its mailbox never gives up.
	ManyFailures = 100
	// MaxSuspects is the number of suspected poison messages that a mailbox leases, and a client holds, at once. It is
	// the square root of a mailbox's maximum of leased messages, which clears that many suspects in the fewest rounds:
	// first in groups, and then one group one by one.
	MaxSuspects = 100
	// MaxSuspectDelayMillis limits how long a suspect is postponed while it cannot be handled.
	MaxSuspectDelayMillis = 10 * second

	// MaxAmount is the highest limit on messages or bytes. JSON cannot represent all larger numbers exactly.
	MaxAmount = 1<<53 - 1
	// MaxCounter is the highest counter of a message id.
	MaxCounter = 1<<63 - 1

	MaxNameBytes        = 255
	MaxKeyRecordBytes   = 64 << 10
	MaxKeyringBytes     = 32 << 10
	MaxLabelsBytes      = 32 << 10
	MaxCertificateBytes = 4_096
	MaxStatementBytes   = 768
)
