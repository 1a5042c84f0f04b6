package api

import (
	"cmp"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
)

// Invitation is the result of "account add" and "account reset".
type Invitation struct {
	Kind  string   `json:"kind"`
	Name  string   `json:"name"`
	Code  string   `json:"code"`
	Links []string `json:"links"` // empty until sealmq-web has connected to the cluster
}

// InvitationOf describes the invitation of an account.
func InvitationOf(name string, i admin.Invitation) Invitation {
	return Invitation{"Invitation", name, i.Code, append([]string{}, i.Links...)}
}

func (d Invitation) Render(p *Page) { p.Line("%s", cmp.Or(strings.Join(d.Links, "\n"), d.Code)) }

// Account is the account of a person.
type Account struct {
	Kind string `json:"kind,omitempty"` // absent inside a list
	Name string `json:"name"`
	Role string `json:"role"`
	// State is active, invited, blocked, or needs_reset if the account has neither a credential nor a valid invitation.
	State        string   `json:"state"`
	Methods      []string `json:"methods"`
	By           string   `json:"by"`
	At           Time     `json:"at"`
	SignedInAt   Time     `json:"signed_in_at"`
	InvitedUntil Time     `json:"invited_until"`
}

// AccountOf describes an account. Inside a list, kind is empty.
func AccountOf(kind string, a admin.Account, now time.Time) Account {
	d := Account{
		kind, a.Name, string(a.Role), "needs_reset", append([]string{}, a.Methods...), a.By, Time(a.Created),
		Time(a.SignedIn), Time(a.InvitedUntil),
	}
	switch {
	case a.Blocked:
		d.State = "blocked"
	case len(a.Methods) > 0:
		d.State = "active"
	case a.InvitedUntil.After(now):
		d.State = "invited"
	}
	return d
}

func (d Account) formatMethods() string { return cmp.Or(strings.Join(d.Methods, ","), "-") }

func (d Account) Render(p *Page) {
	var rows labeled
	rows.addIf(true, "name", "%s (person/%[1]s)", d.Name)
	rows.addIf(true, "role", "%s", d.Role)
	rows.addIf(true, "state", "%s", d.State)
	rows.addIf(len(d.Methods) > 0, "signs in with", "%s", d.formatMethods())
	rows.addIf(!time.Time(d.SignedInAt).IsZero(), "last sign-in", "%s", d.SignedInAt)
	rows.addIf(!time.Time(d.InvitedUntil).IsZero(), "invitation until", "%s", d.InvitedUntil)
	rows.addIf(true, "created", "%s by %s", d.At, d.By)
	p.Table(nil, rows)
}

// AccountList is the result of "account ls".
type AccountList struct {
	Kind  string    `json:"kind"`
	Items []Account `json:"items"`
	Next  string    `json:"next,omitempty"`
}

func (d AccountList) Render(p *Page) {
	Tabulate(p, d.Items, "NAME, ROLE, STATE, SIGNS IN WITH, LAST SIGN-IN", func(a Account) []string {
		return []string{a.Name, a.Role, a.State, a.formatMethods(), a.SignedInAt.String()}
	})
}
