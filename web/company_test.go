package web

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/web/session"
)

func (a answer) failureID() string {
	a.t.Helper()
	return a.find(`Id: (?:<[^>]+>)?([A-Z2-7]{10})`)
}

// explains checks that the line of the log with the id of a page has a cause.
func (s *site) explains(a answer, cause string) {
	s.t.Helper()
	line := regexp.MustCompile(".*id=" + a.failureID() + ".*").FindString(s.output.String())
	if !strings.Contains(line, cause) || !strings.Contains(line, "address=192.0.2.1") {
		s.t.Errorf("want %q in the line %q", cause, line)
	}
}

func TestInvitationEndsWithItsInviter(t *testing.T) {
	s := start(t)
	ann := s.browser()
	ann.enrol("ann")
	done := ann.post("/do/invite", "who", "newhire", "role", "operator").Header.Get("Location")
	code := ann.get(done).find(`#(newhire\.\w+)`)
	seed, submit := s.browser().passwordForm(code)
	must(s.admin.RemoveAccount(t.Context(), "ann"))
	submit(secret, seed.Code(s.now())).is(http.StatusForbidden, "This invitation is not valid")
}

func TestNewConfigurationDemandsAuthTime(t *testing.T) {
	if f := newFixture(t, 1); !strings.Contains(string(get(os.ReadFile(f.path("web.toml")))), "\n"+demandAuthTime) {
		t.Error("the setting is missing")
	}
}

const demandAuthTime = "require_auth_time = true"

func TestProviderMustProveTimeAndSecondFactor(t *testing.T) {
	s, p := startWithProvider(t, demandAuthTime, `require_amr = ["mfa", "hwk"]`, `require_acr = ["2", "3"]`,
		`parameters.scope = "openid email"`)
	with := func(name string, value any) map[string]any {
		claims := map[string]any{"amr": []string{"pwd", "mfa"}, "acr": "2", "azp": "mq"}
		claims[name] = value
		return claims
	}
	b, invitation := s.browser(), s.invite("ann")
	for _, name := range []string{"amr", "acr"} {
		for _, value := range []any{nil, "1", []string{"pwd"}, map[string]int{"mfa": 2}} {
			page := p.signIn(b, invitation, "1001", with(name, value))
			s.explains(page.is(http.StatusForbidden, "second factor"), "require_"+name)
		}
	}
	old := with("auth_time", s.now().Unix()-30*24*3600)
	s.explains(p.signIn(b, invitation, "1001", old), "720h")
	old["iat"] = 0
	s.explains(p.signIn(b, invitation, "1001", old), "720h")

	p.signIn(b, invitation, "1001", with("auth_time", nil)).leadsTo("/")
	for _, value := range []any{nil, "now", s.now().UnixMilli()} {
		s.explains(p.signIn(b, "", "1001", with("auth_time", value)), "no valid auth_time")
		b.post("/me/clear").leadsTo("/signin?next=%2Fme%2Fclear")
	}
	asked, back := p.visit(b, "", "1001", with("amr", "hwk"))
	if asked.Get("acr_values") != "2 3" || asked.Get("scope") != "openid email" {
		t.Errorf("the request to the provider is %v", asked)
	}
	b.get(back).leadsTo("/")
	b.post("/me/clear").leadsTo("/me?done=cleared")
}

func TestEachFailureHasAnIDAndACause(t *testing.T) {
	s, p := startWithProvider(t, "")
	b := s.browser()
	s.invite("ann")
	s.explains(b.with("Host", "127.0.0.1:8080").get("/").is(http.StatusMisdirectedRequest, "127.0.0.1:8080"),
		"must be "+s.config.Site().Host)
	s.explains(b.get("/oidc/callback?error=access_denied&error_description=Not%0Aassigned"), "assigned")
	_, back := p.visit(b, "", "1001", nil)
	s.explains(b.get(strings.Replace(back, "code=", "code=x", 1)), "No code … for …")
	s.explains(s.browser().get(back), "cookie is missing")
	s.explains(b.get(back), "no account is bound")
	s.explains(p.signIn(b, "", "1001", map[string]any{"nonce": "other"}), "another nonce")
	s.explains(b.try("ann", "guess", "123456"), "account=ann")
	s.explains(b.post("/invite/open", "invitation", "ann.guess"), "the invitation is wrong")
	s.explains(b.with("Origin", "https://example.net").post("/signout"), "another site")
}

func TestOrdinaryRequestsAreAccepted(t *testing.T) {
	s, p := startWithProvider(t, "")
	b := s.browser()
	b.get("/invite?utm_source=mail").is(http.StatusOK, "")
	b.get("/?iss="+url.QueryEscape(p.url)).is(http.StatusSeeOther, "")
	if to := b.post("/signin/provider", "next", "/do/purge").Header.Get("Refresh"); !strings.Contains(to, "=login") {
		t.Errorf("a protected step will need a second trip after %s", to)
	}
	for range 30 {
		p.visit(b, "", "1001", nil)
	}
	if n := len(b.client.Jar.Cookies(s.config.Site())); n > 15 {
		t.Errorf("abandoned trips have left %d cookies", n)
	}
	_, firstTab := p.visit(b, s.invite("ann"), "1001", nil)
	_, secondTab := p.visit(b, "", "1001", nil)
	b.get(firstTab).leadsTo("/")
	b.get(secondTab).leadsTo("/")
}

func TestProviderRecipesAreValid(t *testing.T) {
	load := func(text string) error {
		path := filepath.Join(t.TempDir(), "web.toml")
		must(os.WriteFile(path, []byte("url = 'http://localhost'\nlisten = 'localhost:80'\n"+text), 0o600))
		_, err := LoadConfig(path)
		return err
	}
	for _, page := range []string{"reference/web.md", "operating/console.md"} {
		blocks := strings.Split(string(get(os.ReadFile("../docs/"+page))), "```toml\n")[1:]
		if len(blocks) == 0 {
			t.Errorf("%s has no recipe", page)
		}
		for _, block := range blocks {
			recipe, _, _ := strings.Cut(block, "```")
			if strings.HasPrefix(recipe, "listen") {
				continue // The browser tests run the recipe for nginx.
			}
			if err := load(recipe); err != nil {
				t.Errorf("%s: %v", page, err)
			}
		}
	}
	for line, want := range map[string]string{
		"require_amr = []": "at least one", "require_acr = ['1 2']": "without spaces",
		"parameters.nonce = 'x'": "cannot be changed", "parameters.scope = 'email'": "must include openid",
		"parameters.acr_values = '2'": "require_acr", demandAuthTime: "above [provider]",
	} {
		if err := load("[provider]\nissuer = 'https://a.test'\nclient_id = 'a'\n" + line); !isConfigError(err, want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

func TestManualHasTheLifeOfASession(t *testing.T) {
	manual := string(get(os.ReadFile("../docs/operating/console.md")))
	for _, want := range []string{
		fmt.Sprintf("| %v minutes without a click, and %v hours", session.Idle.Minutes(), session.Life.Hours()),
		fmt.Sprintf("| %v minutes |", session.Recent.Minutes()),
	} {
		if !strings.Contains(manual, want) {
			t.Errorf("the manual lacks %q", want)
		}
	}
}
