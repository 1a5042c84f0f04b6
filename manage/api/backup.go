package api

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/internal/backup/position"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/doctor"
)

// BackupKey is the result of "backup key new".
type BackupKey struct {
	Kind        string `json:"kind"`
	Key         string `json:"key_file"`
	Recipient   string `json:"recipient_file"`
	Fingerprint string `json:"fingerprint"`
}

func (d BackupKey) Render(p *Page) {
	p.Table(nil, [][]string{
		{"key", d.Key + " (keep it secret, and store it off-site)"}, {"recipient", d.Recipient},
		{"fingerprint", d.Fingerprint},
	})
}

// BackupAge identifies a backup and gives its age.
type BackupAge struct {
	Number uint64 `json:"number,string"`
	Time   Time   `json:"time"`
	AgeS   int64  `json:"age_s"`
}

// text gives a backup's number, time and age in one line.
func (b *BackupAge) text() string {
	return fmt.Sprintf("%d, created %s, %s old", b.Number, b.Time, human.Span(b.AgeS))
}

// BackupSummary is the cluster's record of a backup.
type BackupSummary struct {
	BackupAge
	Messages int64 `json:"messages"`
	Lost     int64 `json:"lost"`
	Bytes    int64 `json:"bytes"`
	Shipped  int64 `json:"shipped_bytes"`
}

// BackupSummaryOf describes a backup, and returns nil for the zero value.
func BackupSummaryOf(b admin.Backup, now time.Time) *BackupSummary {
	if b.Time.IsZero() {
		return nil
	}
	age := BackupAge{b.Number, Time(b.Time), SecondsSince(b.Time, now)}
	return &BackupSummary{age, b.Messages, b.Lost, b.Bytes, b.Shipped}
}

// inexactText describes a backup that is inexact for the named reason.
func inexactText(reason string) string {
	return "the backup may lack messages that were passed between mailboxes: " + exactness.Explain(reason)
}

// BackupMade is the result of "backup create".
type BackupMade struct {
	Kind string `json:"kind"`
	BackupSummary
	Head    string  `json:"head"`
	TookMS  float64 `json:"took_ms"`
	Inexact string  `json:"inexact,omitempty"` // the reason; absent if the backup is exact
}

func (d BackupMade) Render(p *Page) {
	p.Line("backup %d of %s: %s messages, %s; uploaded %s in %.1f s; head %s", d.Number, d.Time,
		human.Count(d.Messages), human.Bytes(d.Bytes), human.Bytes(d.Shipped), d.TookMS/1000, d.Head)
	if d.Inexact != "" {
		p.Line("inexact: %s", inexactText(d.Inexact))
	}
}

// BackupStatus is the configuration and health of a cluster's backups.
type BackupStatus struct {
	Kind               string           `json:"kind"`
	Destination        string           `json:"destination"`
	Signer             string           `json:"signer"` // empty if backups are not set up
	Head               string           `json:"head"`
	Recipients         []string         `json:"recipients"`
	Notes              []string         `json:"notes,omitempty"`
	EveryS             int64            `json:"every_s"`
	Rate               int64            `json:"rate_bytes"`
	Next               Time             `json:"next"`
	Run                *BackupRun       `json:"run"`
	Failure            string           `json:"failure"`
	Retrying           string           `json:"retrying,omitempty"`
	Month              *BackupMonth     `json:"month,omitempty"` // only from "backup schedule"
	Newest             *BackupSummary   `json:"newest"`
	Inexact            string           `json:"inexact,omitempty"` // the reason; absent if the newest backup is exact
	Verified           *BackupAge       `json:"verified"`
	Unshipped          uint64           `json:"ledger_unshipped"`
	Restored           Time             `json:"restored"`
	Closed             bool             `json:"closed"`
	Copies             int              `json:"copies,omitempty"` // while it is closed
	OK                 bool             `json:"ok"`
	Troubles           []string         `json:"troubles"` // the ids of doctor's findings; empty if OK
	Damage             *BackupDamage    `json:"damage"`
	Nodes              []BackupNode     `json:"nodes"`
	Drill              *BackupDrillNote `json:"drill,omitempty"` // the newest
	Newer              []NewerBackup    `json:"newer_backups,omitempty"`
	Warnings           []string         `json:"warnings,omitempty"` // the ids of findings that do not change OK
	members            int
	findings, warnings []doctor.Finding
}

