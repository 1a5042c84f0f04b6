package machine

import (
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Level is the highest feature level that this program knows. A command, a row or an effect that an earlier program
// does not know belongs to a higher level. Until the group is raised to that level, every replica refuses the command
// and keeps the old effect, even if it knows the new one.
const Level = 4

// The level from which on a group has each feature. Whatever is not named here belongs to level 1.
//
// Levels 2 and 3 are released and frozen: what their commands do never changes.
const (
	LevelChecksums = 2 // replicas compare their rows

	LevelAside         = 3 // messages that wait for something of their own leave the line
	LevelAudit         = 3 // the control group keeps the audit log
	LevelBackups       = 3 // backups and restores
	LevelBlocks        = 3 // principals can be blocked
	LevelClusterKeys   = 3 // the cluster keeps sealed keyrings, and discards messages whose keys are lost
	LevelCountEnded    = 3 // messages that are removed unread are counted
	LevelDeadLetters   = 3 // dead messages can be requeued and discarded
	LevelDelays        = 3 // delayed and large messages
	LevelDropRecords   = 3 // a mailbox keeps only its last key records
	LevelErasure       = 3 // mailboxes can be erased
	LevelFanout        = 3 // messages can share a body
	LevelFinalNack     = 3 // a nack can make a message dead
	LevelGrantLimits   = 3 // grants have rates
	LevelHeadersByNeed = 3 // a session header stays for as long as a message needs it
	LevelImport        = 3 // messages can be imported
	LevelProvenNames   = 3 // another identity key needs a proof, and sessions are stored with their principal
	LevelRenewals      = 3 // the control group keeps renewed certificates
	LevelSettings      = 3 // mailboxes have settings
	LevelWorkers       = 3 // a lease says how many messages its receiver handles at once

	LevelAges        = 4 // a message aside records since when it waits, and whether a receiver has handed it back
	LevelBackupNotes = 4 // the row about backups has damage, the recovery kit and what a restore left to do
	LevelBlame       = 4 // a lease that runs out is a failure only of a message that was handled alone
	LevelClientCerts = 4 // the control group keeps the certificates that clients connect with
	LevelDeadExpiry  = 4 // a message that expires after it was handed back is dead, unless its sender set the TTL
	LevelRequeueTTL  = 4 // a requeued message stays until its sealed expiry time at least
	LevelSetup       = 4 // backups carry authorities, settings and their schedule, and a restore lists the rest
	LevelSetTime     = 4 // a large step of time is held until it is confirmed, and time can be set back
	LevelUploads     = 4 // unfinished uploads can be discarded, and idle ones give way
	LevelWholeImport = 4 // an import drops no message, shortens no TTL, and stores no message without its pieces
	LevelWholeSend   = 4 // only a message that is stored drops others
)

// kindLevels has the level of each command that does not belong to level 1.
var kindLevels = [256]uint8{
	KindChecksum: LevelChecksums,

	KindAudit:           LevelAudit,
	KindBackupsPut:      LevelBackups,
	KindBlock:           LevelBlocks,
	KindCancel:          LevelDelays,
	KindCertificatePut:  LevelRenewals,
	KindCreateWithKeys:  LevelProvenNames,
	KindDiscard:         LevelClusterKeys,
	KindErase:           LevelErasure,
	KindEraseNamed:      LevelErasure,
	KindFanout:          LevelFanout,
	KindGrantLimited:    LevelGrantLimits,
	KindImport:          LevelImport,
	KindKeyRecordProven: LevelProvenNames,
	KindKeyringPut:      LevelClusterKeys,
	KindLeaseWorkers:    LevelWorkers,
	KindMailboxSet:      LevelSettings,
	KindMove:            LevelDeadLetters,
	KindOpen:            LevelBackups,
	KindPoint:           LevelBackups,
	KindRestored:        LevelBackups,
	KindSendWithRules:   LevelDelays,
	KindUnblock:         LevelBlocks,

	KindCertificateSeen: LevelClientCerts,
	KindRetire:          LevelClientCerts,

	KindExtendAlone:   LevelBlame,
	KindLeaseBlame:    LevelBlame,
	KindRequeue:       LevelRequeueTTL,
	KindSetTime:       LevelSetTime,
	KindUploadDiscard: LevelUploads,
}

// ErrLevel means that the group has been raised to a level that this program does not know. The program would refuse
// commands that other replicas apply.
var ErrLevel = errors.New("the cluster uses what only a newer program knows")

func (k Kind) level() uint8 { return max(kindLevels[k], 1) }

// Raise raises a group to a level: from the next entry on, the group accepts the commands of that level. A level is
// never lowered.
type Raise struct{ Level uint8 }

// Append appends the command to an entry.
func (c *Raise) Append(dst []byte) []byte {
	start := len(dst)
	return frame(append(begin(dst, KindRaise), c.Level), start)
}

func (c *Raise) decode(r *codec.Reader, _ *names) {
	if c.Level = r.U8(); c.Level == 0 {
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

func (b *base) raise(c *Raise) {
	if c.Level > Level {
		b.failed(ErrLevel)
		return
	}
	if int(c.Level) <= 1+len(b.raised) {
		return
	}
	for int(c.Level) > 1+len(b.raised) {
		b.raised = append(b.raised, b.index)
	}
	b.batch.PutLevels(b.raised)
	b.alone = true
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

// CheckLevel returns [ErrLevel] if the rows of a group are of a level that this program does not know.
func CheckLevel(rows storage.Reader) error {
	var b base
	b.reader = rows
	return b.readLevels()
}
