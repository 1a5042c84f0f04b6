package api

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/doctor"
)

// Restored is the result of a drill or a restore.
type Restored struct {
	Kind      string            `json:"kind"`
	DryRun    bool              `json:"dry_run"`
	Number    uint64            `json:"number,string"`
	Time      Time              `json:"time"` // the recovery point
	AgeS      int64             `json:"age_s"`
	TookMS    float64           `json:"took_ms"`
	Node      string            `json:"node"`
	Witness   string            `json:"witness"`
	SecretsOf uint64            `json:"secrets_of,string"`
	Messages  int64             `json:"messages"`
	Expired   int64             `json:"expired"`
	Retained  int64             `json:"retained,omitempty"` // acknowledged; Messages does not include them
	Released  int64             `json:"released"`
	LeftOut   int64             `json:"left_out"`
	Lost      int64             `json:"lost"`
	Inexact   string            `json:"inexact,omitempty"` // the reason; absent if the restore is exact
	Erased    []string          `json:"erased"`
	Deleted   []string          `json:"deleted"`
	Mailboxes []RestoredMailbox `json:"mailboxes"`
	Rights
	Removed  []Grant  `json:"removed_grants"`
	Cluster  *Init    `json:"cluster,omitempty"`
	Setup    *Setup   `json:"setup"`
	Erasures []Erased `json:"erasures"`

	Omitted LedgerEntries `json:"omitted,omitempty"`

	Destination string `json:"destination"`
	Signer      string `json:"signer"`

	Groups       int `json:"groups"` // mail groups of the restored cluster
	BackupGroups int `json:"backup_groups"`
	Changes
}

// laterSecrets describes a backup whose own mailbox secrets have expired.
const laterSecrets = "taken from backup %d; messages whose keys were destroyed before that backup cannot be opened"

func (d Restored) Render(p *Page) {
	var rows labeled
	rows.addIf(d.Witness != "", "backup", "%d, created by %s; %s confirmed that its data was identical", d.Number,
		d.Node, d.Witness)
	rows.addIf(d.Witness == "", "backup", "%d, created by %s; there was no other node to confirm the data",
		d.Number, d.Node)
	rows.addIf(d.Destination != "", "destination", "%s", d.Destination)
	rows.addIf(d.Signer != "", "signer", "%s", d.Signer)
	rows.addIf(true, "recovery point", "%s, %s ago", d.Time, human.Span(d.AgeS))
	rows.addIf(d.Inexact != "", "inexact", "%s", inexactText(d.Inexact))
	rows.addIf(!d.DryRun, "recovery time", "%.1f s; all checksums match", d.TookMS/1000)
	rows.addIf(true, "messages", "%s of %s can still be delivered, in %d mailbox(es)",
		human.Count(d.Messages-d.Expired),
		human.Count(d.Messages), len(d.Mailboxes))
	rows.addIf(d.Groups != d.BackupGroups, "mail groups", "%d; the backup has %d", d.Groups, d.BackupGroups)
	rows.addIf(d.Retained > 0, "retained", "%s acknowledged messages", human.Count(d.Retained))
	rows.addIf(d.Released > 0, "leases", "released for %s messages; this does not count as a failure",
		human.Count(d.Released))
	rows.addIf(d.LeftOut > d.Lost, "left out", "%s messages that were removed during the backup",
		human.Count(d.LeftOut-d.Lost))
	rows.addIf(d.Lost > 0, "lost", "%s messages that no node could read", human.Count(d.Lost))
	rows.addIf(d.SecretsOf != d.Number, "secrets", laterSecrets, d.SecretsOf)
	rows.addIf(len(d.Erased) > 0, "stay erased", "%s", strings.Join(d.Erased, " "))
	rows = append(rows, erasedRows(d.Erasures)...)
	rows.addIf(len(d.Deleted) > 0, "stay deleted", "%s", strings.Join(d.Deleted, " "))
	for _, g := range d.Removed {
		rows.addIf(true, "stays removed", "grant %s %s %s", g.Subject, strings.Join(g.Actions, ","), g.Resource)
	}
	p.Table(nil, append(rows, d.Changes.rows()...))
	d.Omitted.renderOmitted(p)
	d.renderDifferences(p)
	d.Setup.Render(p)
	if d.DryRun {
		d.renderDryRun(p)
	} else {
		d.renderAddresses(p) // A rule may keep the operator from opening the cluster.
	}
	if d.Cluster != nil {
		d.Cluster.Render(p)
		p.Line("and:   sealmq --context %s backup open", shell.Quote(d.Cluster.Context))
	}
}

