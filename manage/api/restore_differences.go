package api

import (
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/manage/doctor"
)

// Difference is one way in which a restored cluster differs from the lost one.
type Difference struct {
	Name string `json:"name"`
	Text string `json:"text"`
}

// RestoreDifferences are all intended differences. docs/reference/backups.md has the same list, and the test that
// compares the listings of a restored cluster accepts no others.
var RestoreDifferences = []Difference{
	{"later_changes", "Messages, acks, audit events and changes after the backup are lost, unless the ledger has them"},
	{"leases", "Leases are released, and messages that have expired meanwhile are deleted"},
	{"numbers", "Sequence numbers are higher, and earlier handles and replay positions are void"},
	{"accounts", "An account that has enrolled, or lost a credential or a role, after the backup needs a reset"},
	{"nodes", "Nodes have new keys and certificates, groups are placed anew, and removed nodes are forgotten"},
	{"host_settings", "Zones, root key protection, and the proxies of nodes at new addresses must be set again"},
	{"backups", "Backups and the kit need backup finish. Erasures are outstanding until the old ones are pruned"},
	{"statements", "Names and titles that the kit lacks are renewed only once confirmed, and erased ones never"},
	{"certificates", "There is a new admin. renew has you confirm what the kit lacks, and needs unused ones as files"},
	{"audit_log", "The audit log continues from the backup, with events for the restore and the ledger"},
	{"history", "The history of traffic and health starts empty"},
	{"level", "A backup from an older release rises to the feature level of the previous one"},
}

// OlderGroup is a mail group that a backup has from an earlier one.
type OlderGroup struct {
	Group uint16 `json:"group"`
	Time  Time   `json:"time"` // its recovery point
}

// MissingKey is a key that the cluster needs and a recovery kit lacks.
type MissingKey struct {
	Name string `json:"name"`
	Why  string `json:"why"`
	Next string `json:"next"`
}

// Changes says how a restored cluster differs from the lost one, from the backup and from the kit.
type Changes struct {
	Differences []Difference `json:"differences,omitempty"`
	OlderGroups []OlderGroup `json:"older_groups,omitempty"`
	Recorded    []string     `json:"recorded,omitempty"` // mailboxes that have audit=access from the ledger
	MissingKeys []MissingKey `json:"missing_keys,omitempty"`

	FormerNodes     []string `json:"former_nodes,omitempty"`     // each NAME=HOST:PORT, or NAME below feature level 5
	ClusterSettings []string `json:"cluster_settings,omitempty"` // each NAME=VALUE

	Dropped     []Statement `json:"dropped_statements,omitempty"`     // that only the kit had
	Unconfirmed int         `json:"unconfirmed_statements,omitempty"` // that only the backup has
}

// rows returns the summary rows of a restore about older groups, former nodes, settings, and dropped or unconfirmed
// statements.
func (d Changes) rows() (rows labeled) {
	for _, g := range d.OlderGroups {
		rows.addIf(true, fmt.Sprint("group ", g.Group), "has the earlier recovery point %s", g.Time)
	}
	rows.addIf(len(d.FormerNodes) > 0, "former nodes", "%s", strings.Join(d.FormerNodes, " "))
	rows.addIf(len(d.ClusterSettings) > 0, "settings", "%s", strings.Join(d.ClusterSettings, " "))
	rows.addIf(len(d.Recorded) > 0, "stay recorded", "%s", strings.Join(d.Recorded, " "))
	for _, s := range d.Dropped {
		rows.addIf(s.Owns == "", "not renewed", "a key of %s, which was replaced or withdrawn", s.Name)
		rows.addIf(s.Owns != "", "not renewed", "the title of %s for %s, which was withdrawn or never uploaded",
			s.Name, s.Owns)
	}
	rows.addIf(d.Unconfirmed > 0, "to confirm", "%d name(s) and title(s), with: %s", d.Unconfirmed,
		doctor.FinishRestore)
	return rows
}

func (d Changes) renderDifferences(p *Page) {
	if len(d.Differences) > 0 {
		p.Line("\nA restored cluster differs from the lost one in these ways:")
	}
	for _, one := range d.Differences {
		p.Line("  - %s", one.Text)
	}
}

// Adoption is the result of "org adopt".
type Adoption struct {
	Kind    string      `json:"kind"`
	Adopted bool        `json:"adopted"`
	Items   []Statement `json:"items"`
	History []Statement `json:"history"`

	Options string `json:"-"` // The next commands need these too.
}

// withOptions appends d.Options to a text that ends in a command.
func (d Adoption) withOptions(text string) string { return strings.TrimSpace(text + " " + d.Options) }

func (d Adoption) Render(p *Page) {
	StatementList{Items: d.Items}.Render(p)
	if len(d.History) > 0 {
		p.Line("These keys count only for stored messages:")
		StatementList{Items: d.History}.Render(p)
	}
	switch n := len(d.Items) + len(d.History); {
	case n == 0:
		p.Line("nothing waits for confirmation")
	case d.Adopted:
		p.Line("adopted %d statement(s). %s", n, d.withOptions("To renew those that are due, run: sealmq renew"))
	default:
		p.Line("%s, %s", d.withOptions("remove each wrong one with sealmq org withdraw"),
			d.withOptions("and then run: sealmq org adopt --yes"))
	}
}
