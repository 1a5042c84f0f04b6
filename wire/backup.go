package wire

import "github.com/sealmq/sealmq/internal/codec"

const (
	backupTexts    = 32 // in one list
	recipientBytes = 4096
)

// BackupInit tests a destination and then configures the cluster to store its backups there, encrypted to Recipients.
type BackupInit struct {
	Destination string
	Recipients  []string // age public keys
	Options     Options
}

// BackupSchedule sets the interval between automatic backups and their rate limit.
type BackupSchedule struct {
	EveryMillis int64 // 0 turns scheduled backups off
	RateBytes   int64 // bytes per second; 0 means no limit
	Options     Options
}

// BackupCreate requests a backup that starts after this request. The node replies without waiting for the backup.
type BackupCreate struct {
	Full      bool  // reuse nothing from earlier backups
	RateBytes int64 // bytes per second; 0 uses the rate limit of the schedule
	Options   Options
}

// BackupCancel cancels the backup that is in progress.
type BackupCancel struct {
	Options Options
}

// BackupVerified records that an operator has verified a backup. If Number is 0, only the options take effect.
type BackupVerified struct {
	Number     uint64
	TimeMillis int64 // time of the verified backup
	Options    Options
}

// BackupOpen opens a restored cluster to clients.
type BackupOpen struct {
	Options Options
}

// BackupStatus requests the status of the cluster's backups.
type BackupStatus struct {
	Options Options
}

// BackupStatusReply is the status of the cluster's backups. It is the reply to every backup request.
type BackupStatusReply struct {
	Destination    string   // empty if backups are not configured or the client is not an operator
	Signer         [32]byte // public key that signs manifests; zero if backups are not configured
	Fingerprints   []string // fingerprints of the recipients
	Notes          []string // findings from the test of the destination
	EveryMillis    int64    // interval of the schedule
	RateBytes      int64    // rate limit of the schedule, in bytes per second
	NextMillis     int64    // when the next run is due; 0 if none is scheduled
	AskedMillis    int64    // when a backup was last requested
	StartedMillis  int64    // start time of the most recent run
	EndedMillis    int64    // start time of the most recent run that has finished
	Failure        string   // why the last finished run failed; empty if it succeeded
	Node           string   // the node that is running a backup; empty if none is
	DoneBytes      int64    // bytes that the running backup has written
	TotalBytes     int64    // estimated bytes that the running backup will write; 0 until known
	Number         uint64   // number of the newest backup
	TimeMillis     int64    // the newest backup contains the data stored before this time; 0 if there is no backup
	Messages       int64    // number of messages in the newest backup
	Lost           int64    // how many of these messages no node could read
	SizeBytes      int64    // total size of the newest backup's objects
	ShippedBytes   int64    // the part of SizeBytes that was uploaded for this backup and not reused
	Verified       uint64   // number of the newest verified backup
	VerifiedMillis int64    // time of the newest verified backup
	LedgerEntries  uint64   // number of entries in the ledger
	LedgerShipped  uint64   // how many ledger entries are stored at the destination
	RestoredMillis int64    // when the cluster was restored; 0 if it never was
	Closed         bool     // the cluster was restored, and no operator has opened it yet
	Copies         uint64   // while Closed is true, the number of nodes that have all restored data
	Members        uint64   // number of nodes in the cluster
	Options        Options
}

// The options of the messages about backups. A value that does not parse counts as absent.
const (
	createDamage = 1 // of BackupCreate
	createLost   = 2

	verifiedKit    = 1 // of BackupVerified; critical
	verifiedDone   = 2 // critical
	verifiedNewer  = 3 // critical
	verifiedFormer = 4 // critical

	statusCurrent = 1 // of BackupStatus
	statusFiles   = 2

	backupsDamage  = 1 // of BackupStatusReply
	backupsSecrets = 2
	backupsKit     = 3
	backupsToDo    = 4
	backupsNodes   = 5
	backupsInexact = 6
	backupsRetry   = 7
	backupsReplay  = 8
	backupsDrill   = 9
	backupsNewer   = 10
	backupsFiles   = 11
	backupsFormer  = 12
)

// These limits keep each backup option within [OptionBytes].
const (
	// DamageNames and DamageNameBytes limit the number and the length of the names in a [BackupDamage].
	DamageNames, DamageNameBytes = backupTexts, 100
	// ToDoTexts and ToDoBytes limit the number and the length of the entries in the to-do list of a restore.
	ToDoTexts, ToDoBytes = 16, 250
)

