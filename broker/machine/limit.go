package machine

import "errors"

// The defaults of a mailbox, and the limits of what a command may ask for.
const (
	DefaultLeaseMillis = 30_000
	MinLeaseMillis     = 1_000
	MaxLeaseMillis     = 12 * 3_600_000
	MinDelayMillis     = 100 // of those that a mailbox is set to
	MaxDelayMillis     = 12 * 3_600_000
	// MaxFailures is how many failures make a message dead, unless its mailbox has another number set, which can be up
	// to MostFailures.
	MaxFailures  = 20
	MostFailures = 1_000_000
	// MaxInFlight is how many messages of one mailbox may be leased at a time.
	MaxInFlight = 10_000

	// MaxLimit is the highest limit of messages or of bytes that can be set for a mailbox. JSON cannot hold all higher
	// numbers exactly.
	MaxLimit = 1<<53 - 1
	// MaxDropped is how many old messages a mailbox removes at most to make room for a new one. If that is not enough,
	// the next send removes more.
	MaxDropped = 65_536
	// UploadIdleMillis is how long an upload must have had no new piece before it gives way to a send.
	UploadIdleMillis = 5 * minuteMillis

	MaxSendItems          = 65_536
	MaxSendSessions       = 255
	MaxSessionHeaderBytes = 16 << 10
	MaxKeyRecordBytes     = 64 << 10
	MaxKeyringBytes       = 32 << 10
	MaxCreateItems        = 4_096
	MaxPatternBytes       = 255
	// MaxCounter is the highest counter of a message id.
	MaxCounter = 1<<63 - 1
	// MaxLeftBehind is about how many messages one lease sets aside because the head is too far behind them.
	MaxLeftBehind = 4_096
	// MaxRangeMessages bounds how many sequence numbers one ack, nack, extend or expire may name.
	MaxRangeMessages = 65_536
	// MaxGrants bounds the grants of a cluster.
	MaxGrants = 65_536
	// MaxBlocks bounds the blocked principals of a cluster.
	MaxBlocks = 65_536
	// MaxCertificates bounds the certificates that a cluster keeps. With MaxCertificatesSeen or more it takes only
	// renewals, so that these always find room.
	MaxCertificates     = 65_536
	MaxCertificatesSeen = MaxCertificates * 3 / 4
	MaxCertificateBytes = 4_096

	// MaxSessionMinutes is how many minutes the live sessions of a sender on a mailbox may have left in total. None of
	// them counts for more than MaxCountedMinutes. That is enough for 64 sessions of an hour, or for a program that
	// starts every second and uses its session for a minute.
	MaxSessionMinutes = 64 * MaxCountedMinutes
	MaxCountedMinutes = 60
	// MaxSessionMillis is how far in the future a session's not-after may be: a day, and the tolerance for clocks.
	MaxSessionMillis = dayMillis + clockSlackMillis
	// MaxTimeToLiveMillis is how long a message may live, unless the owner of its mailbox has signed a longer life.
	MaxTimeToLiveMillis = 14 * dayMillis
	// MaxLifeMillis is how long messages may live in a mailbox whose owner has signed that.
	MaxLifeMillis = 400 * dayMillis
	// MaxDedupMillis is how long a mailbox can be set to remember keyed ids.
	MaxDedupMillis = 7 * dayMillis
	// MaxWaitingEpochs bounds how many different key epochs the live messages of one mailbox may have.
	MaxWaitingEpochs = 64
	// MaxProducerRuns bounds the separate runs of unanswered counters of one producer on one mailbox.
	MaxProducerRuns = 4_096
	// TickMessages is about how many messages and mailboxes one tick looks at before it stops and sets More.
	TickMessages = 4_096

	minuteMillis     = 60_000
	dayMillis        = 24 * 3_600_000
	clockSlackMillis = 5 * minuteMillis
)

var (
	errRange       = errors.New("value is outside of what the format allows")
	errUnsupported = errors.New("unknown kind, version or critical option")
)
