package machine

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
)

func prefixes(text string) (all []netip.Prefix) {
	for word := range strings.FieldsSeq(text) {
		all = append(all, netip.MustParsePrefix(word))
	}
	return all
}

func TestAddressRulesDecide(t *testing.T) {
	h := newControlHistory(t)
	put := func(subject, former, ranges string) *AddressPut {
		return &AddressPut{"operator/root", subject, prefixes(former), prefixes(ranges)}
	}
	h.apply(&Raise{levelAddresses - 1})
	h.want(CodeUnsupported, put("apps.a", "", "10.2.1.0/24"))
	h.apply(&Raise{levelAddresses})
	h.want(CodeOK, put("apps.a", "", "10.3.0.0/16"))
	h.want(CodeNotFound, put("apps.a", "", "10.2.1.0/24"))
	h.want(CodeOK, put("apps.a", "10.3.0.0/16", "10.2.1.0/24 10.9.0.0/16 2001:db8::/32"))
	h.want(CodeOK, put(">", "", "10.2.0.0/16 2001:db8::/32"))
	h.want(CodeOK, put(">", "10.2.0.0/16 2001:db8::/32", "10.2.0.0/16 2001:db8::/32"))
	h.want(CodeOK, put("operator/eve", "", "10.0.9.4/32"))
	h.want(CodeOK, put("operator/ada", "", "10.0.9.4/32"))
	h.want(CodeOK, put("operator/ada", "10.0.9.4/32", ""))
	events := strings.Join(h.events(), "\n")
	if strings.Count(events, "address_add") != 8 || strings.Count(events, "address_remove") != 2 {
		t.Errorf("the audit log has:\n%s", events)
	}
	for range 2 {
		for caller, want := range map[string]bool{
			"apps.a 10.2.1.7": true, "apps.a ::ffff:10.2.1.7": true, "apps.a 2001:db8::1%eth0": true,
			"apps.a 10.2.2.7": false, "apps.a 10.9.0.1": false, "apps.a 10.3.0.1": false, "apps.a unknown": false,
			"apps.b 10.2.2.7": true, "apps.b 10.3.0.1": false,
			"operator/eve 10.0.9.4": true, "operator/eve 10.2.1.7": false, "operator/ada 192.0.2.1": true,
		} {
			name, text, _ := strings.Cut(caller, " ")
			address, _ := netip.ParseAddr(text)
			d := Decide(h.c.Grants(), Caller{Principal: name, Address: address}, name, ActionStat, "box")
			if d.Allowed != want || !want && d.By != ByAddress {
				t.Errorf("%s: %+v", caller, d)
			}
		}
		h.open() // The rules come from the rows now.
	}
}

// The index must find exactly the rules that a scan with Matches finds.
func TestAddressRulesAgainstTheirDefinition(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	name := func(tokens ...string) string {
		words := make([]string, 1+r.IntN(3))
		for i := range words {
			words[i] = tokens[r.IntN(len(tokens))]
		}
		return strings.Join(words, ".")
	}
	refused := 0
	for range 5000 {
		var rules AddressRules
		for range r.IntN(5) {
			subject := name("a", "b", "*") + []string{"", ".>"}[r.IntN(2)]
			ranges := prefixes(fmt.Sprintf("10.%d.0.0/16", r.IntN(2)))
			rules = rules.With(storage.AddressRule{Subject: subject, Ranges: ranges})
		}
		who := Caller{Principal: name("a", "b", "operator/a"), Address: netip.MustParseAddr("10.0.0.1")}
		want := slices.ContainsFunc(rules.Sorted(), func(rule *storage.AddressRule) bool {
			service := !strings.Contains(who.Principal, "/")
			return service && schema.Matches(rule.Subject, who.Principal) && !rule.Ranges[0].Contains(who.Address)
		})
		if got := rules.Against(who) != nil; got != want {
			t.Fatalf("%s is refused: %v, by %v", who.Principal, got, rules.bySubject)
		} else if got {
			refused++
		}
	}
	if refused < 100 {
		t.Errorf("only %d callers were refused", refused)
	}
}

func BenchmarkAddressRules(b *testing.B) {
	var rows []storage.AddressRule
	for i := range 1000 {
		rows = append(rows, storage.AddressRule{Subject: fmt.Sprintf("team%d.>", i), Ranges: prefixes("10.0.0.0/8")})
	}
	rules, who := newAddressRules(rows), Caller{Principal: "team7.shop", Address: netip.MustParseAddr("10.0.0.1")}
	for b.Loop() {
		if rules.Against(who) != nil {
			b.Fatal("refused")
		}
	}
}
