package web

import (
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/login"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/web/session"
)

// blocks asks the console to block a principal, and reports whether the cluster then has a block.
func (b *browser) blocks(principal string) bool {
	b.post("/do/block", "who", principal, "confirm", "yes")
	return len(get(client.Collect(b.admin.Blocks(b.t.Context())))) > 0
}

func TestSessionEnds(t *testing.T) {
	s := start(t)
	b := s.browser()
	seed := b.enrol("ann")

	// A page that refreshes itself does not keep it alive.
	refresh := b.with("Sealmq-Refresh", "1")
	s.advance(session.Idle - time.Second)
	refresh.get("/nodes").is(http.StatusOK, "")
	s.advance(time.Second)
	refresh.get("/nodes").is(http.StatusUnauthorized, "signed out")
	b.get("/nodes").leadsTo("/signin?next=%2Fnodes")

	b.signIn("ann", seed).leadsTo("/")
	for passed := time.Duration(0); passed < session.Life; passed += 10 * time.Minute {
		if !b.signedIn() {
			t.Fatalf("a session in use has ended after %v", passed)
		}
		s.advance(10 * time.Minute)
	}
	if b.signedIn() {
		t.Fatal("a session has lasted for 8 hours")
	}

	// Signing out and signing in again both end the session on the server, not only in the browser.
	for _, end := range []func(){
		func() { b.post("/signout").leadsTo("/signin?done=out") }, func() { b.signIn("ann", seed).leadsTo("/") },
	} {
		cookie := b.signIn("ann", seed).Cookies()[0]
		copied := s.browser().with("Cookie", cookie.Name+"="+cookie.Value)
		if !copied.signedIn() {
			t.Fatal("the cookie does not work")
		}
		if end(); copied.signedIn() {
			t.Error("a copy of the cookie still works")
		}
	}
	for range session.MaxPerPerson {
		s.browser().signIn("ann", seed).leadsTo("/")
	}
	if b.signedIn() {
		t.Error("one person can have any number of sessions")
	}
}

func TestDangerousActionsNeedARecentSignIn(t *testing.T) {
	s := start(t)
	b := s.browser()
	seed := b.enrol("ann")
	newSeed, submit := b.passwordForm("")
	key := strings.Repeat("k", 43)
	s.advance(session.Recent)

	b.get("/me").is(http.StatusOK, "confirm that it is you")
	const again = "/signin?next=%2Fme&again=yes"
	submit("another password", newSeed.Code(s.now())).leadsTo(signInFor("/new/password"))
	b.post("/new/password/form").leadsTo(signInFor("/new/password"))
	b.get("/new/password").leadsTo(signInFor("/new/password"))
	b.post("/new/passkey/options").leadsTo(signInFor("/new/passkey"))
	b.post("/new/passkey", "ticket", "x", "response", "x").leadsTo(signInFor("/new/passkey"))
	b.post("/me/remove", "credential", "password").leadsTo(signInFor("/me/remove?credential=password"))
	b.get("/login?key=" + key).leadsTo("/signin?next=%2Flogin%3Fkey%3D" + key)
	b.post("/login", "key", key).leadsTo("/signin?next=%2Flogin%3Fkey%3D" + key)
	if b.blocks("shop") {
		t.Fatal("an old sign-in has changed access")
	}

	if page := b.get(again).is(http.StatusOK, "signed in as ann").text(); strings.Contains(page, "passkey") {
		t.Errorf("she is offered a method that she does not have: %s", page)
	}
	b.post("/signin/password", "name", "ann", "password", secret, "code", seed.Code(s.now()), "next", "/me").
		leadsTo("/me")
	if !b.blocks("shop") || !slices.Contains(s.acts("person/ann"), "block") {
		t.Errorf("the audit log has %q under her name", s.acts("person/ann"))
	}
}

