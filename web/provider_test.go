package web

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// fakeProvider is a provider that can misbehave. The browser tests use a real one.
type fakeProvider struct {
	url string

	mu            sync.Mutex
	key, signWith *ecdsa.PrivateKey
	down          bool
	requests      int
	grants        map[string]grant
}

type grant struct {
	challenge string
	claims    map[string]any
}

func startWithProvider(t *testing.T, settings string, ofProvider ...string) (*site, *fakeProvider) {
	f, p := newFixture(t, 1), &fakeProvider{grants: map[string]grant{}}
	p.rotate()
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	p.url = server.URL
	f.write("provider.secret", "s3cret\n")
	return f.start(fmt.Sprintf("%s\n[provider]\nname = \"Acme\"\nissuer = %q\nclient_id = \"mq\"\n"+
		"client_secret_file = \"provider.secret\"\n%s", settings, p.url, strings.Join(ofProvider, "\n"))), p
}

func (p *fakeProvider) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *fakeProvider) rotate() {
	p.key = newAuthenticator().key
	p.signWith = p.key
}

func keyID(k *ecdsa.PrivateKey) string { return b64(get(k.PublicKey.Bytes())[:9]) }

func (p *fakeProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests++
	w.Header().Set("Content-Type", "application/json")
	answer, point := json.NewEncoder(w), get(p.key.PublicKey.Bytes())
	g, verifier := p.grants[r.FormValue("code")], sha256.Sum256([]byte(r.FormValue("code_verifier")))
	switch _, secret, _ := r.BasicAuth(); {
	case p.down:
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path == "/keys":
		answer.Encode(map[string]any{"keys": []map[string]string{
			{"kty": "EC", "crv": "P-256", "kid": keyID(p.key), "x": b64(point[1:33]), "y": b64(point[33:])},
		}})
	case r.URL.Path != "/token":
		answer.Encode(map[string]any{
			"issuer": p.url, "authorization_endpoint": p.url + "/auth", "token_endpoint": p.url + "/token",
			"jwks_uri": p.url + "/keys", "id_token_signing_alg_values_supported": []string{"ES256"},
		})
	case secret != "s3cret" || g.challenge != b64(verifier[:]):
		w.WriteHeader(http.StatusBadRequest)
		answer.Encode(map[string]string{
			"error": "invalid_grant", "error_description": "No code " + r.FormValue("code") + " for s3cret",
		})
	default:
		signed := b64(fmt.Appendf(nil, `{"alg":"ES256","kid":%q}`, keyID(p.signWith))) + "." +
			b64(get(json.Marshal(g.claims)))
		sum := sha256.Sum256([]byte(signed))
		x, y, _ := ecdsa.Sign(rand.Reader, p.signWith, sum[:])
		signature := slices.Concat(x.FillBytes(make([]byte, 32)), y.FillBytes(make([]byte, 32)))
		answer.Encode(map[string]string{"access_token": "a", "id_token": signed + "." + b64(signature)})
	}
}

// visit goes to the provider, which confirms a subject. It returns the request and the path of the way back.
func (p *fakeProvider) visit(
	b *browser, invitation, subject string, claims map[string]any, fields ...string,
) (url.Values, string) {
	b.t.Helper()
	fields = append(fields, "invitation", invitation)
	page := b.post("/signin/provider", fields...).is(http.StatusOK, "Continue to Acme")
	if size := len(page.Header.Get("Set-Cookie")); size > 4096 {
		b.t.Errorf("browsers drop a cookie of %d bytes", size)
	}
	asked := get(url.Parse(strings.TrimPrefix(page.Header.Get("Refresh"), "0; url="))).Query()
	code, now := rand.Text(), b.now().Unix()
	g := grant{asked.Get("code_challenge"), map[string]any{
		"iss": p.url, "aud": "mq", "sub": subject, "nonce": asked.Get("nonce"), "iat": now, "exp": now + 60,
		"auth_time": now, "email": "ann@example.com",
	}}
	maps.Copy(g.claims, claims)
	p.change(func() { p.grants[code] = g })
	return asked, "/oidc/callback?session_state=x&code=" + code + "&state=" + asked.Get("state")
}

func (p *fakeProvider) signIn(b *browser, invitation, subject string, claims map[string]any) answer {
	b.t.Helper()
	_, back := p.visit(b, invitation, subject, claims)
	return b.get(back)
}

func TestProviderBindsTheSubject(t *testing.T) {
	s, p := startWithProvider(t, "")
	ann := s.browser()
	p.signIn(ann, "", "1001", nil).is(http.StatusForbidden, "You have no account here")
	p.signIn(ann, s.invite("ann"), "1001", nil).leadsTo("/")
	ann.get("/me").is(http.StatusOK, "person/ann")
	ann.post("/new/passkey/options").is(http.StatusConflict, "cannot have a passkey or a password")
	ann.post("/new/password/form").is(http.StatusConflict, "cannot have a passkey or a password")

	// The same e-mail address is of no use, and another one does no harm.
	p.signIn(s.browser(), "", "1002", nil).is(http.StatusForbidden, "You have no account here")
	p.signIn(s.browser(), "", "1001", map[string]any{"email": "new@example.com"}).leadsTo("/")

	invitation := s.invite("bob")
	p.signIn(s.browser(), invitation, "1001", nil).is(http.StatusConflict, "already have an account")
	p.signIn(s.browser(), invitation, "1002", nil).leadsTo("/")

	invitation = get(s.admin.ResetAccount(t.Context(), "ann")).Code
	p.signIn(s.browser(), "", "1001", nil).is(http.StatusForbidden, "You have no account here")
	p.signIn(s.browser(), invitation, "1001", nil).leadsTo("/")
}

