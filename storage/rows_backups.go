package storage

import (
	"bytes"
	"errors"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/internal/codec"
)

// Backups is the control group's row with the backup destination, the schedule and the results of recent runs. The row
// is excluded from backups, so a restored cluster never writes to the original cluster's destination.
type Backups struct {
	Version     uint64 // incremented by every change of the row
	Destination string // "" if backups are not set up
	Recipients  []string
	Secret      [32]byte // the signer and the object names are derived from it
	EveryMillis int64    // 0: no schedule
	RateBytes   int64    // bytes per second; 0: no limit
	// FreshMillis prevents new backups from reusing objects that were written by runs before this time.
	FreshMillis int64

	// A run is pending while AskedMillis is greater than StartedMillis. AskedRateBytes is its own rate limit, if any.
	AskedMillis, AskedRateBytes int64
	StartedMillis               int64 // of the latest run
	Run                         BackupRun
	// EndedMillis is the StartedMillis of the last run that ended. Failure is its error, if it failed.
	EndedMillis int64
	Failure     string

	Newest         Backup
	Verified       uint64 // the newest backup that an operator has verified
	VerifiedMillis int64  // the time of that backup

	LedgerShipped uint64 // number of ledger entries known to be at the destination
	// OldestSecretsMillis is the start of the oldest run whose secrets may be at the destination, 0 if there is none.
	OldestSecretsMillis int64

	// The rest is zero below feature level 4: see [Backups.Extended].

	Damage    BackupDamage
	KitMillis int64    // when an operator last created a recovery kit
	KitDigest [32]byte // of that kit; opaque to the cluster
	ToDo      []string // what the restore that created this cluster could not carry over

	Replay LedgerReplay // zero below feature level 6

	// The rest is zero below feature level 7: see [Backups.HasFindings].

	Drill      BackupDrill
	Comparison BackupComparison
	Newer      []NewerBackup // at most [NewerBackups], the oldest first
	Origin     BackupOrigin
}

// BackupOrigin is the backup from which the cluster was restored. It is zero if there was no restore, or if the backup
// was below feature level 7.
type BackupOrigin struct {
	Incarnation uint64 // that created the backup
	PointMillis int64  // the earliest recovery point of its groups
	Exact       bool
}

// BackupDrill is the newest restore drill that an operator has reported.
type BackupDrill struct {
	AtMillis int64 // 0 if there is none
	Backup   uint64
	Failed   bool
}

// NewerBackups is how many a row keeps. Each recovery can add one.
const NewerBackups = 16

// BackupComparison says whether a recovered cluster has yet to look for a [NewerBackup].
type BackupComparison struct {
	Due     bool
	From    uint64 // the number of the oldest backup to compare
	Failure string // of the last attempt
}

// NewerBackup is a backup with entries that some groups have lost in a recovery.
type NewerBackup struct {
	Number uint64
	Run    [16]byte // begins with the backup's time
	Groups GroupSet
}

// LedgerReplay says whether a recovered cluster has yet to apply the ledger at the destination.
type LedgerReplay struct {
	Due     bool
	Failure string // of the last attempt
}

// HoldsClients reports whether the first attempt has not ended yet.
func (r LedgerReplay) HoldsClients() bool { return r.Due && r.Failure == "" }

// BackupDamage describes the damaged or missing files that were last found at the destination. It is reset to zero once
// a backup that does not need these files has been verified.
type BackupDamage struct {
	FoundMillis int64
	Backup      uint64   // the newest backup that is known to need one of the files
	Whole       uint64   // a newer backup that needs none of them; 0 until there is one
	Objects     uint64   // number of files that are not replaced yet
	Names       []string // some or all of those files, relative to the signer's directory
}

// extendedBackups is the version of a row about backups that has the fields of feature level 4.
const extendedBackups = 2

// partialBackups is the version of a row that also has the lost groups of its run, which need feature level 5.
const partialBackups = 3

// exactBackups is the version of a row that also has the exactness of the newest backup.
const exactBackups = 4

// replayBackups is the version of a row with a due [LedgerReplay].
const replayBackups = 5

// findingsBackups is the version of a row with the fields of feature level 7.
const findingsBackups = 6

