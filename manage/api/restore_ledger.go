package api

import "cmp"

// BackupLedger is the result of "backup ledger".
type BackupLedger struct {
	Kind   string        `json:"kind"`
	Number uint64        `json:"number,string"` // of the backup that the states refer to
	Time   Time          `json:"time"`          // its recovery point
	Items  LedgerEntries `json:"items"`
}

func (d BackupLedger) Render(p *Page) {
	d.Items.Render(p)
	p.Line("entries: %d, compared with backup %d of %s", len(d.Items), d.Number, d.Time)
}

// LedgerEntry is an entry of the ledger at a backup destination.
type LedgerEntry struct {
	Name    string `json:"name"`
	Time    Time   `json:"time"`
	State   string `json:"state"` // in_backup, applies or omitted
	By      string `json:"by"`
	Type    string `json:"type"`
	Of      string `json:"of"`                // a principal, or the ID of a mailbox or a grant
	Mailbox string `json:"mailbox,omitempty"` // absent if the backup does not have the mailbox
}

// LedgerEntries lists entries of the ledger, the oldest first.
type LedgerEntries []LedgerEntry

func (d LedgerEntries) Render(p *Page) {
	Tabulate(p, d, "ENTRY, TIME, STATE, BY, TYPE, OF", func(e LedgerEntry) []string {
		return []string{e.Name, e.Time.String(), e.State, cmp.Or(e.By, "-"), e.Type, cmp.Or(e.Mailbox, e.Of, "-")}
	})
}

func (d LedgerEntries) renderOmitted(p *Page) {
	if len(d) > 0 {
		p.Line("\nThese entries of the ledger are not applied:")
		d.Render(p)
	}
}
