package wire

import "github.com/sealmq/sealmq/internal/codec"

const (
	backupTexts    = 32 // in one list
	recipientBytes = 4096
)

// BackupInit tries a destination out, and makes it the one for backups to these recipients.
type BackupInit struct {
	Destination string
	Recipients  []string // public keys of age
	Options     Options
}

// Type returns TypeBackupInit.
func (m *BackupInit) Type() Type { return TypeBackupInit }

// Append appends the payload.
func (m *BackupInit) Append(dst []byte) []byte {
	dst = appendString(dst, m.Destination)
	dst = appendTexts(dst, m.Recipients)
	return appendOptions(dst, m.Options)
}

// Decode decodes a payload.
func (m *BackupInit) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Destination = readText(&r, "destination")
	m.Recipients = readTexts(&r, "recipients", recipientBytes)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeBackupInit)
}

// BackupSchedule sets how often a backup is made, and how fast it may be written.
type BackupSchedule struct {
	EveryMillis int64 // 0: never
	RateBytes   int64 // a second; 0: no limit
	Options     Options
}

// Type returns TypeBackupSchedule.
func (m *BackupSchedule) Type() Type { return TypeBackupSchedule }

// Append appends the payload.
func (m *BackupSchedule) Append(dst []byte) []byte {
	dst = codec.AppendU64(dst, uint64(m.EveryMillis))
	dst = codec.AppendU64(dst, uint64(m.RateBytes))
	return appendOptions(dst, m.Options)
}

// Decode decodes a payload.
func (m *BackupSchedule) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.EveryMillis = int64(r.U64())
	m.RateBytes = int64(r.U64())
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeBackupSchedule)
}

// BackupCreate asks for a backup that begins after this request. It is answered at once.
type BackupCreate struct {
	Full      bool  // build on no earlier backup
	RateBytes int64 // a second; 0: the limit of the schedule
	Options   Options
}

// Type returns TypeBackupCreate.
func (m *BackupCreate) Type() Type { return TypeBackupCreate }

// Append appends the payload.
func (m *BackupCreate) Append(dst []byte) []byte {
	dst = appendSwitch(dst, m.Full)
	dst = codec.AppendU64(dst, uint64(m.RateBytes))
	return appendOptions(dst, m.Options)
}

// Decode decodes a payload.
func (m *BackupCreate) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Full = readFlags(&r, 1) != 0
	m.RateBytes = int64(r.U64())
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeBackupCreate)
}

// BackupCancel ends the run that is making a backup.
type BackupCancel struct {
	Options Options
}

// Type returns TypeBackupCancel.
func (m *BackupCancel) Type() Type { return TypeBackupCancel }

// Append appends the payload.
func (m *BackupCancel) Append(dst []byte) []byte { return appendOptions(dst, m.Options) }

// Decode decodes a payload.
func (m *BackupCancel) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeBackupCancel)
}

// BackupVerified says that an operator has verified a backup. With the number 0 it says only what its options do.
type BackupVerified struct {
	Number     uint64
	TimeMillis int64 // of the backup
	Options    Options
}

// Type returns TypeBackupVerified.
func (m *BackupVerified) Type() Type { return TypeBackupVerified }

// Append appends the payload.
func (m *BackupVerified) Append(dst []byte) []byte {
	dst = codec.AppendU64(dst, m.Number)
	dst = codec.AppendU64(dst, uint64(m.TimeMillis))
	return appendOptions(dst, m.Options)
}

// Decode decodes a payload.
func (m *BackupVerified) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Number = r.U64()
	m.TimeMillis = int64(r.U64())
	m.Options = readOptions(&r, m.Options, verifiedKit, verifiedDone)
	return finish(&r, TypeBackupVerified)
}

// BackupOpen lets clients into a restored cluster.
type BackupOpen struct {
	Options Options
}

// Type returns TypeBackupOpen.
func (m *BackupOpen) Type() Type { return TypeBackupOpen }

// Append appends the payload.
func (m *BackupOpen) Append(dst []byte) []byte { return appendOptions(dst, m.Options) }

// Decode decodes a payload.
func (m *BackupOpen) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeBackupOpen)
}

// BackupStatus asks how backups stand.
type BackupStatus struct {
	Options Options
}

// Type returns TypeBackupStatus.
func (m *BackupStatus) Type() Type { return TypeBackupStatus }

// Append appends the payload.
func (m *BackupStatus) Append(dst []byte) []byte { return appendOptions(dst, m.Options) }

// Decode decodes a payload.
func (m *BackupStatus) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeBackupStatus)
}