func TestAccessEndsWithTheAccount(t *testing.T) {
	s := start(t)
	browsers := map[string]*browser{}
	for _, name := range []string{"removed", "reset", "demoted", "last"} {
		browsers[name] = s.browser()
		browsers[name].enrol(name)
	}
	browsers["blocked"] = s.browser()
	seed := browsers["blocked"].enrol("blocked")
	signedOut := func(name string) {
		t.Helper()
		harness.Eventually(s.t, name+" is signed out", func() bool {
			got := browsers[name].get("/access")
			if got.StatusCode == http.StatusOK {
				t.Fatalf("%s still sees: %s", name, got.text())
			}
			return got.StatusCode == http.StatusSeeOther
		})
	}
	must(s.admin.SetRole(t.Context(), "demoted", admin.Viewer))
	if browsers["demoted"].blocks("shop") {
		t.Error("a session keeps the role that it began with")
	}
	must(s.admin.RemoveAccount(t.Context(), "removed"))
	get(s.admin.ResetAccount(t.Context(), "reset"))
	_, _, err := s.admin.Block(t.Context(), "person/blocked")
	must(err)
	signedOut("removed")
	signedOut("reset")
	signedOut("blocked")
	browsers["blocked"].try("blocked", "guess", "1").is(http.StatusForbidden, wrong)
	browsers["blocked"].signIn("blocked", seed).is(http.StatusForbidden, "Your account is blocked")
	browsers["demoted"].get("/me").is(http.StatusOK, "with the role viewer")

	_, _, err = s.admin.Block(t.Context(), "issuer/web")
	must(err)
	signedOut("last")
	s.browser().try("last", secret, "1").is(http.StatusServiceUnavailable, "Nobody can sign in here")
	if _, err := s.tryStart("http://localhost:PORT", ""); !isConfigError(err, "does not accept issuer/web") {
		t.Errorf("a blocked issuer starts with: %v", err)
	}
}

func TestNodesJudgeTheAddressOfTheBrowser(t *testing.T) {
	s := start(t)
	invitation := s.invite("ann")
	_, _, err := s.admin.AddAddresses(t.Context(), admin.AddressChange{
		Subject: "person/ann", Ranges: []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")},
	})
	must(err)
	const refused = "may not connect from 192.0.2.1"
	b, key := s.browser(), newAuthenticator()
	b.createPasskey(key, invitation).is(http.StatusForbidden, refused)
	b.at("198.51.100.7").createPasskey(key, invitation).leadsTo("/")
	s.browser().usePasskey(key, "").is(http.StatusForbidden, refused)
	if acts := s.acts("person/ann"); slices.Contains(acts, "sign_in method=passkey") {
		t.Errorf("the audit log has a refused sign-in as a success: %q", acts)
	}
	for _, path := range []string{"/access", "/me"} {
		b.at("192.0.2.1").get(path).is(http.StatusForbidden, refused)
		b.at("198.51.100.8").get(path).is(http.StatusOK, "")
	}
}

func TestWithoutAQuorumOnlyThoseWhoAreSignedInSeeStatus(t *testing.T) {
	s := newFixture(t, 3).start("")
	ann, late := s.browser(), s.browser()
	var name string
	harness.Eventually(s.t, "somebody has enrolled between two elections", func() bool {
		name += "a"
		invitation := s.invite(name)
		form := ann.post("/new/password/form", "invitation", invitation)
		if form.StatusCode != http.StatusOK {
			return false
		}
		seed, submit := ann.fillIn(form, invitation)
		return submit(secret, seed.Code(s.now())).StatusCode == http.StatusSeeOther
	})
	s.cluster.Kill(s.cluster.Nodes()[1:]...)

	var review sync.WaitGroup
	review.Go(func() { s.review(t.Context()) })
	late.try(name, secret, "000000").is(http.StatusServiceUnavailable, "need a majority of its nodes")
	review.Wait()
	harness.Eventually(s.t, "she sees the nodes", func() bool {
		got := ann.get("/nodes")
		if got.StatusCode == http.StatusSeeOther {
			t.Fatal("she was signed out")
		}
		return got.StatusCode == http.StatusOK && strings.Contains(got.text(), s.cluster.Nodes()[0])
	})
	late.get("/livez").is(http.StatusOK, "ok")
}

