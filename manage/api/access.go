package api

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/envelope"
)

// Identity is the name and public key of an identity.
type Identity struct {
	Kind        string `json:"kind,omitempty"` // absent inside a list
	Name        string `json:"name"`
	Key         string `json:"key"`
	Fingerprint string `json:"fingerprint"`
	Passphrase  bool   `json:"passphrase,omitempty"` // the private keys are encrypted with a passphrase
	Request     string `json:"request,omitempty"`    // PEM of the certificate request, if no authority could sign it
	// Reclaimed are the mailboxes that a new identity has taken over from a lost one.
	Reclaimed []string `json:"reclaimed,omitempty"`
	// FormerKeyFile is the file in which "id rekey" saved the replaced key.
	FormerKeyFile string `json:"former_key_file,omitempty"`
}

// IdentityOf describes the identity with a name and a public key.
func IdentityOf(name string, key [32]byte) Identity {
	return Identity{Kind: "Identity", Name: name, Key: hex.EncodeToString(key[:]),
		Fingerprint: envelope.Fingerprint(key)}
}

func (d Identity) Render(p *Page) {
	if d.Request != "" {
		p.b.WriteString(d.Request)
		return
	}
	renderIdentityTable(p, []Identity{d})
	for _, name := range d.Reclaimed {
		p.Line("reclaimed %s", name)
	}
}

func renderIdentityTable(p *Page, items []Identity) {
	Tabulate(p, items, "NAME, FINGERPRINT", func(d Identity) []string {
		return []string{d.Name, d.Fingerprint}
	})
}

// IdentityList is the result of "id ls".
type IdentityList struct {
	Kind  string     `json:"kind"`
	Items []Identity `json:"items"`
}

func (d IdentityList) Render(p *Page) { renderIdentityTable(p, d.Items) }

// Pin is the trusted key of another service.
type Pin struct {
	Kind        string `json:"kind,omitempty"` // absent inside a list
	Name        string `json:"name"`
	Key         string `json:"key"`
	Fingerprint string `json:"fingerprint"`
	PinnedAt    Time   `json:"pinned_at"`
	Principal   string `json:"principal,omitempty"` // absent if any principal may use the name
	Blocked     bool   `json:"blocked,omitempty"`
	// RefusedKey is a different key that was later presented for this name. `trust accept` would pin it instead.
	RefusedKey         string `json:"refused_key,omitempty"`
	RefusedFingerprint string `json:"refused_fingerprint,omitempty"`
}

// PinOf describes a pin. Inside a list, kind is empty.
func PinOf(kind string, p client.Pin) Pin {
	d := Pin{
		Kind: kind, Name: p.Name, Key: hex.EncodeToString(p.Key[:]), Fingerprint: p.Fingerprint(),
		PinnedAt: Time(p.FirstSeen), Principal: p.Principal, Blocked: p.Blocked,
	}
	if d.Fingerprint == "" {
		d.Key = ""
	}
	if p.Changed() {
		d.RefusedKey, d.RefusedFingerprint = hex.EncodeToString(p.Offered[:]), envelope.Fingerprint(p.Offered)
	}
	return d
}

func (d Pin) Render(p *Page) { renderPinTable(p, []Pin{d}) }

func renderPinTable(p *Page, items []Pin) {
	Tabulate(p, items, "NAME, FINGERPRINT, SINCE, REFUSED", func(d Pin) []string {
		return []string{d.Name, d.Fingerprint, d.PinnedAt.String(), d.RefusedFingerprint}
	})
	for _, d := range items {
		if d.Blocked && d.Key == "" {
			p.Line("%s is blocked. To remove the block: sealmq trust rm %[1]s", d.Name)
		} else if d.Blocked {
			p.Line("%s is blocked. To unblock it and replace its key: sealmq trust accept %[1]s FINGERPRINT", d.Name)
		}
	}
}