// BackupStatusOf describes a cluster's backups at the time now.
func BackupStatusOf(b *admin.Backups, now time.Time) *BackupStatus {
	d := &BackupStatus{
		Kind: "BackupStatus", Destination: b.Destination, Signer: b.Signer, Head: BackupHead(b).String(),
		Recipients: append([]string{}, b.Recipients...), Notes: b.Notes, EveryS: int64(b.Schedule.Every.Seconds()),
		Rate: b.Schedule.Rate, Next: Time(b.Next), Failure: b.Failure, Newest: BackupSummaryOf(b.Newest, now),
		Unshipped: b.LedgerEntries - b.LedgerShipped, Restored: Time(b.Restored), Closed: b.Closed, Copies: b.Copies,
		members: b.Members, findings: doctor.Backups(b, now), Troubles: []string{}, Nodes: []BackupNode{},
		Inexact: b.Inexact, Retrying: b.Retrying, warnings: doctor.BackupWarnings(b),
	}
	for _, newer := range b.Newer {
		d.Newer = append(d.Newer, NewerBackupOf(newer))
	}
	for _, f := range d.warnings {
		d.Warnings = slices.Compact(append(d.Warnings, f.ID))
	}
	if at := b.Drill; !at.Time.IsZero() {
		d.Drill = &BackupDrillNote{Time(at.Time), at.Backup, !at.Failed}
	}
	for _, f := range d.findings {
		d.Troubles = append(d.Troubles, f.ID)
	}
	d.OK, d.Troubles = len(d.findings) == 0, slices.Compact(d.Troubles)
	if at := b.Damage; !at.Found.IsZero() {
		d.Damage = &BackupDamage{Time(at.Found), at.Backup, at.Whole, at.Objects, append([]string{}, at.Names...)}
	}
	for _, n := range b.Nodes {
		d.Nodes = append(d.Nodes, BackupNode{n.Node, n.Tested, n.Tested && n.Reason == "", n.Reason})
	}
	if verified := BackupSummaryOf(b.Verified, now); verified != nil {
		d.Verified = &verified.BackupAge
	}
	if b.Run.Node != "" {
		d.Run = &BackupRun{b.Run.Node, SecondsSince(b.Run.Started, now), b.Run.Done, b.Run.Total}
	}
	return d
}

func (d *BackupStatus) Render(p *Page) {
	for _, note := range d.Notes {
		p.Line("%s", note)
	}
	var rows [][]string
	if d.Signer != "" {
		schedule := "none"
		if d.EveryS > 0 {
			schedule = fmt.Sprintf("every %s, next at %s", human.Span(d.EveryS), d.Next)
		}
		if d.Rate > 0 {
			schedule += "; at most " + rateText(d.Rate)
		}
		rows = [][]string{
			{"destination", d.Destination}, {"signer", d.Signer}, {"head", d.Head},
			{"recipients", strings.Join(d.Recipients, " ")}, {"schedule", schedule},
		}
	}
	if d.Month != nil {
		rows = append(rows, []string{"in 30 days", d.Month.text()})
	}
	if r := d.Run; r != nil {
		rows = append(rows, []string{"running", "on " + r.Node + ": " +
			ProgressText(r.Done, r.Total, time.Duration(max(r.ForS, 1))*time.Second)})
	}
	rows = append(rows, d.summaryRows()...)
	if d.OK {
		rows = append(rows, []string{"state", "OK"})
	} else {
		rows = append(rows, []string{"state", "NOT OK: " + strings.Join(d.Troubles, ", ")},
			[]string{"next", d.findings[0].Next})
	}
	for _, f := range d.warnings {
		rows = append(rows, []string{"WARNING", f.ID + ": " + f.Evidence}, []string{"next", f.Next})
	}
	p.Table(nil, rows)
}