func TestLoginCodeWorksOnceAndOnlyForItsKey(t *testing.T) {
	f := newFixture(t, 1)
	f.direct = true
	s := f.start("")
	b := s.browser()
	seed := b.enrol("ann")
	public, private, err := login.NewKey()
	must(err)
	code := func(key []byte) string {
		b.get(strings.TrimPrefix(login.Link(s.config.Site(), key), s.url)).is(http.StatusOK, "Show the code")
		return b.post("/login", "key", login.Fingerprint(key)).find(`id="code">([^<]+)`)
	}
	refused := func(what, code string, key []byte) {
		t.Helper()
		_, err := login.Exchange(t.Context(), s.config.Site(), code, key)
		if refusal, ok := errors.AsType[*login.Refusal](err); !ok || !strings.Contains(refusal.Title, "code is wrong") {
			t.Errorf("%s: %v", what, err)
		}
	}
	typed := code(public)
	other, _, _ := login.NewKey()
	refused("a click without the code", login.NewCode(), public)
	refused("another key", typed, other)
	grant := get(login.Exchange(t.Context(), s.config.Site(), strings.ToLower(typed), public))
	refused("a second use", typed, public)
	life := time.Until(grant.Until)
	if life > session.Life || life < session.Life-time.Hour || grant.Role != "operator" {
		t.Errorf("the certificate is for the role %q, and lasts for %v", grant.Role, life)
	}
	b.get("/me").is(http.StatusOK, "Command line · password")

	dir := filepath.Join(t.TempDir(), "login")
	for range 2 { // the second login replaces the first
		must(provision.CheckLoginDir(dir))
		file := get(provision.SaveLogin(dir, s.config.Site(), grant, private))
		c := s.cluster.Connect(client.FromContext(file))
		if c.Principal() != "person/ann" || provision.LoginURL(file) != s.url {
			t.Errorf("the context acts as %q, and is from %q", c.Principal(), provision.LoginURL(file))
		}
	}

	_, err = login.Exchange(t.Context(), s.config.Site(), code([]byte("no key")), []byte("no key"))
	if err == nil || !strings.Contains(err.Error(), "The key is not valid") {
		t.Errorf("a key that is none: %v", err)
	}
	typed = code(public)
	s.advance(session.Recent)
	refused("an old code", typed, public)
	b.signIn("ann", seed).leadsTo("/")
	typed = code(public)
	b.post("/signout")
	refused("the code of a session that has ended", typed, public)
}

func TestBadRequestsGetAClearPage(t *testing.T) {
	s := start(t)
	b := s.browser()
	seed := b.enrol("ann")
	b.with("Sec-Fetch-Site", "cross-site").post("/signout").is(http.StatusForbidden, "came from another site")
	b.with("Origin", "https://example.net").post("/me/clear").is(http.StatusForbidden, "came from another site")
	if got := b.with("Host", "example.net").get("/nodes"); got.StatusCode != http.StatusMisdirectedRequest {
		t.Errorf("another host name gets %d to %q", got.StatusCode, got.Header.Get("Location"))
	}
	b.get("/signout").is(http.StatusMethodNotAllowed, "")
	b.try("ann", strings.Repeat("x", 1025), "1").is(http.StatusBadRequest, "more than 1024 bytes")
	b.try("ann", strings.Repeat("x", 64<<10), "1").is(http.StatusRequestEntityTooLarge, "too large")
	b.post("/new/password", "ticket", "x", "password", secret, "code", "1").is(http.StatusBadRequest, "has expired")
	b.get("/signin?next="+url.QueryEscape("https://example.net")).is(http.StatusBadRequest, "a path of this site")
	b.get("/signin?next="+url.QueryEscape(`/\example.net`)).is(http.StatusBadRequest, "a path of this site")
	b.get("/login?key=cut-off").is(http.StatusBadRequest, "as sealmq login has printed it")
	if !b.signedIn() {
		t.Fatal("a bad request has ended the session")
	}
	s.advance(time.Minute)
	b.post("/signin/password", "name", "ann", "password", secret, "code", seed.Code(s.now()), "next", "//example.net").
		leadsTo("//example.net")
}
