package machine

import (
	"encoding/binary"
	"io"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Backups is an immutable snapshot of the control group's backup state.
type Backups struct {
	storage.Backups
	Ledger storage.Ledger
	Closed bool // the cluster was restored, and no operator has opened it yet
}

// Backups returns the backup state after the last applied entry.
func (c *Control) Backups() *Backups { return c.shown.Load() }

func (c *Control) publishBackups() { c.shown.Store(&Backups{c.backups, c.ledger, c.restored.Closed}) }

// BackupsPut replaces the [storage.Backups] row. Row.Version must be the current version plus one, so that a leader
// never overwrites a change that it has not seen. LedgerKey is used only if the ledger has no key yet.
type BackupsPut struct {
	LedgerKey [32]byte
	Row       storage.Backups
}

// Append appends the command to an entry.
func (c *BackupsPut) Append(dst []byte) []byte {
	start := len(dst)
	return frame(c.Row.Append(append(begin(dst, KindBackupsPut), c.LedgerKey[:]...)), start)
}

func (c *BackupsPut) decode(r *codec.Reader, _ *names) {
	c.LedgerKey = r.Array32()
	if c.Row.Decode(r.Rest()) != nil {
		r.Fail(errRange)
	}
}

func (c *Control) putBackups(cmd *BackupsPut, o *Outcome) {
	if cmd.Row.Extended() && c.level < LevelBackupNotes {
		o.Code = codeOf(errRange) // as on a replica that cannot read the row
		return
	}
	if cmd.Row.Version != c.backups.Version+1 {
		o.Code = CodePrecondition
		return
	}
	c.backups = cmd.Row
	c.batch.PutBackups(&c.backups)
	if c.ledger.Key == [32]byte{} {
		c.ledger.Key = cmd.LedgerKey
		c.batch.PutLedger(&c.ledger)
	}
}

// Point marks the entry at which a backup captures a group's rows. It also acts as a [Checksum]. A second command with
// the same ID has no effect.
type Point struct {
	ID [16]byte // starts with a time: u64, Unix milliseconds
}

// pointMillis is how long a group remembers a point. After a longer time without a backup, the next one ships all
// bodies.
const pointMillis = 40 * dayMillis

// Append appends the command to an entry.
func (c *Point) Append(dst []byte) []byte {
	start := len(dst)
	return frame(append(begin(dst, KindPoint), c.ID[:]...), start)
}

func (c *Point) decode(r *codec.Reader, _ *names) { c.ID = r.Array16() }

// OnPoint is [base.OnChecksum] for entries with a [Point].
func (b *base) OnPoint(fn func(id [16]byte, rows storage.Reader, done io.Closer)) { b.onPoint = fn }

func (b *base) recordPoint(c *Point, _ rules) {
	if has, err := b.reader.HasPoint(c.ID); b.recordError(err) || has {
		return
	}
	var before [16]byte
	binary.BigEndian.PutUint64(before[:], uint64(max(b.confirmedMillis()-pointMillis, 0)))
	b.batch.PutPoint(c.ID, before)
	b.barrier = true
	if b.isNewToBothStores() {
		b.wantChecksum = true
		b.point = c
	}
}