// PinList is the result of "trust ls".
type PinList struct {
	Kind      string `json:"kind"`
	Items     []Pin  `json:"items"`
	KnownOnly bool   `json:"known_only,omitempty"`
}

func (d PinList) Render(p *Page) {
	renderPinTable(p, d.Items)
	if d.KnownOnly {
		p.Line("mode=known: only these identities are trusted")
	}
}

// Grant is a permission of a subject on a mailbox or pattern.
type Grant struct {
	Kind     string   `json:"kind,omitempty"` // absent inside a list
	ID       string   `json:"id"`
	Subject  string   `json:"subject"`
	Actions  []string `json:"actions"`
	Resource string   `json:"resource"`
	Rate     Rate     `json:"rate,omitzero"`
	Bytes    Rate     `json:"bytes,omitzero"`
}

// GrantOf describes a grant. Inside a list, kind is empty.
func GrantOf(kind string, g admin.Grant) Grant {
	return Grant{
		Kind: kind, ID: g.ID.String(), Subject: g.Subject, Actions: g.Actions, Resource: g.Resource,
		Rate: Rate(g.Limits.Messages), Bytes: Rate(g.Limits.Bytes),
	}
}

func (d Grant) Render(p *Page) { renderGrantTable(p, []Grant{d}) }

func renderGrantTable(p *Page, items []Grant) {
	head := []string{"ID", "SUBJECT", "ACTIONS", "RESOURCE"}
	if slices.ContainsFunc(items, func(d Grant) bool { return d.Rate.Count > 0 || d.Bytes.Count > 0 }) {
		head = append(head, "RATE", "BYTES")
	}
	rows := make([][]string, len(items))
	for i, d := range items {
		rows[i] = []string{d.ID, d.Subject, strings.Join(d.Actions, ","), d.Resource,
			d.Rate.text(""), d.Bytes.text(byteUnits...)}[:len(head)]
	}
	p.Table(head, rows)
}

// GrantList is the result of "grant ls".
type GrantList struct {
	Kind  string  `json:"kind"`
	Items []Grant `json:"items"`
	Owner string  `json:"owner,omitempty"` // with --mailbox: needs no grant
}

func (d GrantList) Render(p *Page) {
	renderGrantTable(p, d.Items)
	if d.Owner != "" {
		p.Line("owned by %s, which needs no grant", d.Owner)
	}
}

// Blocked is the result of "block".
type Blocked struct {
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	Before Time   `json:"before"` // certificates that were issued before are refused
	// Connections is how many the nodes that answered had with these certificates. It is nil if no node can tell.
	Connections *int `json:"connections,omitempty"`
}

func (d Blocked) Render(p *Page) {
	p.Line("blocked %s: its certificates issued before %s are refused", d.Name, d.Before)
	if d.Connections != nil {
		p.Line("connections ended: %d", *d.Connections)
	}
}

// BlockList is the result of "block ls".
type BlockList struct {
	Kind  string      `json:"kind"`
	Items []BlockItem `json:"items"`
}

func (d BlockList) Render(p *Page) {
	Tabulate(p, d.Items, "NAME, CERTIFICATES BEFORE, BLOCKED BY, AT", func(b BlockItem) []string {
		return []string{b.Name, b.Before.String(), b.By, b.At.String()}
	})
}

// BlockItem is one blocked principal.
type BlockItem struct {
	Name   string `json:"name"`
	Before Time   `json:"before"`
	By     string `json:"by"`
	At     Time   `json:"at"`
}

// BlocksOf describes blocks. The result is never nil.
func BlocksOf(blocks []admin.Block) []BlockItem {
	items := []BlockItem{}
	for _, b := range blocks {
		items = append(items, BlockItem{b.Principal, Time(b.Before), b.By, Time(b.At)})
	}
	return items
}

// AuthorityList is the result of the "authority" commands.
type AuthorityList struct {
	Kind  string          `json:"kind"`
	Items []AuthorityItem `json:"items"`
}