func TestProviderFlowIsChecked(t *testing.T) {
	s, p := startWithProvider(t, `methods = ["provider"]`)
	invitation := s.invite("ann")
	if page := s.browser().post("/invite/open", "invitation", invitation).text(); strings.Contains(page, "assword") {
		t.Errorf("a method that is switched off is offered: %s", page)
	}
	s.browser().post("/new/password/form", "invitation", invitation).is(http.StatusNotFound, "")
	s.browser().post("/new/passkey/options", "invitation", invitation).is(http.StatusNotFound, "")
	p.signIn(s.browser(), invitation, "1001", nil).leadsTo("/")

	const refused = "has not confirmed the sign-in"
	b := s.browser()
	for _, claims := range []map[string]any{
		{"nonce": "other"}, {"aud": "other"}, {"iss": "https://login.example.net"}, {"exp": s.now().Unix() - 1},
		{"sub": ""}, {"aud": []string{"other", "mq"}, "azp": "other"},
	} {
		p.signIn(b, "", "1001", claims).is(http.StatusForbidden, refused)
	}
	asked, back := p.visit(b, "", "1001", nil)
	if asked.Get("code_challenge_method") != "S256" || asked.Get("redirect_uri") != s.url+"/oidc/callback" {
		t.Errorf("the request to the provider is %v", asked)
	}
	b.get(back+"x").is(http.StatusForbidden, refused)
	b.get(back+"&error=access_denied").is(http.StatusForbidden, refused)
	s.browser().get(back).is(http.StatusBadRequest, "in the browser that began it")

	// A stolen code is of no use in another flow, even if that has the right state and nonce.
	thief := s.browser()
	own, _ := p.visit(thief, "", "1002", nil)
	_, stolen := p.visit(b, "", "1001", map[string]any{"nonce": own.Get("nonce")})
	thief.get(stolen[:strings.Index(stolen, "&state=")]+"&state="+own.Get("state")).is(http.StatusForbidden, refused)

	p.change(func() { p.signWith = newAuthenticator().key })
	p.signIn(b, "", "1001", nil).is(http.StatusForbidden, refused)
	if b.signedIn() || thief.signedIn() {
		t.Fatal("a refused flow has signed in")
	}
	if log := s.output.String(); strings.Contains(log, "s3cret") || strings.Contains(log, "eyJ") {
		t.Errorf("the log has a secret or a token: %s", log)
	}
}

func TestProviderIsDownOrRotatesItsKeys(t *testing.T) {
	s, p := startWithProvider(t, "")
	b, invitation := s.browser(), s.invite("ann")
	p.change(func() { p.down = true })
	for range 10 {
		b.post("/signin/provider", "invitation", invitation).is(http.StatusBadGateway, "does not answer")
	}
	s.browser().enrol("bob")
	p.change(func() {
		if p.down = false; p.requests != 1 {
			t.Errorf("a provider that was down got %d requests", p.requests)
		}
	})
	s.advance(5 * time.Second)
	_, back := p.visit(b, invitation, "1001", nil)
	p.change(func() { p.down = true })
	b.get(back).is(http.StatusBadGateway, "does not answer")
	p.change(func() { p.down = false })
	p.signIn(b, invitation, "1001", nil).leadsTo("/")

	p.change(p.rotate)
	p.signIn(s.browser(), "", "1001", nil).leadsTo("/")

	// A key that the provider has withdrawn stops working, although no token has a new one.
	p.change(func() { p.key = newAuthenticator().key })
	s.advance(10 * time.Minute)
	p.signIn(s.browser(), "", "1001", nil).is(http.StatusForbidden, "has not confirmed")
}

func TestSessionAtTheProviderIsNotARecentSignIn(t *testing.T) {
	s, p := startWithProvider(t, "")
	b, earlier := s.browser(), map[string]any{"auth_time": s.now().Unix() - 3600}
	p.signIn(b, s.invite("ann"), "1001", earlier).leadsTo("/")
	b.post("/me/clear").leadsTo("/signin?next=%2Fme%2Fclear")
	asked, back := p.visit(b, "", "1001", earlier)
	if asked.Get("prompt") != "login" || asked.Get("max_age") != "300" {
		t.Errorf("the provider was not told to ask again: %v", asked)
	}
	b.get(back).is(http.StatusForbidden, "has not asked who you are")
	p.signIn(b, "", "1001", nil).leadsTo("/")
	b.post("/me/clear").leadsTo("/me?done=cleared")

	// Some providers never say when they have authenticated somebody.
	b, silent := s.browser(), map[string]any{"auth_time": nil}
	p.signIn(b, "", "1001", silent).leadsTo("/")
	b.post("/me/clear").leadsTo("/signin?next=%2Fme%2Fclear")
	p.signIn(b, "", "1001", silent).leadsTo("/")
	b.post("/me/clear").leadsTo("/me?done=cleared")
}
