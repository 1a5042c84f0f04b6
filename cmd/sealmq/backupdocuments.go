package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
)

func secondsSince(at, now time.Time) int64 { return max(int64(now.Sub(at).Seconds()), 0) }

type backupKeyDoc struct {
	Kind        string `json:"kind"`
	Key         string `json:"key_file"`
	Recipient   string `json:"recipient_file"`
	Fingerprint string `json:"fingerprint"`
}

func (d backupKeyDoc) render(p *page) {
	p.table(nil, [][]string{
		{"key", d.Key + " (keep it secret, and off the site)"}, {"recipient", d.Recipient},
		{"fingerprint", d.Fingerprint},
	})
}

// backupAge names a backup, and says how old it is.
type backupAge struct {
	Number uint64 `json:"number,string"`
	Time   stamp  `json:"time"`
	AgeS   int64  `json:"age_s"`
}

func (b *backupAge) text() string {
	return fmt.Sprintf("%d, of %s, %s old", b.Number, b.Time, spanText(b.AgeS))
}

// madeBackup is a backup as the cluster knows it.
type madeBackup struct {
	backupAge
	Messages int64 `json:"messages"`
	Lost     int64 `json:"lost"`
	Bytes    int64 `json:"bytes"`
	Shipped  int64 `json:"shipped_bytes"`
}

func backupOf(b client.Backup, now time.Time) *madeBackup {
	if b.Time.IsZero() {
		return nil
	}
	age := backupAge{b.Number, stamp(b.Time), secondsSince(b.Time, now)}
	return &madeBackup{age, b.Messages, b.Lost, b.Bytes, b.Shipped}
}

type backupMadeDoc struct {
	Kind string `json:"kind"`
	madeBackup
	Head   string  `json:"head"`
	TookMS float64 `json:"took_ms"`
}

func (d backupMadeDoc) render(p *page) {
	p.line("backup %d of %s: %s messages, %s; shipped %s in %.1f s; head %s", d.Number, d.Time, humanCount(d.Messages),
		humanBytes(d.Bytes), humanBytes(d.Shipped), d.TookMS/1000, d.Head)
}

type backupStatusDoc struct {
	Kind        string      `json:"kind"`
	Destination string      `json:"destination"`
	Signer      string      `json:"signer"` // empty if backups are not set up
	Head        string      `json:"head"`
	Recipients  []string    `json:"recipients"`
	Notes       []string    `json:"notes,omitempty"`
	EveryS      int64       `json:"every_s"`
	Rate        int64       `json:"rate_bytes"`
	Next        stamp       `json:"next"`
	Run         *backupRun  `json:"run"`
	Failure     string      `json:"failure"`
	Newest      *madeBackup `json:"newest"`
	Verified    *backupAge  `json:"verified"`
	Unshipped   uint64      `json:"ledger_unshipped"`
	Restored    stamp       `json:"restored"`
	Closed      bool        `json:"closed"`
	Copies      int         `json:"copies,omitempty"` // while it is closed
	members     int
}

type backupRun struct {
	Node  string `json:"node"`
	ForS  int64  `json:"for_s"`
	Done  int64  `json:"done_bytes"`
	Total int64  `json:"total_bytes"`
}

func backupStatusOf(b *client.Backups, now time.Time) *backupStatusDoc {
	d := &backupStatusDoc{
		Kind: "BackupStatus", Destination: b.Destination, Signer: b.Signer, Head: headOf(b).String(),
		Recipients: append([]string{}, b.Recipients...), Notes: b.Notes, EveryS: int64(b.Schedule.Every.Seconds()),
		Rate: b.Schedule.Rate, Next: stamp(b.Next), Failure: b.Failure, Newest: backupOf(b.Newest, now),
		Unshipped: b.LedgerEntries - b.LedgerShipped, Restored: stamp(b.Restored), Closed: b.Closed, Copies: b.Copies,
		members: b.Members,
	}
	if verified := backupOf(b.Verified, now); verified != nil {
		d.Verified = &verified.backupAge
	}
	if b.Run.Node != "" {
		d.Run = &backupRun{b.Run.Node, secondsSince(b.Run.Started, now), b.Run.Done, b.Run.Total}
	}
	return d
}

func (d *backupStatusDoc) render(p *page) {
	for _, note := range d.Notes {
		p.line("%s", note)
	}
	var rows [][]string
	if d.Signer != "" {
		schedule := "none"
		if d.EveryS > 0 {
			schedule = fmt.Sprintf("every %s, next at %s", spanText(d.EveryS), d.Next)
		}
		if d.Rate > 0 {
			schedule += fmt.Sprintf("; at most %s/s", humanBytes(d.Rate))
		}
		rows = [][]string{
			{"destination", d.Destination}, {"signer", d.Signer}, {"head", d.Head},
			{"recipients", strings.Join(d.Recipients, " ")}, {"schedule", schedule},
		}
	}
	if r := d.Run; r != nil {
		rows = append(rows, []string{"running", "on " + r.Node + ": " +
			progressText(r.Done, r.Total, time.Duration(max(r.ForS, 1))*time.Second)})
	}
	p.table(nil, append(rows, d.essentials()...))
}

