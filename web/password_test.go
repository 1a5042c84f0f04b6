package web

import (
	"encoding/base32"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/web/password"
)

// secret would be refused by the firewall's rules, if they saw it.
const secret = "' or 1=1 -- <script>alert(1)</script> ../../etc/passwd"

// passwordForm opens the form for a new password. Without an invitation, it is for the person who is signed in.
func (b *browser) passwordForm(invitation string) (seed password.Seed, submit func(typed, code string) answer) {
	b.t.Helper()
	return b.fillIn(b.post("/new/password/form", "invitation", invitation), invitation)
}

func (b *browser) fillIn(form answer, invitation string) (seed password.Seed, submit func(typed, code string) answer) {
	b.t.Helper()
	seed = get(base32.StdEncoding.DecodeString(strings.ReplaceAll(form.find(`id="seed">([^<]+)`), " ", "")))
	return seed, func(typed, code string) answer {
		return b.post("/new/password", "invitation", invitation, "ticket", form.find(`name="ticket" value="([^"]+)`),
			"password", typed, "repeated", typed, "code", code)
	}
}

// enrol creates an operator with a password, and leaves the browser signed in.
func (b *browser) enrol(name string) password.Seed {
	b.t.Helper()
	seed, submit := b.passwordForm(b.invite(name))
	submit(secret, seed.Code(b.now())).leadsTo("/")
	return seed
}

func (b *browser) try(name, typed, code string) answer {
	return b.post("/signin/password", "name", name, "password", typed, "code", code)
}

// signIn waits for the next code, and uses it.
func (b *browser) signIn(name string, seed password.Seed) answer {
	b.advance(30 * time.Second)
	return b.try(name, secret, seed.Code(b.now()))
}

func (f *fixture) wrongCode(seed password.Seed) string {
	for n := 0; ; n++ {
		code := fmt.Sprintf("%06d", n)
		if _, right := seed.Match(code, f.now()); !right {
			return code
		}
	}
}

const wrong = "The name, the password or the code is wrong"

func TestPasswordNeedsItsCode(t *testing.T) {
	s := start(t)
	seed, submit := s.browser().passwordForm(s.invite("ann"))
	submit(secret, s.wrongCode(seed)).is(http.StatusUnprocessableEntity, "The code is wrong")
	submit("elf Zeichén", seed.Code(s.now())).is(http.StatusUnprocessableEntity, "at least 12 characters")
	if m := s.account("ann").Methods; m != 0 {
		t.Fatalf("an unfinished form has stored the methods %v", m.Names())
	}
	submit(secret, seed.Code(s.now())).leadsTo("/")

	b := s.browser()
	s.advance(30 * time.Second)
	b.try("ann", secret, "").is(http.StatusBadRequest, "“code” is missing")
	b.try("ann", secret, s.wrongCode(seed)).is(http.StatusForbidden, wrong)
	b.try("ann", secret+"x", seed.Code(s.now())).is(http.StatusForbidden, wrong)
	if b.signedIn() {
		t.Fatal("one factor was enough")
	}
	code := seed.Code(s.now())
	b.try(" Person/Ann ", secret, code[:3]+" "+code[3:]).leadsTo("/")
	b.at("198.51.100.7").try("typed-password", secret, code).is(http.StatusForbidden, wrong)
	log := s.output.String()
	if strings.Contains(log, "alert") || strings.Contains(log, "typed-password") {
		t.Errorf("the log has a password: %s", log)
	}
	if strings.Count(log, "address=192.0.2.1 account=ann") != 2 || !strings.Contains(log, "address=198.51.100.7") {
		t.Errorf("the log does not have one line for each failed sign-in: %s", log)
	}
}

func TestCodeWorksOnceAtAllReplicas(t *testing.T) {
	f := newFixture(t, 1)
	replicas := []*site{f.start(""), f.start("")}
	seed := replicas[0].browser().enrol("ann")
	replicas[1].browser().try("ann", secret, seed.Code(f.now())).is(http.StatusForbidden, "This code has been used")

	f.advance(30 * time.Second)
	var tries sync.WaitGroup
	var admitted atomic.Int32
	for i := range 6 {
		b := replicas[i%2].browser()
		tries.Go(func() {
			if b.try("ann", secret, seed.Code(f.now())).StatusCode == http.StatusSeeOther {
				admitted.Add(1)
			}
		})
	}
	if tries.Wait(); admitted.Load() != 1 {
		t.Errorf("one code has signed in %d times", admitted.Load())
	}
}