// renderDryRun prints the mailboxes and the rights that a restore would bring back.
func (d Restored) renderDryRun(p *Page) {
	p.Line("\nThe following are restored, even if they were deleted or acknowledged after the recovery point:")
	Tabulate(p, d.Mailboxes, "MAILBOX, OWNER, READY, DELAYED, DEAD", func(m RestoredMailbox) []string {
		return []string{m.Name, m.Owner, fmt.Sprint(m.Ready), fmt.Sprint(m.Delayed), fmt.Sprint(m.Dead)}
	})
	d.Rights.Render(p)
}

// RestoredMailbox is one mailbox that a restore brings back.
type RestoredMailbox struct {
	Name    string `json:"name"`
	Owner   string `json:"owner"`
	Ready   uint64 `json:"ready"`
	Delayed uint64 `json:"delayed"`
	Dead    uint64 `json:"dead"`

	Retained uint64 `json:"retained,omitempty"`
}

// Erased is an erasure that a restore has taken from the ledger.
type Erased struct {
	Name string `json:"name"` // empty if the backup does not have the mailbox
	ID   string `json:"id"`
}

// erasedRows returns a table row for each mailbox that was erased after the backup.
func erasedRows(erasures []Erased) (rows [][]string) {
	for _, e := range erasures {
		name := cmp.Or(e.Name, "a mailbox that is not in this backup")
		rows = append(rows, []string{"erased since", fmt.Sprintf("%s, id %s", name, e.ID)})
	}
	return rows
}

// Rights lists the grants, blocks, address rules and accounts of a restored cluster.
type Rights struct {
	Grants []Grant     `json:"grants"`
	Blocks []BlockItem `json:"blocks"`

	Addresses []AddressItem `json:"addresses,omitempty"`
	Accounts  []Account     `json:"accounts,omitempty"`
}

func (d Rights) Render(p *Page) {
	p.Line("grants that hold: %d", len(d.Grants))
	renderGrantTable(p, d.Grants)
	p.Line("blocked: %d", len(d.Blocks))
	BlockList{Items: d.Blocks}.Render(p)
	d.renderAddresses(p)
}

// renderAddresses prints the address rules and the accounts, if there are any.
func (d Rights) renderAddresses(p *Page) {
	if len(d.Addresses) > 0 {
		p.Line("address rules: %d. If the networks have changed, see: sealmq address --help", len(d.Addresses))
		renderAddressTable(p, d.Addresses)
	}
	if len(d.Accounts) > 0 {
		p.Line("accounts: %d. To delete the credentials of one and invite it again, run: sealmq account reset "+
			"NAME", len(d.Accounts))
		AccountList{Items: d.Accounts}.Render(p)
	}
}

// BackupOpen is the result of "backup open".
type BackupOpen struct {
	Kind string `json:"kind"`
	Open bool   `json:"open"`
	Rights
	Unfinished []Unfinished `json:"unfinished"` // what is left to set up
	Backups    bool         `json:"-"`          // are set up
	Restored   bool         `json:"-"`          // the cluster comes from a restore
}