// BackupStatusReply says how backups stand. It answers every request about them.
type BackupStatusReply struct {
	Destination    string   // empty if backups are not set up, or the client is no operator
	Signer         [32]byte // zeros if backups are not set up
	Fingerprints   []string // of the recipients
	Notes          []string // what trying the destination out has found
	EveryMillis    int64    // of the schedule
	RateBytes      int64    // of the schedule
	NextMillis     int64    // when the next run is due, 0 if none is
	AskedMillis    int64    // when a backup was last asked for
	StartedMillis  int64    // when the latest run began
	EndedMillis    int64    // when the last run began that has ended
	Failure        string   // why that one failed; empty if it did not
	Node           string   // is making a backup; empty if none is
	DoneBytes      int64    // it has written
	TotalBytes     int64    // it will write, roughly; 0 until it knows
	Number         uint64   // of the newest backup
	TimeMillis     int64    // it has what was stored before; 0 if the destination has no backup
	Messages       int64    // in it
	Lost           int64    // of these, no node could read
	SizeBytes      int64    // of all its objects
	ShippedBytes   int64    // of those that its own run wrote
	Verified       uint64   // the newest backup that was verified
	VerifiedMillis int64    // the time of that backup
	LedgerEntries  uint64
	LedgerShipped  uint64 // of these, the destination has
	RestoredMillis int64  // when the cluster was restored, 0 if it never was
	Closed         bool   // no operator has opened it since
	Copies         uint64 // while it is closed: the nodes that have all of it
	Members        uint64 // all nodes
	Options        Options
}

// Type returns TypeBackupStatusReply.
func (m *BackupStatusReply) Type() Type { return TypeBackupStatusReply }

// Append appends the payload.
func (m *BackupStatusReply) Append(dst []byte) []byte {
	dst = appendString(dst, m.Destination)
	dst = append(dst, m.Signer[:]...)
	dst = appendTexts(dst, m.Fingerprints)
	dst = appendTexts(dst, m.Notes)
	dst = codec.AppendU64(dst, uint64(m.EveryMillis))
	dst = codec.AppendU64(dst, uint64(m.RateBytes))
	dst = codec.AppendU64(dst, uint64(m.NextMillis))
	dst = codec.AppendU64(dst, uint64(m.AskedMillis))
	dst = codec.AppendU64(dst, uint64(m.StartedMillis))
	dst = codec.AppendU64(dst, uint64(m.EndedMillis))
	dst = appendString(dst, m.Failure)
	dst = appendString(dst, m.Node)
	dst = codec.AppendU64(dst, uint64(m.DoneBytes))
	dst = codec.AppendU64(dst, uint64(m.TotalBytes))
	dst = codec.AppendU64(dst, m.Number)
	dst = codec.AppendU64(dst, uint64(m.TimeMillis))
	dst = codec.AppendU64(dst, uint64(m.Messages))
	dst = codec.AppendU64(dst, uint64(m.Lost))
	dst = codec.AppendU64(dst, uint64(m.SizeBytes))
	dst = codec.AppendU64(dst, uint64(m.ShippedBytes))
	dst = codec.AppendU64(dst, m.Verified)
	dst = codec.AppendU64(dst, uint64(m.VerifiedMillis))
	dst = codec.AppendU64(dst, m.LedgerEntries)
	dst = codec.AppendU64(dst, m.LedgerShipped)
	dst = codec.AppendU64(dst, uint64(m.RestoredMillis))
	dst = appendSwitch(dst, m.Closed)
	dst = codec.AppendU64(dst, m.Copies)
	dst = codec.AppendU64(dst, m.Members)
	return appendOptions(dst, m.Options)
}

// Decode decodes a payload.
func (m *BackupStatusReply) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Destination = readText(&r, "destination")
	m.Signer = r.Array32()
	m.Fingerprints = readTexts(&r, "fingerprints", TextBytes)
	m.Notes = readTexts(&r, "notes", TextBytes)
	m.EveryMillis = int64(r.U64())
	m.RateBytes = int64(r.U64())
	m.NextMillis = int64(r.U64())
	m.AskedMillis = int64(r.U64())
	m.StartedMillis = int64(r.U64())
	m.EndedMillis = int64(r.U64())
	m.Failure = readText(&r, "failure")
	m.Node = readNode(&r)
	m.DoneBytes = int64(r.U64())
	m.TotalBytes = int64(r.U64())
	m.Number = r.U64()
	m.TimeMillis = int64(r.U64())
	m.Messages = int64(r.U64())
	m.Lost = int64(r.U64())
	m.SizeBytes = int64(r.U64())
	m.ShippedBytes = int64(r.U64())
	m.Verified = r.U64()
	m.VerifiedMillis = int64(r.U64())
	m.LedgerEntries = r.U64()
	m.LedgerShipped = r.U64()
	m.RestoredMillis = int64(r.U64())
	m.Closed = readFlags(&r, 1) != 0
	m.Copies = r.U64()
	m.Members = r.U64()
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeBackupStatusReply)
}

func appendTexts(dst []byte, texts []string) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(texts)))
	for _, text := range texts {
		dst = appendString(dst, text)
	}
	return dst
}

func readTexts(r *codec.Reader, field string, limit int) []string {
	return readList(r, nil, backupTexts, 1, func(r *codec.Reader, text *string) {
		*text = readString(r, field, limit, checkText)
	})
}
