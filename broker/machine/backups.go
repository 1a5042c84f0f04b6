package machine

import (
	"cmp"
	"encoding/binary"
	"io"
	"slices"

	"github.com/sealmq/sealmq/internal/audit"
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

// publishBackups shows other goroutines the backups row, the ledger row, and whether the cluster is closed.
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

// putBackups replaces the cluster's row about backups, and sets the ledger's key if it has none. It refuses a row that
// is not the next version, or that has fields above the group's feature level.
func (c *Control) putBackups(cmd *BackupsPut, o *Outcome) {
	if cmd.Row.Extended() && c.level < levelBackupNotes || cmd.Row.Run.Lost != 0 && c.level < levelRestore ||
		cmd.Row.HasExactness() && c.level < levelExactBackups || cmd.Row.Replay.Due && c.level < LevelLedgerReplay ||
		cmd.Row.HasFindings() && c.level < LevelBackupFindings {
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

// requestReplay notes after a recovery that the destination's ledger may have entries which the group has lost.
func (c *Control) requestReplay() {
	if c.level < LevelLedgerReplay || c.backups.Destination == "" {
		return
	}
	c.backups.Replay = storage.LedgerReplay{Due: true}
	c.backups.Version++
	c.batch.PutBackups(&c.backups)
}

// requestComparison notes after the recovery of any group that a backup may have entries which that group has lost. It
// also restarts a running backup, whose point would otherwise stand for two different logs.
func (c *Control) requestComparison() {
	row := &c.backups
	if c.level < LevelBackupFindings || row.Destination == "" {
		return
	}
	if !row.Comparison.Due { // The recovered group may have been in time for the newest backup.
		row.Comparison = storage.BackupComparison{Due: true, From: max(row.Newest.Number, 1) - 1}
	}
	if row.Run.Node != "" && row.Run.Lost == 0 {
		row.AskedMillis = max(row.AskedMillis, row.StartedMillis+1)
		row.AskedRateBytes = cmp.Or(row.AskedRateBytes, row.Run.RateBytes)
		row.Run = storage.BackupRun{}
	}
	row.Version++
	c.batch.PutBackups(row)
}

// Point marks the entry at which a backup captures a group's rows. It also acts as a [Checksum]. A second command with
// the same ID has no effect.
type Point struct {
	ID [16]byte // starts with a time: u64, Unix milliseconds
}

// PointMillis is how long a group remembers a point. After a longer time without a backup, the next one ships all
// bodies.
const PointMillis = 40 * dayMillis

// Append appends the command to an entry.
func (c *Point) Append(dst []byte) []byte {
	start := len(dst)
	return frame(append(begin(dst, KindPoint), c.ID[:]...), start)
}

func (c *Point) decode(r *codec.Reader, _ *names) { c.ID = r.Array16() }

// EntryHasPoint reports whether an entry has a command that records a point.
func EntryHasPoint(data []byte, point [16]byte) bool {
	_, commands, count, err := readEntry(data)
	for ; err == nil && count > 0; count-- {
		r := codec.NewReader(commands.Bytes(len(data)))
		if kind, _ := readHead(&r); (kind == KindPoint || kind == KindPointAfter) && r.Array16() == point {
			return true
		}
	}
	return false
}

// OnPoint is [base.OnChecksum] for entries with a [Point].
func (b *base) OnPoint(fn func(id [16]byte, rows storage.Reader, done io.Closer)) { b.onPoint = fn }

// PointAfter is a [Point] that also forgets the points before that of a finished backup, on which no run builds.
type PointAfter struct {
	Point
	BackupMillis int64
}

// pointStepMillis is the step in which points are forgotten. One step more is kept, so that a late repetition of a
// point is still recognized.
const pointStepMillis = 10 * minuteMillis

// Append appends the command to an entry.
func (c *PointAfter) Append(dst []byte) []byte {
	start := len(dst)
	return frame(codec.AppendU64(append(begin(dst, KindPointAfter), c.ID[:]...), uint64(c.BackupMillis)), start)
}

func (c *PointAfter) decode(r *codec.Reader, n *names) {
	c.Point.decode(r, n)
	c.BackupMillis = int64(r.U64())
}

// recordPoint stores a backup point, and forgets only the points that are older than PointMillis.
func (b *base) recordPoint(c *Point, _ rules) { b.putPoint(c, 0) }

// recordPointAfter stores a backup point, and also forgets the points from well before the command's finished backup.
func (b *base) recordPointAfter(c *PointAfter, _ rules) {
	b.putPoint(&c.Point, (min(c.BackupMillis, b.confirmedMillis())/pointStepMillis-1)*pointStepMillis)
}

// putPoint stores a backup point unless it is known, and forgets the points before keepFromMillis or older than
// PointMillis. If neither store has applied the entry yet, it requests a snapshot of the rows at that entry.
func (b *base) putPoint(c *Point, keepFromMillis int64) {
	if has, err := b.reader.HasPoint(c.ID); b.recordError(err) || has {
		return
	}
	var before [16]byte
	binary.BigEndian.PutUint64(before[:], uint64(max(b.confirmedMillis()-PointMillis, keepFromMillis, 0)))
	b.batch.PutPoint(c.ID, before)
	b.barrier = true
	if b.isNewToBothStores() {
		b.wantChecksum = true
		b.point = c
	}
}

// Checksum makes every replica pass a snapshot of its rows after this entry to the OnChecksum callback.
type Checksum struct{}

// Append appends the command to an entry.
func (c *Checksum) Append(dst []byte) []byte {
	start := len(dst)
	return frame(begin(dst, KindChecksum), start)
}

func (c *Checksum) decode(*codec.Reader, *names) {}

// OnChecksum registers fn to be called after every entry that contains a [Checksum], with the entry's index and a
// snapshot of the rows after it. fn must not block, and must ensure that done is closed promptly. A replica skips fn if
// one of its stores had already applied the entry, because the snapshot is then unavailable. Call OnChecksum before the
// first Apply.
func (b *base) OnChecksum(fn func(index uint64, rows storage.Reader, done io.Closer)) {
	b.onChecksum = fn
}

// requestChecksum requests a snapshot of the rows at the current entry for a checksum, unless a store has applied that
// entry before.
func (b *base) requestChecksum(*Checksum, rules) {
	if b.isNewToBothStores() {
		b.barrier = true
		b.wantChecksum = true
	}
}

// Restored closes a group that was restored from a backup. While a mail group is closed, its deduplication windows do
// not advance, because a sender whose reply was lost with the old cluster cannot retry during that time. The first send
// opens a mail group, and [Open] opens the control group.
type Restored struct{}

// Append appends the command to an entry.
func (c *Restored) Append(dst []byte) []byte { return frame(begin(dst, KindRestored), len(dst)) }

func (c *Restored) decode(*codec.Reader, *names) {}

// closeGroup marks the group as closed after a restore, which stops the time of its deduplication windows.
func (b *base) closeGroup(*Restored, rules) { b.setClosed(true) }

// Open opens a restored cluster to clients.
type Open struct{ Principal string }

// Append appends the command to an entry.
func (c *Open) Append(dst []byte) []byte {
	return frame(appendPrincipal(begin(dst, KindOpen), c.Principal), len(dst))
}

func (c *Open) decode(r *codec.Reader, n *names) { c.Principal = n.read(r) }

// openCluster ends the closed state of a restored cluster, and audits that. It does nothing if the cluster is open.
func (c *Control) openCluster(cmd *Open, _ *Outcome) {
	if c.restored.Closed {
		c.audit.recordAct(audit.Act{Principal: cmd.Principal, Kind: audit.BackupOpen})
		c.setClosed(false)
	}
}

func (t *transaction) setClosed(closed bool) {
	if t.restored.Closed != closed {
		t.restored.Closed = closed
		t.batch.PutRestored(&t.restored)
	}
}

// Discard deletes messages in any state. A restore uses it for messages whose bodies are missing from the backup. It
// creates no receipts, because such a message was most likely acknowledged while the backup was made.
// Retained messages are deleted too, but get CodeNotFound like all acknowledged messages.
type Discard struct {
	Mailbox [16]byte
	Ranges  []SeqRange
}

// Append appends the command to an entry.
func (c *Discard) Append(dst []byte) []byte {
	return frame(appendRanges(append(begin(dst, KindDiscard), c.Mailbox[:]...), c.Ranges), len(dst))
}

func (c *Discard) decode(r *codec.Reader, _ *names) {
	c.Mailbox = r.Array16()
	c.Ranges = readRanges(r, c.Ranges)
}

// discardMessages removes messages in any state, and their retained copies, without sending receipts. An unfinished
// upload that loses a piece is removed too. Numbers without a live message get CodeNotFound.
func (m *Mail) discardMessages(c *Discard, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	for _, r := range c.Ranges {
		mb.discardRetained(rows, seqSpan{r.First, r.First + uint64(r.Count) - 1})
	}
	broken := map[uint64]bool{} // the first pieces of large bodies that lose one
	mb.changeRanges(rows, o, c.Ranges, CodeNotFound, func(p *page, span storage.Span) Code {
		if span.State == storage.SpanDone {
			return CodeNotFound
		}
		if span.State == storage.SpanPiece && rows.level >= levelUploads {
			broken[p.parked.link.First] = true
		}
		if p.parked != nil {
			mb.withdrawRequest(rows, p.parked)
		}
		mb.moveSpan(rows, p, span, storage.Span{State: storage.SpanDone, Ref: storage.NoRef})
		return CodeOK
	})
	if len(broken) == 0 {
		return
	}
	for _, u := range slices.Clone(mb.listUploads(rows)) { // otherwise its sender could finish one that has a hole
		if !broken[u.first] {
			continue
		}
		if newest := mb.parked.get(rows, u.seq); newest != nil {
			mb.removePiece(rows, newest)
		}
	}
}