func (d AuthorityList) Render(p *Page) {
	Tabulate(p, d.Items, "AUTHORITY, STATE, GOOD UNTIL", func(a AuthorityItem) []string {
		return []string{a.Authority, a.State, time.Time(a.Until).UTC().Format(time.DateOnly)}
	})
	for _, a := range d.Items {
		if a.ExternalKey != "" {
			p.Line("the %s CA (%s) has its key in an HSM or KMS, as %s", a.Authority, a.State, a.ExternalKey)
		}
	}
}

// AuthorityItem is one certificate authority.
type AuthorityItem struct {
	Authority string `json:"authority"` // client, peer or operator
	State     string `json:"state"`     // signs, next or old
	Until     Time   `json:"until"`
	// ExternalKey is the name of the key in an HSM or KMS. It is absent for a file and for an old CA.
	ExternalKey string `json:"external_key,omitempty"`
}

// CertificateList is the result of "renew".
type CertificateList struct {
	Kind  string            `json:"kind"`
	Items []CertificateItem `json:"items"`
}

func (d CertificateList) Render(p *Page) {
	rows := make([][]string, len(d.Items))
	for i, c := range d.Items {
		state, until := "kept", time.Time(c.Until).UTC().Format(time.DateOnly)
		switch {
		case c.Renewed:
			state = "renewed"
		case c.Blocked:
			state = "blocked"
		case c.Temporary:
			state = "temporary"
		case c.Retired:
			state = "retired"
		case c.Unconfirmed:
			state = "unconfirmed"
		case c.Missing:
			state, until = "missing", "-"
		}
		rows[i] = []string{c.Name, until, state, strings.Join(c.Files, " ")}
	}
	p.Table([]string{"NAME", "GOOD UNTIL", "", "FILES"}, rows)
}

// CertificateItem is one certificate and the outcome of its renewal.
type CertificateItem struct {
	Name    string   `json:"name"`
	Files   []string `json:"files,omitempty"`
	Until   Time     `json:"until"`
	Renewed bool     `json:"renewed"`
	Blocked bool     `json:"blocked,omitempty"`
	// Temporary is set if the certificate was not renewed because it was issued for less than a year.
	Temporary bool `json:"temporary,omitempty"`
	Retired   bool `json:"retired,omitempty"`
	// Unconfirmed is set if only the cluster had the certificate, or its block has vanished. It is not renewed until an
	// operator confirms it.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Missing is set if the name has grants or mailboxes, but no known certificate.
	Missing bool `json:"missing,omitempty"`
}

// Rate is a rate limit of a grant. A count of zero means no limit.
type Rate struct {
	Count      uint64 `json:"count"`
	PerSeconds uint32 `json:"per_seconds"`
}

// text formats a rate in the form that its flag takes. Each of the units is 1,024 times the one before.
func (d Rate) text(units ...string) string {
	if d.Count == 0 {
		return "none"
	}
	for len(units) > 1 && d.Count%1024 == 0 {
		d.Count, units = d.Count/1024, units[1:]
	}
	period := strconv.Itoa(int(d.PerSeconds)) + "s"
	for unit, seconds := range Periods {
		if seconds == d.PerSeconds {
			period = unit
		}
	}
	return fmt.Sprintf("%d%s/%s", d.Count, units[0], period)
}

// IdentityKey is an identity of which the text shows only the key.
type IdentityKey struct{ Identity }

func (d IdentityKey) Render(p *Page) { p.Line("%s", d.Key) }

// Certificate is the result of "id sign".
type Certificate struct {
	Kind string `json:"kind"`
	PEM  string `json:"pem"`
}

func (d Certificate) Render(p *Page) { p.b.WriteString(d.PEM) }

// Periods are the units of rates, in seconds.
var Periods = map[string]uint32{"s": 1, "m": 60, "h": 3600, "d": 24 * 3600}