// BackupDamage describes files at the backup destination that are damaged or missing.
type BackupDamage struct {
	FoundMillis int64    // when the damage was reported; the cluster sets it
	Backup      uint64   // number of the newest backup that needs one of the files; 0 if none is known
	Whole       uint64   // number of a newer backup that needs none of the files; 0 if there is none
	Objects     uint64   // number of affected files; in a reply, the number not yet replaced
	Names       []string // some or all of the file names, relative to the directory of the cluster and signer
}

func (d *BackupDamage) value() []byte {
	dst := codec.AppendU64(codec.AppendU64(nil, uint64(d.FoundMillis)), d.Backup)
	return appendTexts(codec.AppendU64(codec.AppendU64(dst, d.Whole), d.Objects), d.Names)
}

func (d *BackupDamage) read(r *codec.Reader) {
	*d = BackupDamage{int64(r.U64()), r.U64(), r.U64(), r.U64(), readTexts(r, "names", DamageNameBytes)}
}

// SetDamage turns the request into a report of damaged backup files. The node decides whether the new backup must be a
// full backup.
func (m *BackupCreate) SetDamage(d BackupDamage) { m.Options = m.Options.Set(createDamage, d.value()) }

// Damage returns the report that [BackupCreate.SetDamage] added. ok is false if there is none.
func (m *BackupCreate) Damage() (d BackupDamage, ok bool) {
	ok = readOption(m.Options, createDamage, d.read)
	return d, ok
}

// SetLostGroups requests a backup that takes some mail groups from an earlier backup. Bit N stands for group N.
func (m *BackupCreate) SetLostGroups(groups uint64) {
	m.Options = m.Options.Set(createLost, codec.AppendU64(nil, groups))
}

// LostGroups returns the groups that [BackupCreate.SetLostGroups] added. ok is false if there are none.
func (m *BackupCreate) LostGroups() (groups uint64, ok bool) {
	ok = readOption(m.Options, createLost, func(r *codec.Reader) { groups = r.U64() })
	return groups, ok && groups != 0
}

// SetDamage adds the most recent report of damaged backup files.
func (m *BackupStatusReply) SetDamage(d BackupDamage) {
	m.Options = m.Options.Set(backupsDamage, d.value())
}

// Damage returns the most recent report of damaged backup files. ok is false if there is none.
func (m *BackupStatusReply) Damage() (d BackupDamage, ok bool) {
	ok = readOption(m.Options, backupsDamage, d.read)
	return d, ok
}

// SetOldestSecrets adds the start time of the oldest run whose secrets may still be at the destination.
func (m *BackupStatusReply) SetOldestSecrets(millis int64) {
	m.Options = m.Options.Set(backupsSecrets, codec.AppendU64(nil, uint64(millis)))
}

// OldestSecrets returns the time that [BackupStatusReply.SetOldestSecrets] added. ok is false if there is none.
func (m *BackupStatusReply) OldestSecrets() (millis int64, ok bool) {
	ok = readOption(m.Options, backupsSecrets, func(r *codec.Reader) { millis = int64(r.U64()) })
	return millis, ok
}

// SetInexact adds the name of the reason why the newest backup is inexact. An empty name says that it is exact.
func (m *BackupStatusReply) SetInexact(reason string) {
	m.Options = m.Options.Set(backupsInexact, appendString(nil, reason))
}

// Inexact returns the name that [BackupStatusReply.SetInexact] added. If ok is false, the backup is not exact either.
func (m *BackupStatusReply) Inexact() (reason string, ok bool) {
	ok = readOption(m.Options, backupsInexact, func(r *codec.Reader) { reason = readText(r, "reason") })
	return reason, ok
}

// SetRetrying adds the error that the running backup is retrying.
func (m *BackupStatusReply) SetRetrying(failure string) {
	m.Options = m.Options.Set(backupsRetry, appendString(nil, failure))
}

// Retrying returns the error that [BackupStatusReply.SetRetrying] added, or "".
func (m *BackupStatusReply) Retrying() string { return failureIn(m.Options, backupsRetry) }

// SetLedgerUnapplied adds why a recovered cluster has not applied the ledger at the destination.
func (m *BackupStatusReply) SetLedgerUnapplied(failure string) {
	m.Options = m.Options.Set(backupsReplay, appendString(nil, failure))
}

// LedgerUnapplied returns the reason that [BackupStatusReply.SetLedgerUnapplied] added, or "".
func (m *BackupStatusReply) LedgerUnapplied() string { return failureIn(m.Options, backupsReplay) }

func failureIn(o Options, number uint8) (failure string) {
	if !readOption(o, number, func(r *codec.Reader) { failure = readText(r, "failure") }) {
		return ""
	}
	return failure
}

