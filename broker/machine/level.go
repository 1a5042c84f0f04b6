package machine

import (
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Level is the highest feature level that this build supports. Any command, row or effect that an earlier release does
// not support belongs to a higher level than that release's. Until the group is raised to that level, every replica
// rejects the new command and keeps the old behaviour, even if it supports the new one.
const Level = 8

// The feature level that introduces each feature. Features that are not listed belong to level 1.
//
// Levels 2 to 8 are released and frozen, so the behaviour of their commands never changes. Nodes propose nothing at the
// levels below 7, but their journals may still have entries from then, which every replica must apply as the release
// did. Only a feature that nodes ask about is exported.
const (
	levelChecksums = 2 // replicas compare their rows

	levelParked        = 3 // messages such as delayed ones and dead letters are parked outside the queue
	levelAudit         = 3 // the control group keeps the audit log
	levelBackups       = 3 // backups and restores
	levelBlocks        = 3 // principals can be blocked
	levelClusterKeys   = 3 // the cluster keeps sealed keyrings, and discards messages whose keys are lost
	levelCountEnded    = 3 // messages that are deleted without an ack are counted
	levelDeadLetters   = 3 // dead letters can be requeued and discarded
	levelDelays        = 3 // delayed and large messages
	levelDropRecords   = 3 // a mailbox keeps only its last key records
	levelErasure       = 3 // mailboxes can be erased
	levelFanout        = 3 // messages can share a body
	levelFinalNack     = 3 // a nack can dead-letter a message
	levelGrantLimits   = 3 // grants have rate limits
	levelHeadersByNeed = 3 // a session header stays for as long as a message needs it
	levelImport        = 3 // messages can be imported
	levelProvenNames   = 3 // a new identity key requires a proof, and sessions are stored with their principal
	levelRenewals      = 3 // the control group keeps renewed certificates
	levelSettings      = 3 // mailboxes have settings
	levelWorkers       = 3 // a lease records how many messages its receiver handles concurrently

	levelAccess      = 4 // a mail group records who has sent and read the messages of audited mailboxes
	levelAddresses   = 4 // principals can be tied to IP address ranges
	levelAges        = 4 // a parked message records since when it waits, and whether a receiver returned it
	levelBackupNotes = 4 // the backups row records damage, the recovery kit and the tasks left by a restore
	levelBlame       = 4 // an expired lease counts as a failure only for a message that was kept apart
	levelClientCerts = 4 // the control group keeps the certificates that clients connect with
	levelDeadExpiry  = 4 // a returned message is dead-lettered when it expires, unless its sender set the TTL
	levelForget      = 4 // the metadata of a principal can be listed and erased
	levelKeep        = 4 // a mailbox can retain acknowledged messages
	levelKeysLast    = 4 // a mailbox records when its keys expire, and its owner can extend them
	levelLabels      = 4 // a mailbox can have labels
	levelLayout      = 4 // the control group lists the nodes, so that they can join and leave
	levelOrder       = 4 // a mailbox can be strictly ordered, and a lease can have several messages of an ordering key
	levelLastError   = 4 // a parked message has the error with which a receiver last returned it
	levelPeople      = 4 // people have accounts, and get their certificates from an issuer
	levelPurge       = 4 // messages can be deleted by state
	levelQuotas      = 4 // owners can have storage quotas
	levelReceipts    = 4 // a group has an outbox of receipts, and a mailbox can accept the cluster's own
	levelRequeueTTL  = 4 // a requeued message is retained at least until its sealed expiry time
	levelRules       = 4 // a message can have an ordering key or a priority, and can ask for a receipt
	levelSetTime     = 4 // a large clock jump is held until it is confirmed, and time can be set back
	levelStatements  = 4 // the control group stores what organisations have signed, and a grant can be for OwnName
	levelUploads     = 4 // unfinished uploads can be discarded, and idle ones are evicted to free capacity
	levelWholeImport = 4 // an import drops no message, shortens no TTL, and stores no message without its pieces
	levelWholeSend   = 4 // a send evicts older messages only if its own message is stored

	levelAdmission    = 5 // receipts and imports follow the rules of sends, and room is made under a quota
	levelHeldRenewals = 5 // a renewal records whether its holder has it, and operators fetch theirs
	levelInvitations  = 5 // an open invitation ends when whoever has made it loses access
	levelLeaseExpiry  = 5 // a mailbox can count every expired lease as a failure
	levelLostVoters   = 5 // the layout records how many voters the groups had before a node was removed
	levelOrderGaps    = 5 // a message that expires behind a held one is dead-lettered, and gaps in a key are reported
	levelRestore      = 5 // backups have the nodes and can go on without a group, and the ledger has audit settings
	levelRetainedGaps = 5 // a mailbox records every message that a replay would miss
	levelSQSRules     = 5 // requests can select the delivery and deduplication rules of Amazon SQS
	levelWithdrawals  = 5 // the withdrawal of a title is recorded, and new statements are audited

	levelBoundedHolds = 6 // after a gap, a key skips the dead letters that no receiver has seen
	levelExactBackups = 6 // a backup captures all groups at one instant, and the backups row says whether it did
	levelFewPoints    = 6 // groups forget the backup points before that of the newest backup
	levelGrace        = 6 // a lease outlasts an outage of its group
	LevelLedgerReplay = 6 // after a recovery, the cluster applies what it lacks of the ledger at the destination
	levelLeaderZone   = 6 // the layout can name a zone whose nodes should lead the groups
	levelOneIsolator  = 6 // a mailbox leases suspects to one isolating receiver at a time
	levelProlong      = 6 // a longer TTL can be applied to waiting messages
	levelRedeliveries = 6 // a lease that its holder has lost counts as an attempt of all its messages
	levelReservations = 6 // a lease can take the replies that are reserved for its receiver
	levelRevocations  = 6 // a key can be revoked for good
	levelSpill        = 6 // a mailbox can have more leased messages than it keeps in memory

	LevelBackupFindings = 7 // the backups row has the newest drill, newer backups and the origin of a restore
	levelRetryNow       = 7 // the delay of a retry can be ended
	levelSkipAttempted  = 7 // after a gap, a key also skips the expired dead letters that have had an attempt

	levelRetryTurns = 8 // retries take turns unless the mailbox's row has chosenOldest
	levelFirstPage  = 8 // the deletion of a mailbox whose first page is just full deletes that page's row
)

// ErrLevel means that the group was raised to a feature level that this build does not support. The node would reject
// commands that other replicas apply.
var ErrLevel = errors.New("the cluster's feature level requires a newer version of sealmq")

// Raise raises a group's feature level. The group accepts the commands of that level from the next entry on. A level is
// never lowered.
type Raise struct{ Level uint8 }

// Append appends the command to an entry.
func (c *Raise) Append(dst []byte) []byte {
	start := len(dst)
	return frame(append(begin(dst, KindRaise), c.Level), start)
}

func (c *Raise) decode(r *codec.Reader, _ *names) {
	c.Level = r.U8()
	if c.Level == 0 {
		r.Fail(errRange)
	}
}

// levelAt returns the level of the group at an entry. After a crash, old entries are applied again, at the level that
// the group had then.
func (b *base) levelAt(index uint64) uint8 {
	level := uint8(1)
	for _, raised := range b.raised {
		if raised < index {
			level++
		}
	}
	return level
}

// Level returns the feature level of the group. It may be called from any goroutine.
func (b *base) Level() uint8 { return uint8(b.newest.Load()) }

// raiseLevel raises the group's feature level, and records the entry at which that happened. It ignores a level that
// the group has reached, and fails the machine with [ErrLevel] if this program does not know the level.
func (b *base) raiseLevel(c *Raise, _ rules) {
	if c.Level > Level {
		b.recordError(ErrLevel)
		return
	}
	if int(c.Level) <= 1+len(b.raised) {
		return
	}
	for int(c.Level) > 1+len(b.raised) {
		b.raised = append(b.raised, b.index)
	}
	b.batch.PutLevels(b.raised)
	b.barrier = true
	b.newest.Store(uint32(c.Level))
}

// readLevels reads the level of the group. It fails if this program does not know that level, because it would apply
// entries differently from other replicas.
func (b *base) readLevels() (err error) {
	if b.raised, err = b.reader.Levels(); err == nil && 1+len(b.raised) > Level {
		err = ErrLevel
	}
	b.newest.Store(uint32(1 + len(b.raised)))
	return err
}

// CheckLevel returns [ErrLevel] if this build does not support the feature level in a group's rows.
func CheckLevel(rows storage.Reader) error {
	var b base
	b.reader = rows
	return b.readLevels()
}