// summaryRows returns the rows that "sealmq status" shows, too.
func (d *BackupStatus) summaryRows() (rows labeled) {
	if d.Closed {
		rows.addIf(true, "restored",
			"at %s, and closed to clients; %d of %d nodes have all the data. Next: sealmq backup open",
			d.Restored, d.Copies, d.members)
		return rows
	} else if !time.Time(d.Restored).IsZero() {
		rows.addIf(true, "restored", "at %s", d.Restored)
	}
	switch {
	case d.Signer == "":
		rows.addIf(true, "backups", "not set up: see sealmq backup --help")
		return rows
	case d.Newest == nil:
		rows.addIf(true, "newest backup", "none")
	case d.Newest.Lost > 0:
		rows.addIf(true, "newest backup", "%s; %d messages are missing because no node could read them",
			d.Newest.text(),
			d.Newest.Lost)
	default:
		rows.addIf(true, "newest backup", "%s", d.Newest.text())
	}
	rows.addIf(d.Inexact != "", "inexact", "%s", inexactText(d.Inexact))
	if d.Verified == nil {
		rows.addIf(true, "newest verified", "none")
	} else {
		rows.addIf(true, "newest verified", "%s", d.Verified.text())
	}
	if d.Drill != nil {
		rows.addIf(true, "newest drill", "%s", d.Drill.text())
	}
	for _, f := range d.findings {
		switch f.ID {
		case "backup_damaged":
			rows.addIf(true, "backup DAMAGED", "%s", f.Evidence)
		case "backup_was_damaged":
			rows.addIf(true, "damage", "%s", f.Evidence)
		case "ledger_unapplied":
			rows.addIf(true, "ledger", "not applied since the recovery: %s", f.Evidence)
		case "destination_unusable":
			rows.addIf(true, "node "+f.Subject, "cannot use the destination: %s", f.Evidence)
		}
	}
	rows.addIf(d.Retrying != "", "retrying", "%s", d.Retrying)
	rows.addIf(d.Failure != "", "last run failed", "%s", d.Failure)
	rows.addIf(d.Unshipped > 0, "ledger", "%d erasures, blocks or removed grants are not at the destination yet",
		d.Unshipped)
	return rows
}

// BackupMonth is what a schedule is expected to ask of the destination in 30 days, including prune.
type BackupMonth struct {
	Backups  int64 `json:"backups"`
	Requests int64 `json:"requests"`
	Bytes    int64 `json:"uploaded_bytes"`
	// Basis is the kind of the newest backup, whose upload each one is assumed to repeat.
	Basis string `json:"basis"`
}

// The values of [BackupMonth.Basis].
const BasisNone, BasisFull, BasisIncremental = "none", "full", "incremental"

// text gives the estimated backups, requests and uploads of a month, and what the estimate assumes.
func (m *BackupMonth) text() string {
	assumed := map[string]string{
		BasisNone:        "plus the messages; run this command again after two backups",
		BasisFull:        "if each is a full backup like the newest; run this command again after the next",
		BasisIncremental: "if each uploads as much as the newest",
	}
	return fmt.Sprintf("%s backups, about %s requests and %s of uploads, %s", human.Count(m.Backups),
		human.Count(m.Requests), human.Bytes(m.Bytes), assumed[m.Basis])
}

// BackupDamage is the damage at the destination that was reported to the cluster.
type BackupDamage struct {
	Found   Time     `json:"found"`
	Backup  uint64   `json:"backup,string"`
	Whole   uint64   `json:"whole_backup,string"` // the backup that needs none of the damaged files; 0 until one exists
	Objects int      `json:"objects"`             // not replaced yet
	Names   []string `json:"names"`
}

// BackupDrillNote is the cluster's record of a restore drill.
type BackupDrillNote struct {
	Time   Time   `json:"time"`
	Backup uint64 `json:"backup,string"`
	Passed bool   `json:"passed"`
}

func (d *BackupDrillNote) text() string {
	if !d.Passed {
		return "FAILED at " + d.Time.String()
	}
	return fmt.Sprintf("backup %d passed at %s", d.Backup, d.Time)
}

// NewerBackup is a backup that has more than some groups of a recovery.
type NewerBackup struct {
	Number        uint64 `json:"number,string"`
	Time          Time   `json:"time"`
	SecretsExpire Time   `json:"secrets_expire"`
	Groups        []int  `json:"groups"`
}