// HasFindings reports whether the row uses fields that require feature level 7.
func (b *Backups) HasFindings() bool {
	return b.Drill != BackupDrill{} || b.Comparison != BackupComparison{} || len(b.Newer) > 0 ||
		b.Origin != BackupOrigin{}
}

// HasExactness reports whether the row uses the field that requires feature level 6.
func (b *Backups) HasExactness() bool { return b.Newest.Exactness != exactness.Level }

// Extended reports whether the row uses fields that require feature level 4.
func (b *Backups) Extended() bool {
	return b.Damage.FoundMillis != 0 || b.KitMillis != 0 || len(b.ToDo) > 0
}

// BackupRun describes the backup in progress and the node that runs it. It is zero if no backup is running.
type BackupRun struct {
	Point     [16]byte // see [Batch.PutPoint]
	Node      string
	RateBytes int64    // 0: the schedule's rate limit
	Failures  uint8    // number of earlier failed attempts
	Lost      GroupSet // the mail groups that the run takes from an earlier backup
}

// GroupSet is a set of groups. Bit N stands for group N.
type GroupSet uint64

// Has reports whether a group is in the set.
func (s GroupSet) Has(group uint16) bool { return s>>group&1 != 0 }

// List returns the groups in ascending order.
func (s GroupSet) List() (groups []uint16) {
	for group := range uint16(maxLayoutGroups) {
		if s.Has(group) {
			groups = append(groups, group)
		}
	}
	return groups
}

// String returns the groups separated by commas.
func (s GroupSet) String() string {
	var numbers []string
	for _, group := range s.List() {
		numbers = append(numbers, strconv.Itoa(int(group)))
	}
	return strings.Join(numbers, ",")
}

// Backup describes a finished backup.
type Backup struct {
	Number              uint64
	TimeMillis          int64 // the backup contains the messages stored before this time
	Messages            int64
	Lost                int64 // messages whose bodies no node could read
	Bytes, ShippedBytes int64 // size of all its objects, and of the objects that its run wrote

	Exactness exactness.Code // Append and Read leave it out
}

// Append appends the encoding of b to dst.
func (b *Backup) Append(dst []byte) []byte {
	return appendInts(codec.AppendUvarint(dst, b.Number), b.TimeMillis, b.Messages, b.Lost, b.Bytes, b.ShippedBytes)
}

// Read reads what Append wrote.
func (b *Backup) Read(r *codec.Reader) {
	b.Number = r.Uvarint()
	readInts(r, &b.TimeMillis, &b.Messages, &b.Lost, &b.Bytes, &b.ShippedBytes)
}

// Append appends the encoded row to dst. Commands use the same encoding.
func (b *Backups) Append(dst []byte) []byte {
	version := byte(rowVersion)
	if b.HasFindings() {
		version = findingsBackups
	} else if b.Replay.Due {
		version = replayBackups
	} else if b.HasExactness() {
		version = exactBackups
	} else if b.Run.Lost != 0 {
		version = partialBackups
	} else if b.Extended() {
		version = extendedBackups
	}
	dst = codec.AppendUvarint(append(dst, version), b.Version)
	dst = appendTexts(codec.AppendBytes(dst, []byte(b.Destination)), b.Recipients)
	dst = appendInts(append(dst, b.Secret[:]...), b.EveryMillis, b.RateBytes, b.FreshMillis, b.AskedMillis,
		b.AskedRateBytes, b.StartedMillis, b.EndedMillis)
	dst = codec.AppendBytes8(append(dst, b.Run.Point[:]...), []byte(b.Run.Node))
	dst = append(appendInts(dst, b.Run.RateBytes), b.Run.Failures)
	dst = b.Newest.Append(codec.AppendBytes(dst, []byte(b.Failure)))
	dst = codec.AppendUvarint(codec.AppendUvarint(dst, b.Verified), b.LedgerShipped)
	dst = appendInts(dst, b.VerifiedMillis, b.OldestSecretsMillis)
	if version == rowVersion {
		return dst
	}
	d := &b.Damage
	dst = appendTexts(appendInts(dst, d.FoundMillis, int64(d.Backup), int64(d.Whole), int64(d.Objects)), d.Names)
	dst = appendTexts(append(appendInts(dst, b.KitMillis), b.KitDigest[:]...), b.ToDo)
	if version == extendedBackups {
		return dst
	}
	dst = codec.AppendU64(dst, uint64(b.Run.Lost))
	if version == partialBackups {
		return dst
	}
	dst = append(dst, byte(b.Newest.Exactness))
	if version == exactBackups {
		return dst
	}
	dst = codec.AppendBytes(dst, []byte(b.Replay.Failure))
	if version == replayBackups {
		return dst
	}
	return b.appendFindings(dst)
}