// BackupDrill is the newest restore drill that an operator has reported.
type BackupDrill struct {
	AtMillis int64
	Backup   uint64
	Failed   bool
}

// SetDrill adds the newest restore drill.
func (m *BackupStatusReply) SetDrill(d BackupDrill) {
	value := codec.AppendU64(codec.AppendU64(nil, uint64(d.AtMillis)), d.Backup)
	m.Options = m.Options.Set(backupsDrill, appendSwitch(value, d.Failed))
}

// Drill returns the drill that [BackupStatusReply.SetDrill] added. ok is false if there is none.
func (m *BackupStatusReply) Drill() (d BackupDrill, ok bool) {
	ok = readOption(m.Options, backupsDrill, func(r *codec.Reader) {
		d = BackupDrill{int64(r.U64()), r.U64(), readSwitch(r)}
	})
	return d, ok
}

// NewerBackup describes a backup with entries that some groups have lost in a recovery.
type NewerBackup struct {
	Number           uint64
	TimeMillis       int64  // its recovery point
	SecretsEndMillis int64  // when its mailbox secrets expire
	Groups           uint64 // bit N stands for group N
}

// SetNewer adds the backups that are newer than recovered groups. failure says why there may be more, or is empty.
func (m *BackupStatusReply) SetNewer(all []NewerBackup, failure string) {
	value := codec.AppendUvarint(nil, uint64(len(all)))
	for _, n := range all {
		value = codec.AppendU64(codec.AppendU64(value, n.Number), uint64(n.TimeMillis))
		value = codec.AppendU64(codec.AppendU64(value, uint64(n.SecretsEndMillis)), n.Groups)
	}
	m.Options = m.Options.Set(backupsNewer, appendString(value, failure))
}

// Newer returns what [BackupStatusReply.SetNewer] added. ok is false if the option is absent.
func (m *BackupStatusReply) Newer() (all []NewerBackup, failure string, ok bool) {
	ok = readOption(m.Options, backupsNewer, func(r *codec.Reader) {
		all = readList(r, nil, backupTexts, 32, func(r *codec.Reader, n *NewerBackup) {
			*n = NewerBackup{r.U64(), int64(r.U64()), int64(r.U64()), r.U64()}
		})
		failure = readText(r, "failure")
	})
	return all, failure, ok
}

// DismissNewer makes the request end the report of [BackupStatusReply.SetNewer].
func (m *BackupVerified) DismissNewer() { m.Options = m.Options.Set(verifiedNewer|OptionCritical, nil) }

// DismissesNewer reports whether the request has the option that [BackupVerified.DismissNewer] adds.
func (m *BackupVerified) DismissesNewer() bool { return m.Options.has(verifiedNewer) }

// SetFormer makes the request record the signer of the cluster that this one has replaced.
func (m *BackupVerified) SetFormer(signer [32]byte) {
	m.Options = m.Options.Set(verifiedFormer|OptionCritical, signer[:])
}

// Former returns the signer that [BackupVerified.SetFormer] added. ok is false if the option is absent.
func (m *BackupVerified) Former() (signer [32]byte, ok bool) {
	ok = readOption(m.Options, verifiedFormer, func(r *codec.Reader) { signer = r.Array32() })
	return signer, ok
}

// SetFormerKept adds the time until which the backups of the recorded former signer are kept.
func (m *BackupStatusReply) SetFormerKept(untilMillis int64) {
	m.Options = m.Options.Set(backupsFormer, codec.AppendU64(nil, uint64(untilMillis)))
}

// FormerKept returns the time that [BackupStatusReply.SetFormerKept] added, or 0.
func (m *BackupStatusReply) FormerKept() (untilMillis int64) {
	if !readOption(m.Options, backupsFormer, func(r *codec.Reader) { untilMillis = int64(r.U64()) }) {
		return 0
	}
	return untilMillis
}

// BackupKit identifies the recovery kit that an operator created most recently.
type BackupKit struct {
	MadeMillis int64    // when the kit was created
	Digest     [32]byte // opaque to the cluster
}

func (k *BackupKit) value() []byte {
	return append(codec.AppendU64(nil, uint64(k.MadeMillis)), k.Digest[:]...)
}

func (k *BackupKit) read(r *codec.Reader) { *k = BackupKit{int64(r.U64()), r.Array32()} }

// SetKit makes the request record that a recovery kit was created.
func (m *BackupVerified) SetKit(k BackupKit) {
	m.Options = m.Options.Set(verifiedKit|OptionCritical, k.value())
}