// essentials returns the rows that "sealmq status" shows, too.
func (d *backupStatusDoc) essentials() (rows [][]string) {
	add := func(name, format string, args ...any) {
		rows = append(rows, []string{name, fmt.Sprintf(format, args...)})
	}
	if d.Closed {
		add("restored", "at %s, and closed to clients; %d of %d nodes have all of it. Next: sealmq backup open",
			d.Restored, d.Copies, d.members)
		return rows
	} else if !time.Time(d.Restored).IsZero() {
		add("restored", "at %s", d.Restored)
	}
	switch {
	case d.Signer == "":
		add("backups", "not set up: see sealmq backup --help")
		return rows
	case d.Newest == nil:
		add("newest backup", "none")
	case d.Newest.Lost > 0:
		add("newest backup", "%s; it lacks %d messages that no node could read", d.Newest.text(), d.Newest.Lost)
	default:
		add("newest backup", "%s", d.Newest.text())
	}
	if d.Verified == nil {
		add("newest verified", "none")
	} else {
		add("newest verified", "%s", d.Verified.text())
	}
	if d.Failure != "" {
		add("last run failed", "%s", d.Failure)
	}
	if d.Unshipped > 0 {
		add("ledger", "%d erasures, blocks or removed grants are not at the destination yet", d.Unshipped)
	}
	return rows
}

// backupDoc is a backup as its destination shows it.
type backupDoc struct {
	Kind       string   `json:"kind,omitempty"` // absent inside a list
	Number     uint64   `json:"number,string"`
	Time       stamp    `json:"time"`
	Cluster    string   `json:"cluster"`
	Objects    int      `json:"objects"`
	Bytes      int64    `json:"bytes"`
	Shipped    int64    `json:"shipped_bytes"`
	Lost       int64    `json:"lost"`
	Ledger     uint64   `json:"ledger_entries"`
	Secrets    bool     `json:"secrets"` // it still has its own
	Recipients []string `json:"recipients"`
}

func (d backupDoc) secretsText() string {
	if d.Secrets {
		return "own"
	}
	return "gone"
}

func (d backupDoc) render(p *page) {
	p.table(nil, [][]string{
		{"backup", fmt.Sprint(d.Number)}, {"time", d.Time.String()}, {"cluster", d.Cluster},
		{"size", fmt.Sprintf("%s in %d objects", humanBytes(d.Bytes), d.Objects)}, {"shipped", humanBytes(d.Shipped)},
		{"lost messages", humanCount(d.Lost)}, {"ledger entries", fmt.Sprint(d.Ledger)}, {"secrets", d.secretsText()},
		{"recipients", strings.Join(d.Recipients, " ")},
	})
}

type backupListDoc struct {
	Kind  string      `json:"kind"`
	Items []backupDoc `json:"items"`
}

func (d backupListDoc) render(p *page) {
	var rows [][]string
	for _, b := range d.Items {
		rows = append(rows, []string{
			fmt.Sprint(b.Number), b.Time.String(), humanBytes(b.Bytes), humanBytes(b.Shipped), b.secretsText(),
		})
	}
	p.table([]string{"BACKUP", "TIME", "SIZE", "SHIPPED", "SECRETS"}, rows)
}

type backupVerifiedDoc struct {
	Kind    string        `json:"kind"`
	OK      bool          `json:"ok"`
	Number  uint64        `json:"number,string"`
	Time    stamp         `json:"time"`
	Head    string        `json:"head"`
	Objects int           `json:"objects"`
	Bytes   int64         `json:"bytes"`
	Faults  []backupFault `json:"faults"`
	Extra   []string      `json:"extra"`
}

type backupFault struct {
	Name  string `json:"name"`
	State string `json:"state"` // damaged, missing or unread
}

func (d backupVerifiedDoc) render(p *page) {
	var rows [][]string
	for _, f := range d.Faults {
		rows = append(rows, []string{f.State, f.Name})
	}
	for _, name := range d.Extra {
		rows = append(rows, []string{"in no backup", fmt.Sprintf("%q", name)})
	}
	if p.table(nil, rows); d.OK {
		p.line("backup %d of %s is whole: %d objects, %s; head %s", d.Number, d.Time, d.Objects, humanBytes(d.Bytes),
			d.Head)
	}
}

type backupPrunedDoc struct {
	Kind    string `json:"kind"`
	DryRun  bool   `json:"dry_run"`
	Kept    int    `json:"kept"`
	Backups int    `json:"backups"`
	Files   int    `json:"files"`
	Bytes   int64  `json:"bytes"`
	Refused int    `json:"refused"`
}