// The flags of a row of version findingsBackups.
const replayDue, drillFailed, comparisonDue, hasOrigin, originExact = 1, 2, 4, 8, 16

func (b *Backups) appendFindings(dst []byte) []byte {
	var flags byte
	restored := b.Origin != BackupOrigin{}
	for i, isSet := range []bool{b.Replay.Due, b.Drill.Failed, b.Comparison.Due, restored, b.Origin.Exact} {
		if isSet {
			flags |= 1 << i
		}
	}
	dst = appendInts(append(dst, flags), b.Drill.AtMillis, int64(b.Drill.Backup), int64(b.Comparison.From))
	dst = append(codec.AppendBytes(dst, []byte(b.Comparison.Failure)), byte(len(b.Newer)))
	for _, n := range b.Newer {
		dst = codec.AppendU64(append(codec.AppendUvarint(dst, n.Number), n.Run[:]...), uint64(n.Groups))
	}
	if restored {
		dst = appendInts(codec.AppendU64(dst, b.Origin.Incarnation), b.Origin.PointMillis)
	}
	return dst
}

func (b *Backups) readFindings(r *codec.Reader) {
	flags := r.Length(replayDue | drillFailed | comparisonDue | hasOrigin | originExact)
	b.Replay.Due = flags&replayDue != 0
	b.Drill = BackupDrill{int64(r.Uvarint()), r.Uvarint(), flags&drillFailed != 0}
	b.Comparison = BackupComparison{flags&comparisonDue != 0, r.Uvarint(), string(r.Bytes(r.Len()))}
	for range r.Length(NewerBackups) {
		b.Newer = append(b.Newer, NewerBackup{r.Uvarint(), r.Array16(), GroupSet(r.U64())})
	}
	if flags&(hasOrigin|originExact) != 0 {
		b.Origin = BackupOrigin{r.U64(), int64(r.Uvarint()), flags&originExact != 0}
		if flags&hasOrigin == 0 || b.Origin == (BackupOrigin{}) {
			r.Fail(errValue)
		}
	}
}

// Decode reads what Append wrote.
func (b *Backups) Decode(row []byte) error {
	r := codec.NewReader(row)
	version := readVersion(&r, rowVersion, extendedBackups, partialBackups, exactBackups, replayBackups,
		findingsBackups)
	*b = Backups{Version: r.Uvarint(), Destination: string(r.Bytes(len(row))), Recipients: readTexts(&r)}
	b.Secret = r.Array32()
	readInts(&r, &b.EveryMillis, &b.RateBytes, &b.FreshMillis, &b.AskedMillis, &b.AskedRateBytes, &b.StartedMillis,
		&b.EndedMillis)
	b.Run = BackupRun{Point: r.Array16(), Node: string(r.Bytes8()), RateBytes: int64(r.Uvarint()), Failures: r.U8()}
	b.Failure = string(r.Bytes(len(row)))
	b.Newest.Read(&r)
	b.Verified = r.Uvarint()
	b.LedgerShipped = r.Uvarint()
	readInts(&r, &b.VerifiedMillis, &b.OldestSecretsMillis)
	if version >= extendedBackups {
		b.Damage = BackupDamage{int64(r.Uvarint()), r.Uvarint(), r.Uvarint(), r.Uvarint(), readTexts(&r)}
		b.KitMillis = int64(r.Uvarint())
		b.KitDigest = r.Array32()
		b.ToDo = readTexts(&r)
	}
	if version >= partialBackups {
		b.Run.Lost = GroupSet(r.U64())
	}
	if version >= exactBackups {
		b.Newest.Exactness = exactness.Code(r.U8())
	}
	if version >= replayBackups {
		b.Replay = LedgerReplay{Due: true, Failure: string(r.Bytes(len(row)))}
	}
	if version == findingsBackups {
		b.readFindings(&r)
	}
	if version == extendedBackups && !b.Extended() || version == partialBackups && b.Run.Lost == 0 ||
		version == exactBackups && !b.HasExactness() || version == findingsBackups && !b.HasFindings() {
		r.Fail(errValue)
	}
	return wrapDamaged("backups", r.Done())
}