// NewerBackupOf describes a newer backup.
func NewerBackupOf(n admin.NewerBackup) NewerBackup {
	return NewerBackup{n.Number, Time(n.Time), Time(n.SecretsExpire), n.Groups}
}

// BackupNode reports whether one node can use the destination.
type BackupNode struct {
	Node   string `json:"node"`
	Tested bool   `json:"tested"`
	Usable bool   `json:"usable"`
	Reason string `json:"reason"`
}

// BackupRun is the progress of a running backup.
type BackupRun struct {
	Node  string `json:"node"`
	ForS  int64  `json:"for_s"`
	Done  int64  `json:"done_bytes"`
	Total int64  `json:"total_bytes"`
}

// BackupHead returns the newest backup and ledger entry that the cluster has written to the destination.
func BackupHead(b *admin.Backups) position.Head {
	if b.Newest.Time.IsZero() {
		return position.Head{Ledger: b.LedgerShipped}
	}
	return position.Head{Backup: b.Newest.Number, Ledger: b.LedgerShipped}
}

// rateText formats a number of bytes per second in the largest unit that divides it, so that nothing is rounded.
func rateText(bytes int64) string {
	for i, unit := range []string{"TiB", "GiB", "MiB", "KiB"} {
		if size := int64(1) << (40 - 10*i); bytes%size == 0 {
			return fmt.Sprintf("%d %s/s", bytes/size, unit)
		}
	}
	return human.Bytes(bytes) + "/s"
}

// ProgressText formats the bytes done, the throughput and, if total is known, the remaining time.
func ProgressText(done, total int64, took time.Duration) string {
	rate := float64(done) / max(took.Seconds(), 0.001)
	if done == 0 || total < done {
		return fmt.Sprintf("%s, %s/s", human.Bytes(done), human.Bytes(int64(rate)))
	}
	return fmt.Sprintf("%s of %s, %s/s, %s left", human.Bytes(done), human.Bytes(total), human.Bytes(int64(rate)),
		human.Span(int64(float64(total-done)/rate)))
}

// BackupKit is the result of "backup kit".
type BackupKit struct {
	Kind         string   `json:"kind"`
	File         string   `json:"file"`
	Time         Time     `json:"time"`
	Cluster      string   `json:"cluster"`
	Destination  string   `json:"destination"`
	Signer       string   `json:"signer"`
	Head         string   `json:"head"`
	Members      []string `json:"members"`
	Certificates int      `json:"certificates"` // of services and operators

	MissingKeys []MissingKey `json:"missing_keys,omitempty"`
}

func (d BackupKit) Render(p *Page) {
	p.Table(nil, [][]string{
		{"kit", d.File + ", written and read back"}, {"cluster", d.Cluster}, {"destination", d.Destination},
		{"signer", d.Signer}, {"head", d.Head}, {"nodes", strings.Join(d.Members, " ")},
		{"authorities", fmt.Sprintf("the CAs and %d issued certificate(s)", d.Certificates)},
	})
}

// BackupSigner is one signer whose backups are at a destination.
type BackupSigner struct {
	Signer  string `json:"signer"`
	Cluster string `json:"cluster"`
	Known   bool   `json:"known"` // confirmed by the cluster, a kit or --signer; otherwise the signer is unproven
	Backups int    `json:"backups"`
	Newest  uint64 `json:"newest,string"`
	Time    Time   `json:"time"`
}

// BackupSignerList is the result of "backup ls --signers".
type BackupSignerList struct {
	Kind  string         `json:"kind"`
	Items []BackupSigner `json:"items"`
}

func (d BackupSignerList) Render(p *Page) {
	Tabulate(p, d.Items, "SIGNER, TRUST, CLUSTER, BACKUPS, NEWEST", func(s BackupSigner) []string {
		trust, newest := "unproven", "none"
		if s.Known {
			trust = "known"
		}
		if s.Backups > 0 {
			newest = fmt.Sprintf("%d, %s", s.Newest, s.Time)
		}
		return []string{s.Signer, trust, s.Cluster, fmt.Sprint(s.Backups), newest}
	})
}

