package web

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

// generator makes up what people choose. Half of its words are ones that rules look for.
type generator struct{ *rand.Rand }

func (g generator) pick(words string) string {
	all := strings.Fields(words)
	return all[g.IntN(len(all))]
}

func (g generator) text(letters string, length int) string {
	from, text := []rune(letters), make([]rune, length)
	for i := range text {
		text[i] = from[g.IntN(len(from))]
	}
	return string(text)
}

func (g generator) word() string {
	const letters = "abcdefghijklmnopqrstuvwxyz0123456789"
	if g.IntN(2) == 0 {
		return g.text(letters, 1) + g.text(letters+"-_", g.IntN(10))
	}
	return g.pick("user profile billing log etc passwd env git config bak sql union select drop script java lang " +
		"runtime exec php system bash history htaccess constructor prototype localhost aws credentials ssh id_rsa")
}

func (g generator) name() string {
	name := g.word()
	for range g.IntN(4) {
		name += "." + g.word()
	}
	return name
}

func (g generator) pattern() string {
	return fmt.Sprintf(g.pick("%s %s.> %s.* *.%s *.%s.> %s.*.*"), g.name())
}

func (g generator) password() string {
	if g.IntN(2) == 0 {
		return g.text("abcdefXYZ0123456789 !\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~äß東🔑", 12+g.IntN(53))
	}
	return g.word() + g.pick(`'or'1'='1 ;ls| <script> ../../ ${jndi: $(id) \u0041 %00 <?php`) + " horse " + g.name()
}

// The routes check the session after the firewall, so a request without one shows whether it would have passed.
func TestFirewallPassesPasswordsNamesAndPatterns(t *testing.T) {
	s := start(t)
	b, g := s.browser(), generator{rand.New(rand.NewPCG(1, 2))}
	passes := func(a answer, values ...string) {
		t.Helper()
		if a.StatusCode != http.StatusSeeOther {
			t.Fatalf("%s with %q: %d %s\n%s", a.Request.URL.Path, values, a.StatusCode, a.text(), s.output.String())
		}
	}
	passwords, names, patterns := url.Values{}, url.Values{}, url.Values{}
	next := func(kept url.Values, value string) string {
		if len(kept["v"]) < 100 {
			kept.Add("v", value)
		}
		return value
	}
	for i := range 500 {
		first, second := next(passwords, g.password()), g.password()
		passes(b.post("/new/password", "ticket", "x", "code", "1", "password", first, "repeated", second),
			first, second)

		name, other := next(names, g.name()), g.name()
		subject, resource := next(patterns, g.pattern()), g.pattern()
		from := b.with("Referer", s.url+"/mailboxes/"+other)
		passes(from.post("/do/grant", "who", subject, "on", resource, "may", "send"), subject, resource)
		switch i % 5 {
		case 0:
			passes(from.get("/mailboxes/"+name), name)
		case 1:
			passes(from.get("/mailboxes?"+url.Values{"q": {resource}, "after": {name}}.Encode()), resource, name)
		case 2:
			passes(from.post("/do/purge", "mailbox", name, "confirm", other), name, other)
		case 3:
			passes(from.get("/audit?"+url.Values{"by": {"person/" + other}, "mailbox": {name}}.Encode()), name, other)
		case 4:
			b.at(fmt.Sprint("192.0.2.", i/5)) // Failures from one address would be delayed.
			b.post("/signin/password", "name", name, "password", first, "code", "123456").
				is(http.StatusForbidden, wrong)
		}
	}
	for kind, values := range map[string]url.Values{"passwords": passwords, "names": names, "patterns": patterns} {
		if s.firewall.Inspect(httptest.NewRequest("GET", "/", nil), values) == "" {
			t.Errorf("the rules do not object to any of the %s, so this test proves nothing", kind)
		}
	}
}

func TestFirewallChecksInOrderAndExplains(t *testing.T) {
	s := newFixture(t, 1).start("allow = ['192.0.2.0/24']")
	b := s.browser().with("User-Agent", "<script>alert('hunter2')</script>")
	explained := func(a answer, line string) {
		t.Helper()
		if id := a.find(`\b([A-Z2-7]{10})<`); !strings.Contains(s.output.String(), "id="+id+" "+line) {
			t.Errorf("the log does not explain %s:\n%s", id, s.output.String())
		}
	}
	explained(b.at("198.51.100.1").get("/none").is(http.StatusForbidden, "from your network"),
		`address=198.51.100.1 reason="the address is not in allow"`)
	b.at("192.0.2.1").get("/none").is(http.StatusNotFound, "")
	for _, text := range []string{"' OR 1=1 --", "<script>alert(1)</script>", "; cat /etc/passwd"} {
		b.get("/mailboxes?q="+url.QueryEscape(text)).is(http.StatusBadRequest, "must be a name")
	}
	if strings.Contains(s.output.String(), "rules=") {
		t.Errorf("the rule set has seen a request that the model refuses:\n%s", s.output.String())
	}
	explained(b.post("/signin/password", "name", "ann", "password", "hunter2", "code", "1").
		is(http.StatusForbidden, "firewall refused"), `address=192.0.2.1 route="POST /signin/password" rules="941`)
	if strings.Contains(s.output.String(), "hunter2") {
		t.Errorf("the log has a value:\n%s", s.output.String())
	}
}
