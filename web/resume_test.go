package web

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/web/session"
)

func signInFor(destination string) string { return "/signin?next=" + url.QueryEscape(destination) }

// destination follows a redirect to the sign-in page, and returns where the forms of that page lead.
func (b *browser) destination(a answer) string {
	b.t.Helper()
	signIn := get(a.is(http.StatusSeeOther, "").Location())
	return b.get(signIn.RequestURI()).is(http.StatusOK, "").find(`name="next" value="([^"]+)`)
}

// sampleOf returns a valid value of a field. Only that of a secret is "private".
func sampleOf(t *testing.T, f page.Field) string {
	if f.Kind != page.Closed {
		return "private"
	}
	first, _, _ := strings.Cut(strings.TrimPrefix(f.Expected, "one of "), ",")
	for _, value := range []string{
		"a/b:c@d *>", "a/b", "10.0.0.0/8", "shop", "7", "A", "a=b", "1-2", "0123456789abcdef",
		"2020-01-31T18:00", "/nodes?q=a", first, strings.Repeat("k", 43),
	} {
		if len(value) <= f.Max && f.Valid(value) {
			return value
		}
	}
	t.Fatalf("there is no sample for the field %s, which must be %s", f.Name, f.Expected)
	return ""
}

func TestEveryRouteKeepsItsDestination(t *testing.T) {
	s := start(t)
	b := s.browser()
	public := regexp.MustCompile(`^/(assets/|signin|signout|invite|login/|api/)`)
	for _, route := range s.site.Routes() {
		if public.MatchString(route.Path) {
			continue
		}
		path, sent, want := route.Path, url.Values{}, url.Values{}
		for _, f := range route.Fields {
			value, variable := sampleOf(t, f), "{"+f.Name+"}"
			switch {
			case strings.Contains(path, variable):
				path = strings.Replace(path, variable, value, 1)
			case f.Name != "invitation": // An invitation replaces the session.
				sent.Set(f.Name, value)
				isDraft := route.Method == http.MethodPost && strings.HasPrefix(path, "/inbox") && f.Name != "to" &&
					f.Name != "back"
				if f.Kind == page.Closed && f.Name != "confirm" && !isDraft {
					want.Set(f.Name, value)
				}
			}
		}
		var refused answer
		if route.Method == http.MethodPost {
			refused = b.do(route.Method, path, sent)
		} else {
			refused = b.get(path + "?" + sent.Encode() + "&utm=[a|b]" + strings.Repeat("x", 4000))
		}
		next := get(url.Parse(b.destination(refused)))
		wantPath := strings.TrimSuffix(strings.TrimSuffix(path, "/options"), "/form")
		if next.Path != wantPath || next.Query().Encode() != want.Encode() {
			t.Errorf("%s %s leads to %s, want the query %s", route.Method, route.Path, next, want.Encode())
		}
	}
}

func TestClickIsConfirmedAfterEachWayOfSigningIn(t *testing.T) {
	s, p := startWithProvider(t, "")
	seed, key := s.browser().enrol("ann"), newAuthenticator()
	s.browser().createPasskey(key, s.invite("bob")).leadsTo("/")
	p.signIn(s.browser(), s.invite("cy"), "1001", nil).leadsTo("/")
	var ranges []string
	for i := range 100 {
		ranges = append(ranges, fmt.Sprintf("2001:db8:%x::/48", 0x1000+i))
	}
	for _, signIn := range map[string]func(b *browser, next string) answer{
		"password": func(b *browser, next string) answer {
			s.advance(30 * time.Second)
			wrong := b.post("/signin/password", "name", "ann", "password", "guess", "code", "1", "next", next)
			return b.post("/signin/password", "name", "ann", "password", secret, "code", seed.Code(s.now()),
				"next", wrong.find(`name="next" value="([^"]+)`))
		},
		"passkey": func(b *browser, next string) answer {
			return b.post("/signin/passkey", append(b.assertion(key, ""), "next", next)...)
		},
		"provider": func(b *browser, next string) answer {
			_, back := p.visit(b, "", "1001", nil, "next", next)
			return b.get(back)
		},
	} {
		b := s.browser()
		for _, click := range []struct {
			question string
			form     []string
		}{
			{"Block shop?", []string{"/do/block", "who", "shop", "confirm", "yes"}},
			{ranges[99] + "?", []string{"/do/add-addresses", "who", "shop", "ranges", strings.Join(ranges, ", ")}},
			{"Clear the list of your sign-ins?", []string{"/me/clear"}},
		} {
			next := b.destination(b.post(click.form[0], click.form[1:]...))
			signIn(b, next).leadsTo(next)
			b.get(next).is(http.StatusOK, click.question)
			s.advance(session.Idle)
		}
	}
	if blocks := get(client.Collect(s.admin.Blocks(t.Context()))); len(blocks) > 0 {
		t.Errorf("a step was carried out unasked: %v", blocks)
	}
}

