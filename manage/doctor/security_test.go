package doctor

import (
	"errors"
	"io/fs"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

const allRisks = wire.RiskIssuerOnHost<<1 - 1

// secure returns the facts of a cluster in which a security audit finds nothing.
func secure() *Facts {
	f := healthy()
	f.Status.Backups.Verified.Time = f.Now
	for _, n := range f.Status.Nodes {
		n.Info.SetPosture(wire.Posture{Checked: allRisks, BuiltMillis: f.Now.UnixMilli()})
		f.Keys = append(f.Keys, admin.NodeKeys{Node: n.Node, Rotated: f.Now})
	}
	certified := &admin.Principal{Certificates: make([]admin.PrincipalCertificate, 1)}
	f.Security = &Security{
		Names: &Names{Key: [32]byte{1}, Services: []Service{
			{
				Name: "shop", Until: f.Now.AddDate(1, 0, 0), Enforces: true, issued: f.Now, root: [32]byte{1},
			},
		}},
		Read: true, Addresses: []admin.AddressRule{{Subject: ">"}, {Subject: "operator/admin"}},
		Principals: &admin.Principals{ByName: map[string]*admin.Principal{
			"shop": certified, "operator/admin": certified, "node/n1": certified, "gone": {},
		}},
	}
	return f
}

// Each case changes one fact of a secure cluster. The script security.txtar brings real states about.
func TestSecurityFindings(t *testing.T) {
	var f *Facts
	reports := func(change func(*wire.Posture)) {
		info := f.Status.Nodes[1].Info
		p := info.Posture()
		change(&p)
		info.SetPosture(p)
	}
	found := func(r wire.Risks) func() { return func() { reports(func(p *wire.Posture) { p.Found = r }) } }
	grant := func(subject, actions, resource string) func() {
		return func() {
			f.Security.Grants = []admin.Grant{{Subject: subject, Actions: strings.Fields(actions), Resource: resource}}
		}
	}
	old := healthy().Now.Add(-unusedAfter - time.Hour)
	account := func(a admin.Account) func() {
		return func() {
			a.Name, f.Web = "ann", &Web{}
			f.Security.Accounts = []admin.Account{a}
			f.Security.Addresses = append(f.Security.Addresses, admin.AddressRule{Subject: "person/ann"})
		}
	}
	provider := func(p WebProvider) func() { return func() { f.Web = &Web{RequireAuthTime: true, Provider: &p} } }
	active := account(admin.Account{Created: old, SignedIn: old.Add(2 * time.Hour)})
	certified := func(name string) func() {
		return func() { f.Security.Principals.ByName[name] = f.Security.Principals.ByName["shop"] }
	}
	const unchecked = "security_not_checked"
	for i, test := range []struct {
		want   string
		change func()
	}{
		{"", func() {}},
		{"ca_on_node", found(wire.RiskCAOnHost)},
		{"any_proxy", found(wire.RiskAnyProxy)},
		{"root_key_beside_data", found(wire.RiskRootKeyBesideData)},
		{"runs_as_root", found(wire.RiskRunsAsRoot)},
		{"unconfined", found(wire.RiskUnconfined)},
		{"classical_key_exchange", found(wire.RiskClassicalClients)},
		{"names_in_log", found(wire.RiskNamesInLog)},
		{"listener_open", found(wire.RiskClientOpen)},
		{"listener_open listener_open", found(wire.RiskPeerOpen | wire.RiskOperatorOpen)},
		{"build_old", func() { reports(func(p *wire.Posture) { p.BuiltMillis -= oldAfter.Milliseconds() + 1 }) }},
		{"not_checked", func() { reports(func(p *wire.Posture) { p.BuiltMillis = 0 }) }},
		{"versions_differ", func() { f.Status.Nodes[1].Version = "v0.2.0" }},
		{"data_keys_old", func() { f.Keys[1].Rotated = f.Now.Add(-oldAfter - time.Hour) }},
		{"backup_unverified", func() { f.Status.Backups.Verified.Time = time.Time{} }},
		{"backup_unverified", func() { f.Status.Backups.Verified.Time = f.Now.Add(-verifyWithin - time.Hour) }},
		{"", grant("shop", "manage send", "shop.>")},
		{"", grant(">", "send stat", ">")},
		{"grant_wide", grant("shop", "admin", ">")},
		{"grant_wide", grant("shop", "send receive", "*.>")},
		{"grant_wide", grant("*", "peek", "shop.orders")},
		{"", grant("*", "manage", wire.OwnName)},
		{"grant_unused", grant("gone", "send", "shop.orders")},
		{"", func() {
			grant("gone", "send", "shop.orders")()
			f.Security.Issued = map[string]time.Time{"gone": f.Now}
		}},
		{"no_address_rule", func() { f.Security.Addresses = f.Security.Addresses[:1] }},
		{"no_address_rule", func() { f.Security.Addresses[0].Subject = "apps.>" }},
		{"no_address_rule", func() { f.Security.Addresses[0].Ranges = []netip.Prefix{netip.MustParsePrefix("::/0")} }},

		{"names_unsigned", func() { f.Security.Names.Services[0].Enforces = false }},
		{"org_key_replaced", func() { f.Security.Names.Replaced = true }},
		{"org_key_replaced", func() { f.Security.Names.Key = [32]byte{2} }},
		{"names_unsigned", func() { f.Security.Names.Services[0].Until = time.Time{} }},
		{"titles_overlap", func() {
			f.Security.Names.Statements = []*org.Statement{
				{Kind: org.Name, Subject: "a"}, {Kind: org.Name, Subject: "b"},
				{Kind: org.Title, Subject: "a", Resource: ">"}, {Kind: org.Title, Subject: "b", Resource: ">"},
			}
		}},

		{"owners_overlap", func() {
			grant("shop", "manage", "orders.>")()
			f.Security.Names.Statements = []*org.Statement{{Kind: org.Title, Subject: "b.*", Resource: "orders.new.b"}}
		}},
		{"name_unknown", func() { f.Security.Quotas = []admin.Usage{{Owner: "gone", Quota: 1}} }},
		{"", func() {
			f.Security.Quotas = []admin.Usage{{Owner: "shop", Quota: 1}, {Owner: "x", Quota: 1, Default: true}}
		}},
		{"name_unknown", func() {
			f.Security.Names.Statements = []*org.Statement{{Kind: org.Title, Subject: "shpo", Resource: "shop.>"}}
		}},

		{"issuer_on_node", found(wire.RiskIssuerOnHost)},
		{"", active},
		{"account_unused", account(admin.Account{Created: old, SignedIn: old})},
		{"account_unused", account(admin.Account{Created: old, InvitedUntil: old})},
		{"", account(admin.Account{Created: old, InvitedUntil: old.Add(2 * unusedAfter)})},
		{"", account(admin.Account{Created: old, Blocked: true})},
		{"not_checked", func() { active(); f.Web = nil }},
		{"", func() { f.Web = &Web{Mode: "block"} }},
		{"web_would_not_start", func() { f.Web = &Web{Refusal: fs.ErrInvalid} }},
		{"web_secret_exposed", func() { f.Web = &Web{Exposed: []string{"web.key"}} }},
		{"web_file_unusable", func() { f.Web = &Web{Unusable: fs.ErrNotExist} }},
		{"firewall_detects_only", func() { f.Web = &Web{Mode: "detect"} }},
		{"firewall_skips_rules", func() { f.Web = &Web{Skip: []int{942100}} }},
		{"provider_unconfirmed", func() { f.Web = &Web{Provider: &WebProvider{RequireAMR: []string{"mfa"}}} }},
		{"provider_one_factor", func() { f.Web = &Web{RequireAuthTime: true, Provider: &WebProvider{}} }},
		{"provider_one_factor", provider(WebProvider{RequireAMR: []string{"pwd", "otp"}})},
		{"provider_one_factor", provider(WebProvider{RequireAMR: []string{"mfa", "unheard-of"}})},
		{"provider_one_factor", provider(WebProvider{RequireACR: []string{"1", "2"}})},
		{"provider_one_factor", provider(WebProvider{RequireACR: []string{"urn:okta:loa:1fa:any"}})},
		{"provider_one_factor", provider(WebProvider{RequireAMR: []string{"pwd"}, RequireACR: []string{"0"}})},
		{"", provider(WebProvider{RequireAMR: []string{"mfa", "otp", "hwk"}})},
		{"", provider(WebProvider{RequireAMR: []string{"pwd"}, RequireACR: []string{"urn:okta:loa:2fa:any"}})},
		{"", provider(WebProvider{RequireAMR: []string{"mfa"}, RequireACR: []string{"1"}})},
		// A pattern covers neither people nor issuers. A person counts by account, whether connected or not.
		{"no_address_rule", func() { active(); f.Security.Addresses = f.Security.Addresses[:2] }},
		{"no_address_rule", certified("issuer/web")},
		{"", certified("person/removed")},

		{unchecked, func() { reports(func(p *wire.Posture) { p.Checked &^= wire.RiskCAOnHost }) }},
		{unchecked, func() { f.Status.Nodes[1].Info.Options = nil }},
		{unchecked, func() { f.Keys[1].Err = errors.New("no answer") }},
		{unchecked, func() { f.Status.Backups = nil }},
		{unchecked, func() { f.Security = &Security{Err: errors.New("denied")} }},
		{unchecked + " " + unchecked, func() { f.Status, f.Security = nil, &Security{} }},
		{"", func() { found(allRisks)(); f.Security = nil }}, // Existing "doctor --strict" jobs must keep passing.
	} {
		f = secure()
		if test.change(); ids(Diagnose(f)) != test.want {
			t.Errorf("%d: found %+v, not %q", i, Diagnose(f), test.want)
		}
	}
}