func (d BackupOpen) Render(p *Page) {
	d.Rights.Render(p)
	switch {
	case !d.Open:
		p.Line("the cluster is closed. If these permissions are correct, run: sealmq backup open --yes")
	case len(d.Unfinished) > 0:
		p.Line("the cluster is open. The following must still be set up, and sealmq doctor warns until then:")
		for _, u := range d.Unfinished {
			if d.Restored && u.Next == doctor.FinishRestore {
				u.Next = "see below"
			}
			renderUnfinished(p, []Unfinished{u})
		}
	case d.Backups, d.Restored:
		p.Line("the cluster is open")
	default:
		p.Line("the cluster is open. It creates no backups until you run: sealmq backup init")
	}
	if d.Open && d.Restored {
		p.Line("to see the plan for backups, the kit, renewals and the jobs, unless this is a rehearsal:")
		p.Line("next:  %s", doctor.FinishRestore)
	}
}

// Setup describes which configuration a restore carries over from the former cluster, and which it does not.
type Setup struct {
	Known      bool           `json:"known"` // false if the backup is from below feature level 4
	Settings   []SetupSetting `json:"settings"`
	Refused    []string       `json:"refused_settings"` // settings whose key or value this version does not carry over
	Silent     []string       `json:"silent_nodes"`     // nodes that did not report their configuration
	EveryS     int64          `json:"every_s"`
	Rate       int64          `json:"rate_bytes"`
	Recipients []string       `json:"recipients"` // fingerprints
	NotCarried []Unfinished   `json:"not_carried"`

	Listeners []SetupSetting `json:"listeners,omitempty"` // allow-lists, proxies and metrics, which differ by node
}

func (d *Setup) Render(p *Page) {
	if d.Known {
		p.Line("\nCarried over to all nodes:")
		d.renderSettings(p)
		d.renderListeners(p)
	} else {
		p.Line("\nThis backup predates feature level 4 and contains no settings, CAs or schedule.\nThe nodes get " +
			"the settings of sealmq init. Compare them with the former settings, especially\nclient.post_quantum, " +
			"limits.share, operator.listen and root_key.")
	}
	p.Line("\nNot carried over:")
	for _, key := range d.Refused {
		p.Line("  %s: this version does not restore this setting, or this value of it, from a backup", key)
	}
	renderUnfinished(p, d.NotCarried)
	p.Line("")
}

// renderSettings prints the settings that a restore carries over, and the nodes that had other values.
func (d *Setup) renderSettings(p *Page) {
	var lines, notes []string
	last := ""
	for _, s := range d.Settings {
		if section, _, _ := strings.Cut(s.Key, "."); section != last {
			lines, last = append(lines, " "), section
		}
		lines[len(lines)-1] += " " + s.Key + "=" + s.Value
		for _, node := range slices.Sorted(maps.Keys(s.Others)) {
			notes = append(notes, fmt.Sprintf("node %s had %s=%s instead", node, s.Key, s.Others[node]))
		}
		if s.MoreMemory {
			notes = append(notes, "each new host needs more than "+s.Value+" of memory, or a lower limits.memory")
		}
	}
	for _, node := range d.Silent {
		notes = append(notes, "node "+node+" did not respond during the backup, so its settings are unknown")
	}
	if len(d.Recipients) == 0 {
		notes = append(notes, "the recipients were changed after this backup, so they are not restored")
	}
	for _, line := range lines {
		p.Line("%s", line)
	}
	p.Line("  backup settings, used once you set a destination: %d recipients, %s", len(d.Recipients),
		doctor.ScheduleText(d.EveryS, d.Rate))
	for _, note := range notes {
		p.Line("  note: %s", note)
	}
}

// renderListeners prints the settings that each node gets back for itself.
func (d *Setup) renderListeners(p *Page) {
	if d.Listeners != nil {
		p.Line("\nCarried over to each node that keeps its address. Others get only the allow-lists and metrics:")
	}
	for _, s := range d.Listeners {
		line := "  " + s.Key + "=" + s.Value
		for _, node := range slices.Sorted(maps.Keys(s.Others)) {
			line += "; " + node + " had " + s.Others[node]
		}
		p.Line("%s", line)
	}
}

// SetupSetting is one node setting that a restore carries over.
type SetupSetting struct {
	Key    string            `json:"key"`
	Value  string            `json:"value"`
	Others map[string]string `json:"other_values,omitempty"` // by node

	MoreMemory bool `json:"-"` // the setting is a memory limit above the default
}

