package schema

// The memory that a node may need beside limits.memory. docs/reference/cluster.md states these figures, and the Helm
// chart sizes a pod by them.
const (
	// ProcessMemoryBytes covers the program, the stores' write buffers, a running backup and garbage.
	ProcessMemoryBytes      = 256 << 20
	ConnectionMemoryBytes   = 60_000
	SubscriptionMemoryBytes = 1_000
	// MailboxMemoryBytes is needed for each mailbox beyond the first CoveredMailboxes.
	MailboxMemoryBytes, CoveredMailboxes = 125, 100_000
)

// NodeLoad is what determines how much memory a node needs.
type NodeLoad struct {
	LimitBytes                            int64 // the setting limits.memory
	KeyedBytes                            int64 // for idempotency keys
	Connections, Subscriptions, Mailboxes int
}

// MaxMemoryBytes returns how much memory the node's whole process may use.
func (l NodeLoad) MaxMemoryBytes() int64 {
	return l.LimitBytes + l.KeyedBytes + ProcessMemoryBytes + int64(l.Connections)*ConnectionMemoryBytes +
		int64(l.Subscriptions)*SubscriptionMemoryBytes + int64(max(l.Mailboxes-CoveredMailboxes, 0))*MailboxMemoryBytes
}

// The disk space that a node may need beside journal.max.
const (
	// MinJournalSegments is the least size of journal.max in segments, because some segments are always in use.
	MinJournalSegments = 4
	// MaxSegmentBytes is the largest value of journal.segment.
	MaxSegmentBytes = 1 << 30
	// JournalSlackShare lets a journal exceed journal.max by 1/JournalSlackShare, because a node frees space in steps.
	JournalSlackShare = 8
	// WorkingSegments are the segment that is being written, and a full one that waits for the next of those steps.
	WorkingSegments = 2
	// MaxDiskPerLiveByte is the most disk space for a byte of a live message, once those around it have been deleted.
	MaxDiskPerLiveByte = 2.3
)

// MaxJournalBytes returns how much a node's journal and its relocated bodies may take together, given journal.max,
// journal.segment and the size of the live messages. It leaves out spare segments, and the entries that are kept for a
// lagging node.
func MaxJournalBytes(limitBytes, segmentBytes, liveBytes int64) int64 {
	return limitBytes + limitBytes/JournalSlackShare + WorkingSegments*segmentBytes +
		int64(MaxDiskPerLiveByte*float64(liveBytes))
}
