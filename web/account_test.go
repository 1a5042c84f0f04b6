package web

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/wire"
)

func TestInvitationIsSpentOnlyByEnrolment(t *testing.T) {
	s := start(t)
	b := s.browser()
	b.get("/").leadsTo("/signin")
	b.try("admin", "admin", "000000").is(http.StatusForbidden, wrong)

	invitation := get(s.admin.AddAccount(t.Context(), "ann.lee", admin.Viewer))
	if len(invitation.Links) != 1 || invitation.Links[0] != s.url+"/invite#"+invitation.Code {
		t.Fatalf("the links are %q", invitation.Links)
	}
	for range 2 { // as a mail scanner might
		b.post("/invite/open", "invitation", " "+invitation.Links[0]).is(http.StatusOK, "Welcome, ann.lee")
		b.passkeyOptions("/new/passkey", "invitation", invitation.Code)
	}
	late, submitLate := s.browser().passwordForm(invitation.Code)
	b.createPasskey(newAuthenticator(), invitation.Code).leadsTo("/")
	b.get("/me").is(http.StatusOK, "with the role viewer")

	const invalid = "This invitation is not valid"
	submitLate(secret, late.Code(s.now())).is(http.StatusForbidden, invalid)
	old := s.invite("bob")
	_, other, _ := strings.Cut(s.invite("cy"), ".")
	fresh := get(s.admin.ResetAccount(t.Context(), "bob")).Code
	for _, code := range []string{invitation.Code, old, "bob." + other, "bob.", "ann.lee.", "no." + other, ".", "Ä"} {
		s.browser().post("/invite/open", "invitation", code).is(http.StatusForbidden, invalid)
	}
	s.advance(25 * time.Hour)
	s.browser().post("/invite/open", "invitation", fresh).is(http.StatusGone, "has expired")
}

// store changes the sealed part of an account, as a dishonest node could.
func (s *site) store(name string, event wire.AccountEvent, sealed []byte) {
	a := get(s.pages.Issuer.Accounts(s.t.Context(), &wire.AccountList{Only: name, Limit: 1})).Items[0]
	must(s.pages.Issuer.Store(s.t.Context(), &wire.AccountStore{
		Name: name, ID: a.ID, Version: a.Version, Event: event, Methods: wire.MethodPassword, Sealed: sealed,
	}))
}

func TestCredentialsAreBoundToTheirAccount(t *testing.T) {
	s := start(t)
	s.browser().enrol("ann")
	seed := s.browser().enrol("eve")
	eve := s.account("eve")
	for _, plain := range []string{"argon2id", "192.0.2.1", "seed"} {
		if bytes.Contains(eve.Sealed, []byte(plain)) {
			t.Errorf("the nodes can read %q", plain)
		}
	}
	s.store("ann", wire.EventNone, eve.Sealed)
	s.browser().signIn("ann", seed).is(http.StatusForbidden, wrong)
	s.browser().signIn("eve", seed).leadsTo("/")

	// Another key opens nothing, and the log says what to do.
	s.write("other.key", strings.Repeat("ab", 32))
	lost := s.start(`key_file = "other.key"`)
	if log := lost.output.String(); !strings.Contains(log, "web.key does not open an account") {
		t.Errorf("the log has: %s", log)
	}
	lost.browser().signIn("eve", seed).is(http.StatusForbidden, wrong)

	get(s.admin.ResetAccount(t.Context(), "eve"))
	s.store("eve", wire.EventEnrol, eve.Sealed)
	s.browser().signIn("eve", seed).is(http.StatusForbidden, wrong)
}

// repeating sends every change twice, as the client does when a reply is lost.
type repeating struct{ account.Cluster }

func (r repeating) Store(ctx context.Context, m *wire.AccountStore) error {
	must(r.Cluster.Store(ctx, m))
	return r.Cluster.Store(ctx, m)
}

func TestUpdateKeepsTheRulesAndHappensOnce(t *testing.T) {
	s := start(t)
	s.browser().enrol("ann")
	store := account.Store{Cluster: repeating{s.pages.Issuer}, Key: s.pages.Accounts.Key}
	update := func(change func(*account.Credentials)) error {
		_, err := store.Update(t.Context(), account.Change{Name: "ann", ID: s.account("ann").ID,
			Apply: func(a *account.Account) error { change(&a.Credentials); return nil }})
		return err
	}
	if err := update(func(c *account.Credentials) { c.Generation++ }); err != nil {
		t.Errorf("a change whose reply was lost has failed: %v", err)
	}
	if n := s.account("ann").Credentials.Generation; n != 1 {
		t.Errorf("the change was made %d times", n)
	}
	err := update(func(c *account.Credentials) { c.Provider = &account.Subject{} })
	if !errors.Is(err, account.ErrMixed) {
		t.Errorf("a provider beside a password: %v", err)
	}
}

func TestAddressesAreKeptOnlyInTheLastSignIns(t *testing.T) {
	s := start(t)
	b, key := s.browser().at("198.51.100.200"), newAuthenticator()
	b.createPasskey(key, s.invite("ann")).leadsTo("/")
	b.get("/me").is(http.StatusOK, "198.51.100.200")
	for i := range account.MaxSignIns {
		b.at(fmt.Sprint("198.51.100.", i+1)).usePasskey(key, "").leadsTo("/")
	}
	if page := b.get("/me").text(); strings.Count(page, "198.51.100.") != 20 || strings.Contains(page, ".200") {
		t.Errorf("the page does not have exactly the last 20: %s", page)
	}
	b.post("/me/clear").leadsTo("/me?done=cleared")
	kept := fmt.Sprint(s.account("ann").Credentials, s.output.String(),
		get(s.admin.AuditLog(t.Context(), 0, time.Time{})))
	if strings.Contains(kept, "198.51.100.") {
		t.Errorf("an address is left: %s", kept)
	}
}