// Unfinished is something to set up again after a restore.
type Unfinished struct {
	Name string `json:"name"`
	Why  string `json:"why"`
	Next string `json:"next"`
}

// renderUnfinished prints each setting that must be set up again after a restore, with the reason and the next step.
func renderUnfinished(p *Page, all []Unfinished) {
	for _, u := range all {
		p.Line("  %s: %s\n    next: %s", u.Name, strings.ReplaceAll(u.Why, "\n", "\n    "), u.Next)
	}
}

// BackupExported is the result of "backup export".
type BackupExported struct {
	Kind       string `json:"kind"`
	File       string `json:"file"`
	Signer     string `json:"fingerprint"` // of the one-time key
	Number     uint64 `json:"number,string"`
	Time       Time   `json:"time"` // the recovery point
	SecretsOf  uint64 `json:"secrets_of,string"`
	Mailbox    string `json:"mailbox"`
	ID         string `json:"id"`
	Owner      string `json:"owner"`
	CreatedAt  Time   `json:"created_at"`
	Keys       bool   `json:"keys"`
	Messages   uint64 `json:"messages"`
	Delayed    uint64 `json:"delayed"`
	Dead       uint64 `json:"dead"`
	Expired    uint64 `json:"expired"`
	Retained   uint64 `json:"retained,omitempty"`
	LeftOut    uint64 `json:"left_out"`
	Earlier    uint64 `json:"earlier_in,string,omitempty"` // a backup with an earlier mailbox of this name
	Unsearched bool   `json:"earlier_unsearched,omitempty"`
	UndoDays   int    `json:"undo_days"`

	Omitted LedgerEntries `json:"omitted,omitempty"`
}

func (d BackupExported) Render(p *Page) {
	var rows labeled
	rows.addIf(true, "backup", "%d of %s", d.Number, d.Time)
	rows.addIf(true, "mailbox", "%s of %s, created %s", d.Mailbox, d.Owner, d.CreatedAt)
	rows.addIf(d.Earlier > 0, "created again", "for the mailbox that had this name before, add: --backup %d", d.Earlier)
	rows.addIf(d.Unsearched, "created lately", "if another mailbox had this name before, add: --before %s", d.CreatedAt)
	rows.addIf(d.Messages > 0, "messages", "%s, of which %s are delayed and %s dead", count(d.Messages),
		count(d.Delayed),
		count(d.Dead))
	rows.addIf(d.Messages == 0, "messages", "none; to use an earlier backup, add --before TIME or --backup NUMBER")
	rows.addIf(d.Retained > 0, "retained", "%s: import retains them, and delivers none", count(d.Retained))
	rows.addIf(d.Expired > 0, "expired", "%s: unpack reads them, and import does not deliver them", count(d.Expired))
	rows.addIf(d.LeftOut > 0, "left out",
		"%s messages or pieces were deleted or unreadable while the backup ran; an "+
			"earlier backup may contain them", count(d.LeftOut))
	rows.addIf(d.Keys, "keys", "included, sealed to the owner's identity")
	rows.addIf(!d.Keys, "keys", "not in the backup: the owner needs its keyring directory")
	rows.addIf(d.SecretsOf != d.Number, "secrets", laterSecrets, d.SecretsOf)
	rows.addIf(true, "fingerprint", "%s", d.Signer)
	p.Table(nil, rows)
	d.Omitted.renderOmitted(p)
	p.Line("\nGive the file to the owner, and send the fingerprint over a trusted channel. With its own credentials, " +
		"the owner runs one of:")
	p.Line("  sealmq import %s --signer %s", shell.Quote(d.File), d.Signer)
	p.Line("  sealmq unpack %s --signer %s --out DIR", shell.Quote(d.File), d.Signer)
	p.Line("Later erasures do not affect this file, so delete it after use.")
	p.Line("A deletion can be undone for %d days after the last backup that precedes it.", d.UndoDays)
}