func TestGuessingIsDelayedAndLocksNobodyOut(t *testing.T) {
	s := start(t)
	ann, key := s.browser(), newAuthenticator()
	seed := ann.enrol("ann")
	ann.createPasskey(key, "").leadsTo("/me?done=added")

	// A name that does not exist gets the same answers.
	stranger := s.browser().at("198.51.100.1")
	ids, formIDs := map[string]bool{}, regexp.MustCompile(`name="once" value="\w+"`)
	for i := range 7 {
		known, unknown := stranger.try("ann", "guess", s.wrongCode(seed)), stranger.try("bob", "guess", "123456")
		for _, a := range []*answer{&known, &unknown} {
			id := a.failureID()
			if ids[id] {
				t.Fatalf("try %d repeats an id, which can tell the names apart", i)
			}
			ids[id] = true
			a.body = formIDs.ReplaceAllString(strings.ReplaceAll(a.body, id, ""), "")
		}
		if known.StatusCode != unknown.StatusCode || known.body != strings.ReplaceAll(unknown.body, `"bob"`, `"ann"`) {
			t.Fatalf("try %d tells the names apart:\n%s\n%s", i, known.text(), unknown.text())
		}
		if i < 5 {
			known.is(http.StatusForbidden, wrong)
		} else if known.is(http.StatusTooManyRequests, "Try again in 2 seconds").Header.Get("Retry-After") != "2" {
			t.Errorf("Retry-After is %q", known.Header.Get("Retry-After"))
		}
	}
	stranger.try("ann", secret, seed.Code(s.now().Add(30*time.Second))).is(http.StatusTooManyRequests, "")

	// Other names are of no use, and neither are other addresses of the same IPv6 network.
	for i := range 30 {
		stranger.at(fmt.Sprintf("2001:db8::%d", i+1))
		stranger.try(fmt.Sprint("name", i), "guess", "1").is(http.StatusForbidden, "")
	}
	stranger.at("2001:db8::99").try("another", "guess", "1").is(http.StatusTooManyRequests, "")
	s.browser().at("2001:db8::99").usePasskey(key, "").leadsTo("/")

	// Guesses from many networks do not delay her.
	for i := range 40 {
		stranger.at(fmt.Sprint("203.0.113.", i)).try("ann", "guess", s.wrongCode(seed)).is(http.StatusForbidden, wrong)
	}
	s.browser().try("ann", secret, seed.Code(s.now().Add(30*time.Second))).leadsTo("/")
	s.advance(30 * time.Second)

	// Whoever has her password cannot guess codes from many networks, and does not learn that the password is right.
	for i := range 5 {
		stranger.at(fmt.Sprint("203.0.113.", 100+i))
		stranger.try("ann", secret, s.wrongCode(seed)).is(http.StatusForbidden, wrong)
	}
	stranger.at("203.0.113.200")
	stranger.try("ann", secret, seed.Code(s.now().Add(30*time.Second))).is(http.StatusForbidden, wrong)
	s.browser().usePasskey(key, "").leadsTo("/")
	s.browser().signIn("ann", seed).leadsTo("/")
}

func TestAuditLogHasSignInsAndOnlyCountsFailures(t *testing.T) {
	s := start(t)
	ann, key := s.browser(), newAuthenticator()
	seed := ann.enrol("ann")
	for range 4 {
		s.browser().try("ann", "guess", s.wrongCode(seed)).is(http.StatusForbidden, wrong)
	}
	s.browser().post("/invite/open", "invitation", "ann.guess").is(http.StatusForbidden, "not valid")
	ann.createPasskey(key, "").leadsTo("/me?done=added")
	ann.usePasskey(key, "").leadsTo("/")
	seed, submit := ann.passwordForm("")
	submit("twelve chars", seed.Code(s.now())).leadsTo("/me?done=replaced")
	ann.post("/me/remove", "credential", "password").leadsTo("/me?done=removed")

	want := []string{
		"enrol method=password", "credential_add method=passkey", "sign_in method=passkey",
		"credential_replace method=password", "credential_remove method=password",
	}
	if got := s.acts("person/ann"); !slices.Equal(got, want) {
		t.Errorf("the audit log has %q, want %q", got, want)
	}
	// The nodes write the first count of an hour at once, and the rest as one event when the hour is over.
	harness.Eventually(s.t, "the failures are counted", func() bool {
		return s.pages.Refused.Load() == 0 && slices.Contains(s.acts("issuer/web"), "refused sign-in")
	})
	if got := s.acts("issuer/web"); len(got) > 3 {
		t.Errorf("five failures and the URL have caused the events %q", got)
	}
}