// Backup is one backup as its manifest describes it.
type Backup struct {
	Kind       string   `json:"kind,omitempty"` // absent inside a list
	Number     uint64   `json:"number,string"`
	Time       Time     `json:"time"`
	Cluster    string   `json:"cluster"`
	Objects    int      `json:"objects"`
	Bytes      int64    `json:"bytes"`
	Shipped    int64    `json:"shipped_bytes"`
	Lost       int64    `json:"lost"`
	Ledger     uint64   `json:"ledger_entries"`
	Secrets    bool     `json:"secrets"` // the backup still has its own secrets
	Recipients []string `json:"recipients"`
	Restores   string   `json:"restores,omitempty"` // only inside a list: see RestoresAll
	Inexact    string   `json:"inexact,omitempty"`  // the reason; absent if the backup is exact
}

// secretsText says in a table cell whether the backup still has its secrets.
func (d Backup) secretsText() string {
	if d.Secrets {
		return "own"
	}
	return "gone"
}

func (d Backup) Render(p *Page) {
	rows := labeled{
		{"backup", fmt.Sprint(d.Number)}, {"time", d.Time.String()}, {"cluster", d.Cluster},
		{"size", fmt.Sprintf("%s in %d objects", human.Bytes(d.Bytes), d.Objects)},
		{"uploaded", human.Bytes(d.Shipped)},
		{"lost messages", human.Count(d.Lost)}, {"ledger entries", fmt.Sprint(d.Ledger)}, {"secrets", d.secretsText()},
		{"recipients", strings.Join(d.Recipients, " ")},
	}
	rows.addIf(d.Inexact != "", "inexact", "%s", inexactText(d.Inexact))
	p.Table(nil, rows)
}

// BackupList is the result of "backup ls".
type BackupList struct {
	Kind  string   `json:"kind"`
	Items []Backup `json:"items"`
}

func (d BackupList) Render(p *Page) {
	Tabulate(p, d.Items, "BACKUP, TIME, SIZE, SHIPPED, SECRETS", func(b Backup) []string {
		secrets := b.secretsText()
		if b.Restores == RestoresNothing {
			secrets += "; cannot be restored: objects are missing"
		} else if b.Inexact != "" {
			secrets += "; inexact: " + b.Inexact
		}
		return []string{
			fmt.Sprint(b.Number), b.Time.String(), human.Bytes(b.Bytes), human.Bytes(b.Shipped), secrets,
		}
	})
}

// BackupPruned is the result of "backup prune".
type BackupPruned struct {
	Kind    string `json:"kind"`
	DryRun  bool   `json:"dry_run"`
	Kept    int    `json:"kept"`
	Backups int    `json:"backups"`
	Files   int    `json:"files"`
	Bytes   int64  `json:"bytes"`
	Refused int    `json:"refused"`

	Locked        int          `json:"locked"`          // of the refused files
	Secrets       int          `json:"refused_secrets"` // of the refused files
	Leftovers     int64        `json:"leftover_bytes"`  // of the deleted bytes
	Spared        int64        `json:"unfinished_bytes"`
	Restorable    []Restorable `json:"restorable"`
	FormerSigners []string     `json:"former_signers"` // that still have secrets
}

func (d BackupPruned) Render(p *Page) {
	verb := "deleted"
	if d.DryRun {
		verb = "would delete"
	}
	p.Line("%s %d backup(s): %d files, %s; %d backup(s) kept", verb, d.Backups, d.Files, human.Bytes(d.Bytes), d.Kept)
	add := func(shown bool, format string, args ...any) {
		if shown {
			p.Line(format, args...)
		}
	}
	add(d.Leftovers > 0, "%s of that was left by failed backups", human.Bytes(d.Leftovers))
	add(d.Spared > 0, "%s of unfinished backups are kept, because a backup may still be running", human.Bytes(d.Spared))
	add(d.Locked > 0, "%d files are protected by an object lock: prune again when the lock has expired", d.Locked)
	add(d.Refused > d.Locked, "%d files could not be deleted, although no object lock protects them",
		d.Refused-d.Locked)
	add(d.Secrets > 0, "%d of the remaining files are secrets: erased mailboxes stay readable until those are gone",
		d.Secrets)
	var rows [][]string
	for _, r := range d.Restorable {
		numbers := []string{strconv.FormatUint(r.First, 10)}
		if r.Last != r.First {
			numbers = append(numbers, strconv.FormatUint(r.Last, 10))
		}
		rows = append(rows, []string{strings.Join(numbers, " to "), r.Since.String(), map[string]string{
			RestoresAll:     "every mailbox that was not erased",
			RestoresLater:   "only mailboxes that still existed at " + r.DeletedBefore.String(),
			RestoresNothing: "nothing: objects are missing",
		}[r.State]})
	}
	if len(rows) > 0 {
		p.Table([]string{"BACKUPS", "SINCE", "CAN RESTORE"}, rows)
	}
	for _, signer := range d.FormerSigners {
		p.Line("another signer of this cluster has secrets here, which a normal prune does not delete. "+
			"Keep its backups for six days after a restore. Then, if its cluster no longer exists, delete them with: "+
			"sealmq backup prune --former-signer %s", signer)
	}
}

