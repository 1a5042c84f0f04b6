package machine

import (
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Level is the highest feature level that this program knows. A command that an earlier program does not know belongs
// to a higher level. Until the group is raised to that level, every replica refuses the command, even if it knows it. A
// leader raises the group when all members know the level.
//
//	1  all other commands
//	2  Checksum
//	3  MailboxSet, KeyringPut, Move, Cancel, Send with rules, Lease with workers, Block, Unblock, Import,
//	   CertificatePut, Discard, Restored, Point, BackupsPut, Erase, Open, EraseNamed, GrantLimited, Audit, Fanout;
//	   messages that end unread are counted, and some leave the line; session headers go by need; old key records go;
//	   KeyRecordProven, without which a mailbox keeps its identity key; a final Nack; CreateWithKeys
const Level = 3

// countsEnded is the level from which on messages that end unread are counted.
const countsEnded = 3

// ErrLevel means that the group has been raised to a level that this program does not know. The program would refuse
// commands that other replicas apply.
var ErrLevel = errors.New("the cluster uses what only a newer program knows")

func (k Kind) level() uint8 {
	switch k {
	case KindAudit:
		return AuditLevel
	case KindFanout:
		return FanoutLevel
	case KindChecksum:
		return 2
	case KindKeyRecordProven, KindCreateWithKeys:
		return NamesLevel
	case KindMailboxSet, KindMove, KindCancel, KindSendWithRules, KindLeaseWorkers, KindBlock, KindUnblock, KindImport,
		KindKeyringPut, KindCertificatePut, KindDiscard, KindRestored, KindPoint, KindBackupsPut, KindErase, KindOpen,
		KindEraseNamed, KindGrantLimited:
		return 3
	}
	return 1
}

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