func TestAccountStepsAreConfirmed(t *testing.T) {
	s := start(t)
	b := s.browser()
	b.enrol("ann")
	b.createPasskey(newAuthenticator(), "", "label", "<Work>").leadsTo("/me?done=added")
	handle := handleIn(b.get("/me"))
	question := b.get("/me/remove?credential="+handle).is(http.StatusOK, "Remove the passkey “<Work>”?")
	b.get("/me/remove?credential=password").is(http.StatusOK, "Remove the password?")
	b.get("/me/remove?credential=gone").is(http.StatusNotFound, "no such credential")
	b.get("/me/clear").is(http.StatusOK, "Clear the list")
	b.get("/new/password").is(http.StatusOK, "Set a password")
	if label := b.get("/new/passkey?label=Home").find(`name="label" value="([^"]+)`); label != "Home" {
		t.Errorf("the new passkey is called %q", label)
	}
	if c := s.account("ann").Credentials; len(c.Passkeys) != 1 || c.Password == nil || len(c.SignIns) == 0 {
		t.Fatal("a question has changed the account")
	}
	b.post(question.find(`action="([^"]+)`), "credential", handleIn(question)).leadsTo("/me?done=removed")
}

func handleIn(a answer) string { return a.find(`name="credential" value="([^"]+)`) }

func TestFailedTripKeepsItsDestination(t *testing.T) {
	s, p := startWithProvider(t, "")
	const next = "/mailboxes?q=a,b"
	b := s.browser()
	keeps := func(a answer) {
		t.Helper()
		if got := a.find(`class="button" href="([^"]+)`); got != signInFor(next) {
			t.Errorf("%q leads on to %s", a.text(), got)
		}
	}
	asked, back := p.visit(b, "", "1001", nil, "next", next)
	keeps(b.get("/oidc/callback?error=access_denied&state=" + asked.Get("state")))
	keeps(b.get(back).is(http.StatusForbidden, "no account"))

	// A ticket from before a restart is as invalid as one that has expired.
	_, back = p.visit(b, "", "1001", nil, "next", next)
	cookies := b.client.Jar.Cookies(get(url.Parse(s.url)))
	cookie := cookies[slices.IndexFunc(cookies, func(c *http.Cookie) bool { return strings.Contains(c.Value, "/") })]
	s.advance(time.Hour)
	keeps(b.get(back).is(http.StatusBadRequest, "has expired"))

	ticket, _, _ := strings.Cut(cookie.Value, "/")
	forged := s.browser().with("Cookie", cookie.Name+"="+ticket+"/<script>").get(back)
	if got := forged.find(`class="button" href="([^"]+)`); got != "/signin" {
		t.Errorf("a forged destination leads on to %s", got)
	}
}

// One tab waits on the sign-in page. The person signs in from another, and reloads the first.
func TestWaitingTabReachesItsPage(t *testing.T) {
	s := start(t)
	b := s.browser()
	b.enrol("ann")
	const step = "/do/block?who=shop"
	b.get("/signin").leadsTo("/")
	for _, destination := range []string{"/nodes", "/me", step} {
		b.get(signInFor(destination)).leadsTo(destination)
	}
	s.advance(session.Recent)
	b.get(signInFor("/nodes")).leadsTo("/nodes")
	b.get(signInFor(step)).is(http.StatusOK, "Confirm that it is you")
	link := html.UnescapeString(b.get("/me").find(`href="([^"]+)">confirm that it is you`))
	b.get(link).is(http.StatusOK, "Confirm that it is you")
}