func (d backupPrunedDoc) render(p *page) {
	verb := "deleted"
	if d.DryRun {
		verb = "would delete"
	}
	p.line("%s %d backup(s): %d files, %s; %d backup(s) stay", verb, d.Backups, d.Files, humanBytes(d.Bytes), d.Kept)
	if d.Refused > 0 {
		p.line("%d files stay: they are locked, or these credentials may not delete", d.Refused)
	}
}

// rightsDoc says who may do what in a restored cluster.
type rightsDoc struct {
	Grants []grantDoc  `json:"grants"`
	Blocks []blockItem `json:"blocks"`
}

func (d rightsDoc) render(p *page) {
	p.line("grants that hold: %d", len(d.Grants))
	grantTable(p, d.Grants)
	p.line("blocked: %d", len(d.Blocks))
	blockListDoc{Items: d.Blocks}.render(p)
}

type backupOpenDoc struct {
	Kind string `json:"kind"`
	Open bool   `json:"open"`
	rightsDoc
	backups bool // are set up
}

func (d backupOpenDoc) render(p *page) {
	switch d.rightsDoc.render(p); {
	case !d.Open:
		p.line("the cluster is closed. If these rights are as they should be: sealmq backup open --yes")
	case d.backups:
		p.line("the cluster is open")
	default:
		p.line("the cluster is open. It makes no backups until: sealmq backup init")
	}
}

// restoredDoc is the result of a drill or a restore.
type restoredDoc struct {
	Kind      string            `json:"kind"`
	DryRun    bool              `json:"dry_run"`
	Number    uint64            `json:"number,string"`
	Time      stamp             `json:"time"` // the recovery point
	AgeS      int64             `json:"age_s"`
	TookMS    float64           `json:"took_ms"`
	Node      string            `json:"node"`
	Witness   string            `json:"witness"`
	SecretsOf uint64            `json:"secrets_of,string"`
	Messages  int64             `json:"messages"`
	Expired   int64             `json:"expired"`
	Released  int64             `json:"released"`
	LeftOut   int64             `json:"left_out"`
	Lost      int64             `json:"lost"`
	Erased    []string          `json:"erased"`
	Deleted   []string          `json:"deleted"`
	Mailboxes []restoredMailbox `json:"mailboxes"`
	rightsDoc
	Removed []grantDoc `json:"removed_grants"`
	Cluster *initDoc   `json:"cluster,omitempty"`
}

type restoredMailbox struct {
	Name    string `json:"name"`
	Owner   string `json:"owner"`
	Ready   uint64 `json:"ready"`
	Delayed uint64 `json:"delayed"`
	Dead    uint64 `json:"dead"`
}

func (d restoredDoc) render(p *page) {
	var rows [][]string
	add := func(shown bool, name, format string, args ...any) {
		if shown {
			rows = append(rows, []string{name, fmt.Sprintf(format, args...)})
		}
	}
	add(d.Witness != "", "backup", "%d, made by %s; %s had the same rows", d.Number, d.Node, d.Witness)
	add(d.Witness == "", "backup", "%d, made by %s, which had no other node to compare with", d.Number, d.Node)
	add(true, "recovery point", "%s, %s ago", d.Time, spanText(d.AgeS))
	add(!d.DryRun, "recovery time", "%.1f s; all digests agree", d.TookMS/1000)
	add(true, "messages", "%s of %s can still be delivered, in %d mailbox(es)", humanCount(d.Messages-d.Expired),
		humanCount(d.Messages), len(d.Mailboxes))
	add(d.Released > 0, "leases", "of %s messages end without a failure", humanCount(d.Released))
	add(d.LeftOut > d.Lost, "left out", "%s messages that were done with during the backup",
		humanCount(d.LeftOut-d.Lost))
	add(d.Lost > 0, "lost", "%s messages that no node could read", humanCount(d.Lost))
	add(d.SecretsOf != d.Number, "secrets", "of backup %d: messages whose keys were destroyed by then do not open",
		d.SecretsOf)
	add(len(d.Erased) > 0, "stay erased", "%s", strings.Join(d.Erased, " "))
	add(len(d.Deleted) > 0, "stay deleted", "%s", strings.Join(d.Deleted, " "))
	for _, g := range d.Removed {
		add(true, "stays removed", "grant %s %s %s", g.Subject, strings.Join(g.Actions, ","), g.Resource)
	}
	p.table(nil, rows)
	if d.DryRun {
		d.renderDryRun(p)
	}
	if d.Cluster != nil {
		d.Cluster.render(p)
		p.line("and:   sealmq --context %s backup open", d.Cluster.Context)
	}
}

func (d restoredDoc) renderDryRun(p *page) {
	p.line("\nThese come back, also if they were deleted or acknowledged after the recovery point:")
	var rows [][]string
	for _, m := range d.Mailboxes {
		rows = append(rows, []string{m.Name, m.Owner, fmt.Sprint(m.Ready), fmt.Sprint(m.Delayed), fmt.Sprint(m.Dead)})
	}
	p.table([]string{"MAILBOX", "OWNER", "READY", "DELAYED", "DEAD"}, rows)
	d.rightsDoc.render(p)
}