// Restorable describes what a range of consecutive backups can restore.
type Restorable struct {
	First uint64 `json:"first,string"`
	Last  uint64 `json:"last,string"`
	Since Time   `json:"since"` // the recovery point of the first
	State string `json:"state"` // see RestoresAll
	// With later_secrets: mailboxes that were deleted before this time do not come back.
	DeletedBefore Time `json:"deleted_before"`
}

// BackupVerified is the result of "backup verify".
type BackupVerified struct {
	Kind    string               `json:"kind"`
	OK      bool                 `json:"ok"`
	Number  uint64               `json:"number,string"`
	Time    Time                 `json:"time"`
	Head    string               `json:"head"`
	Objects int                  `json:"objects"`
	Bytes   int64                `json:"bytes"`
	Faults  []BackupFault        `json:"faults"`
	Extra   []string             `json:"extra"`
	Backups []BackupVerifiedItem `json:"backups"`
	All     bool                 `json:"-"`
	// DamagedSigners are the cluster's other signers whose ledgers would stop a restore.
	DamagedSigners []string `json:"damaged_signers,omitempty"`
}

func (d BackupVerified) Render(p *Page) {
	var rows [][]string
	files := map[string]int{}
	add := func(state, name string) {
		files[state]++
		if files[state] <= shownFiles {
			rows = append(rows, []string{state, name})
		}
	}
	for _, f := range d.Faults {
		add(f.State, f.Name)
	}
	for _, name := range d.Extra {
		add("in no backup", fmt.Sprintf("%q", name))
	}
	for _, state := range slices.Sorted(maps.Keys(files)) {
		if more := files[state] - shownFiles; more > 0 {
			rows = append(rows, []string{state, count(more) + " more files: see -o json"})
		}
	}
	p.Table(nil, rows)
	if !d.All {
		if d.OK {
			p.Line("backup %d of %s is intact: %d objects, %s; head %s", d.Number, d.Time, d.Objects,
				human.Bytes(d.Bytes), d.Head)
		}
		return
	}
	whole := 0
	for _, b := range d.Backups {
		state := map[string]string{"missing": "incomplete", "unread": "not read", "whole": "intact"}[b.State]
		p.Line("backup %d of %s is %s: %d objects, %s", b.Number, b.Time, cmp.Or(state, b.State), b.Objects,
			human.Bytes(b.Bytes))
		if b.State == "whole" {
			whole++
		}
	}
	p.Line("%d of %d backups are intact: %d objects, %s in all; head %s", whole, len(d.Backups), d.Objects,
		human.Bytes(d.Bytes), d.Head)
}

// BackupVerifiedItem is the state of one verified backup.
type BackupVerifiedItem struct {
	Number  uint64 `json:"number,string"`
	Time    Time   `json:"time"`
	Objects int    `json:"objects"`
	Bytes   int64  `json:"bytes"`
	State   string `json:"state"` // whole, or as in a fault
}

// BackupFault is one file that failed verification.
type BackupFault struct {
	Name  string `json:"name"`
	State string `json:"state"` // damaged, missing or unread
}

// shownFiles is how many files of each state the table has. JSON has all.
const shownFiles = 20

// What a backup can restore.
const (
	RestoresAll     = "all"
	RestoresLater   = "later_secrets"
	RestoresNothing = "broken"
)