// appendTexts appends up to 255 texts.
func appendTexts(dst []byte, texts []string) []byte {
	dst = append(dst, byte(len(texts)))
	for _, text := range texts {
		dst = codec.AppendBytes(dst, []byte(text))
	}
	return dst
}

func readTexts(r *codec.Reader) (texts []string) {
	for n := r.U8(); n > 0 && r.Err() == nil; n-- {
		texts = append(texts, string(r.Bytes(r.Len())))
	}
	return texts
}

func appendInts(dst []byte, values ...int64) []byte {
	for _, v := range values {
		dst = codec.AppendUvarint(dst, uint64(v))
	}
	return dst
}

func readInts(r *codec.Reader, values ...*int64) {
	for _, v := range values {
		*v = int64(r.Uvarint())
	}
}

// PutBackups writes the [Backups] row.
func (b *Batch) PutBackups(row *Backups) {
	b.v = row.Append(b.v[:0])
	b.set(b.key(tableBackups))
}

// Backups returns the [Backups] row, or the zero value if there is none.
func (r Reader) Backups() (row Backups, err error) {
	err = ignoreNotFound(getRow(r.state, r.key(nil, tableBackups), row.Decode))
	return row, err
}

// ignoreNotFound returns nil for [ErrNotFound], and any other error unchanged.
func ignoreNotFound(err error) error {
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

// PutPoint records a backup point: the entry at which a backup captured the group's rows. It also deletes the points
// below before. A point consists of a time followed by random bytes. If a group still has the point of an earlier
// backup, its log is therefore identical up to that entry, regardless of any later recovery or rollback.
func (b *Batch) PutPoint(point, before [16]byte) {
	b.deleteRange(b.key(tablePoint), newKey(nil, b.group, tablePoint).bytes(before[:]))
	b.v = append(b.v[:0], rowVersion)
	b.set(b.key(tablePoint).bytes(point[:]))
}

// HasPoint reports whether the group has the given backup point.
func (r Reader) HasPoint(point [16]byte) (bool, error) {
	err := getRow(r.state, r.key(nil, tablePoint).bytes(point[:]), func([]byte) error { return nil })
	return err == nil, ignoreNotFound(err)
}

// LacksPoint reports whether the group has never come to a backup point. If it has only later points, it is taken to
// have forgotten that one.
func (r Reader) LacksPoint(point [16]byte) (lacks bool, err error) {
	if has, err := r.HasPoint(point); has || err != nil {
		return false, err
	}
	lacks, key := true, r.key(nil, tablePoint).bytes(point[:])
	err = r.scan(r.key(nil, tablePoint), r.key(nil, tablePoint+1), func(oldest, _ []byte) error {
		lacks = bytes.Compare(oldest, key) < 0
		return ErrStop
	})
	return lacks, err
}

// Restored records the effects of restores on a group.
type Restored struct {
	// Closed is true from a restore until the group is used again.
	Closed bool
	// ClosedMillis is the total time for which the group was lost or closed, over all restores.
	ClosedMillis int64
}

func (s *Restored) append(dst []byte) []byte {
	closed := byte(0)
	if s.Closed {
		closed = 1
	}
	return appendInts(append(dst, rowVersion, closed), s.ClosedMillis)
}

func (s *Restored) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	closed := r.U8()
	if closed > 1 {
		r.Fail(errValue)
	}
	*s = Restored{Closed: closed == 1, ClosedMillis: int64(r.Uvarint())}
	return wrapDamaged("restored", r.Done())
}

// PutRestored writes the group's [Restored] row.
func (b *Batch) PutRestored(s *Restored) {
	b.v = s.append(b.v[:0])
	b.set(b.key(tableRestored))
}

// Restored returns the group's [Restored] row, or the zero value if the group was never restored.
func (r Reader) Restored() (s Restored, err error) {
	err = ignoreNotFound(getRow(r.state, r.key(nil, tableRestored), s.decode))
	return s, err
}