// Kit returns the recovery kit that [BackupVerified.SetKit] added. ok is false if there is none.
func (m *BackupVerified) Kit() (k BackupKit, ok bool) {
	ok = readOption(m.Options, verifiedKit, k.read)
	return k, ok
}

// SetKit adds the most recently created recovery kit.
func (m *BackupStatusReply) SetKit(k BackupKit) { m.Options = m.Options.Set(backupsKit, k.value()) }

// Kit returns the most recently created recovery kit. ok is false if the reply names none.
func (m *BackupStatusReply) Kit() (k BackupKit, ok bool) {
	ok = readOption(m.Options, backupsKit, k.read)
	return k, ok
}

func toDoOf(o Options, number uint8) (texts []string, ok bool) {
	ok = readOption(o, number, func(r *codec.Reader) { texts = readTexts(r, "to_do", ToDoBytes) })
	return texts, ok
}

// SetDone makes the request remove these entries from the to-do list of a restore. See [BackupStatusReply.SetToDo].
func (m *BackupVerified) SetDone(texts []string) {
	m.Options = m.Options.Set(verifiedDone|OptionCritical, appendTexts(nil, texts))
}

// Done returns the entries that [BackupVerified.SetDone] added. ok is false if the option is absent.
func (m *BackupVerified) Done() (texts []string, ok bool) { return toDoOf(m.Options, verifiedDone) }

// SetCurrent asks for a status that includes everything committed before the request. A node that cannot confirm this
// with a quorum refuses the request.
func (m *BackupStatus) SetCurrent() { m.Options = m.Options.Set(statusCurrent, nil) }

// Current reports whether the request has the option that [BackupStatus.SetCurrent] adds.
func (m *BackupStatus) Current() bool { return m.Options.has(statusCurrent) }

// SetCountFiles asks the node to count the files of the newest backup. See [BackupStatusReply.SetFiles].
func (m *BackupStatus) SetCountFiles() { m.Options = m.Options.Set(statusFiles, nil) }

// CountFiles reports whether the request has the option that [BackupStatus.SetCountFiles] adds.
func (m *BackupStatus) CountFiles() bool { return m.Options.has(statusFiles) }

// SetFiles adds how many files the newest backup has written, and of how many earlier runs it reuses files.
func (m *BackupStatusReply) SetFiles(written, reusedRuns int64) {
	m.Options = m.Options.Set(backupsFiles, codec.AppendU64(codec.AppendU64(nil, uint64(written)), uint64(reusedRuns)))
}

// Files returns the numbers that [BackupStatusReply.SetFiles] added. ok is false if the option is absent.
func (m *BackupStatusReply) Files() (written, reusedRuns int64, ok bool) {
	ok = readOption(m.Options, backupsFiles, func(r *codec.Reader) {
		written, reusedRuns = int64(r.U64()), int64(r.U64())
	})
	return written, reusedRuns, ok
}

// SetToDo adds the to-do list of a restore, which describes what could not be restored automatically.
func (m *BackupStatusReply) SetToDo(texts []string) {
	m.Options = m.Options.Set(backupsToDo, appendTexts(nil, texts))
}

// ToDo returns the list that [BackupStatusReply.SetToDo] added. ok is false if the option is absent.
func (m *BackupStatusReply) ToDo() (texts []string, ok bool) { return toDoOf(m.Options, backupsToDo) }

// BackupNode reports whether a node can use the backup destination.
type BackupNode struct {
	Node   string
	Tested bool   // the node has tested the destination
	Reason string // why the node cannot use the destination or has not tested it; empty if it can use it
}

// SetNodes reports which nodes can use the destination. It truncates reasons that do not fit into the option.
func (m *BackupStatusReply) SetNodes(nodes []BackupNode) {
	value := codec.AppendUvarint(nil, uint64(len(nodes)))
	for _, n := range nodes {
		reason := []rune(n.Reason)
		for len(string(reason)) > min(TextBytes, OptionBytes/len(nodes)-len(n.Node)-5) && len(reason) > 1 {
			reason = reason[:len(reason)-1]
		}
		value = appendString(appendSwitch(appendString(value, n.Node), n.Tested), string(reason))
	}
	m.Options = m.Options.Set(backupsNodes, value)
}

// Nodes returns the list that [BackupStatusReply.SetNodes] added. ok is false if the option is absent.
func (m *BackupStatusReply) Nodes() (nodes []BackupNode, ok bool) {
	ok = readOption(m.Options, backupsNodes, func(r *codec.Reader) {
		nodes = readList(r, nil, Nodes, 3, func(r *codec.Reader, n *BackupNode) {
			*n = BackupNode{readNode(r), readSwitch(r), readText(r, "reason")}
		})
	})
	return nodes, ok
}
