package web

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/go-webauthn/webauthn/protocol"
	"github.com/go-webauthn/webauthn/protocol/webauthncbor"

	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/ticket"
)

var b64 = base64.RawURLEncoding.EncodeToString

// authenticator holds one passkey. Tests set its flags and its counter as they like.
type authenticator struct {
	key        *ecdsa.PrivateKey
	id, handle []byte
	flags      protocol.AuthenticatorFlags
	counter    uint32
	origin     string // by default that of the site
	isUnsorted bool   // the first two fields of its public key are not in CBOR's canonical order
}

func newAuthenticator() *authenticator {
	return &authenticator{
		key: get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), id: []byte(rand.Text()),
		flags: protocol.FlagUserPresent | protocol.FlagUserVerified,
	}
}

type passkeyOptions struct {
	Ticket  string
	Options struct {
		Challenge        string
		User             struct{ ID string }
		AllowCredentials []struct{ ID string }
	}
}

func (b *browser) passkeyOptions(path string, fields ...string) (o passkeyOptions) {
	b.t.Helper()
	must(json.Unmarshal([]byte(b.post(path+"/options", fields...).is(http.StatusOK, "").body), &o))
	return o
}

func (a *authenticator) data(b *browser, kind, challenge string) (client, own []byte) {
	origin, host := b.url, sha256.Sum256([]byte(b.config.Site().Hostname()))
	if a.origin != "" {
		origin = a.origin
	}
	client = get(json.Marshal(map[string]string{"type": kind, "challenge": challenge, "origin": origin}))
	return client, binary.BigEndian.AppendUint32(append(host[:], byte(a.flags)), a.counter)
}

func (a *authenticator) credential(response map[string]string) string {
	return string(get(json.Marshal(map[string]any{
		"id": b64(a.id), "rawId": b64(a.id), "type": "public-key", "response": response,
	})))
}

func (b *browser) createPasskey(a *authenticator, invitation string, fields ...string) answer {
	b.t.Helper()
	o := b.passkeyOptions("/new/passkey", "invitation", invitation)
	a.handle = get(base64.RawURLEncoding.DecodeString(o.Options.User.ID))
	client, own := a.data(b, "webauthn.create", o.Options.Challenge)
	own[32] |= byte(protocol.FlagAttestedCredentialData)
	point := get(a.key.PublicKey.Bytes())
	public := get(webauthncbor.Marshal(map[int]any{1: 2, 3: -7, -1: 1, -2: point[1:33], -3: point[33:]}))
	if a.isUnsorted {
		public = slices.Concat(public[:1], public[3:5], public[1:3], public[5:])
	}
	own = binary.BigEndian.AppendUint16(append(own, make([]byte, 16)...), uint16(len(a.id)))
	own = slices.Concat(own, a.id, public)
	object := get(webauthncbor.Marshal(map[string]any{"fmt": "none", "attStmt": map[string]any{}, "authData": own}))
	return b.post("/new/passkey", append(fields, "invitation", invitation, "ticket", o.Ticket, "response",
		a.credential(map[string]string{"clientDataJSON": b64(client), "attestationObject": b64(object)}))...)
}

// assertion returns the form with which a passkey signs in.
func (b *browser) assertion(a *authenticator, name string) []string {
	b.t.Helper()
	o := b.passkeyOptions("/signin/passkey", "name", name)
	client, own := a.data(b, "webauthn.get", o.Options.Challenge)
	clientHash := sha256.Sum256(client)
	signed := sha256.Sum256(slices.Concat(own, clientHash[:]))
	return []string{"name", name, "ticket", o.Ticket, "response", a.credential(map[string]string{
		"clientDataJSON": b64(client), "authenticatorData": b64(own), "userHandle": b64(a.handle),
		"signature": b64(get(ecdsa.SignASN1(rand.Reader, a.key, signed[:]))),
	})}
}

func (b *browser) usePasskey(a *authenticator, name string) answer {
	b.t.Helper()
	return b.post("/signin/passkey", b.assertion(a, name)...)
}

func TestPasskeyMustProveItsUser(t *testing.T) {
	s := start(t)
	b, key, invitation := s.browser(), newAuthenticator(), s.invite("ann")
	unverified, elsewhere := *key, *key
	unverified.flags, elsewhere.origin = protocol.FlagUserPresent, "https://mq.example.net"
	b.createPasskey(&unverified, invitation).is(http.StatusForbidden, "has not checked who you are")
	b.createPasskey(&elsewhere, invitation).is(http.StatusForbidden, "not accepted")
	b.createPasskey(key, invitation).leadsTo("/")
	s.browser().createPasskey(newAuthenticator(), s.invite("bob")).leadsTo("/")

	b = s.browser()
	forged := *key
	forged.key = newAuthenticator().key
	b.usePasskey(&unverified, "").is(http.StatusForbidden, "has not checked who you are")
	b.usePasskey(&elsewhere, "").is(http.StatusForbidden, "not accepted")
	b.usePasskey(&forged, "").is(http.StatusForbidden, "not accepted")
	b.usePasskey(key, "bob").is(http.StatusForbidden, "not accepted")
	form := b.assertion(key, "")
	b.post("/signin/passkey", append(form[:4:4], "response", "{")...).is(http.StatusForbidden, "not accepted")
	b.post("/signin/passkey", append(b.assertion(key, "")[:4], form[4:]...)...).is(http.StatusForbidden, "not accepted")
	if b.signedIn() {
		t.Fatal("a refused passkey has signed in")
	}

	// The counter of this passkey stays 0, so only the ticket prevents a replay.
	b.post("/signin/passkey", form...).leadsTo("/")
	s.browser().post("/signin/passkey", form...).is(http.StatusBadRequest, "has expired")
	form = b.assertion(key, "")
	s.advance(ticket.Life)
	b.post("/signin/passkey", form...).is(http.StatusBadRequest, "has expired")
}

func TestAuthenticatorsDifferAndChange(t *testing.T) {
	s := start(t)
	b, key := s.browser(), newAuthenticator()
	key.isUnsorted = true
	b.createPasskey(key, s.invite("ann")).leadsTo("/")
	const eligible, backedUp = protocol.FlagBackupEligible, protocol.FlagBackupState
	for _, step := range []struct {
		what    string
		flags   protocol.AuthenticatorFlags
		counter uint32
		status  int
	}{
		{"a counter that stays 0", 0, 0, http.StatusSeeOther},
		{"a counter that begins to count", 0, 7, http.StatusSeeOther},
		{"a copy of a passkey that has no backup", 0, 7, http.StatusForbidden},
		{"a copy whose counter is 0", 0, 0, http.StatusForbidden},
		{"a platform that begins to sync", eligible, 9, http.StatusSeeOther},
		{"a synced copy that counts separately", eligible | backedUp, 2, http.StatusSeeOther},
		{"a synced copy that does not count", eligible | backedUp, 0, http.StatusSeeOther},
		{"a platform that stops syncing", 0, 0, http.StatusSeeOther},
	} {
		key.flags, key.counter = protocol.FlagUserPresent|protocol.FlagUserVerified|step.flags, step.counter
		if got := b.usePasskey(key, ""); got.StatusCode != step.status {
			t.Errorf("%s: got %d %s", step.what, got.StatusCode, got.text())
		}
		if synced := s.account("ann").Credentials.Passkeys[0].Synced; synced != step.flags.HasBackupState() {
			t.Errorf("%s: Synced is %v", step.what, synced)
		}
	}

	// A key without storage needs the name, and the ids for a name do not tell whether the account exists.
	key.handle = nil
	b.usePasskey(key, "").is(http.StatusForbidden, "not accepted")
	b.usePasskey(key, "ann").leadsTo("/")
	offered := func(b *browser, name string) []struct{ ID string } {
		return b.passkeyOptions("/signin/passkey", "name", name).Options.AllowCredentials
	}
	if got := offered(b, "ann"); len(got) != 1 || got[0].ID != b64(key.id) {
		t.Errorf("the ids for ann are %v", got)
	}
	decoys := offered(b, "bob")
	if s.browser().enrol("bob"); len(decoys) == 0 || !slices.Equal(decoys, offered(s.start("").browser(), "bob")) ||
		slices.Equal(decoys, offered(b, "cy")) {
		t.Errorf("the decoys %v depend on the account or the replica, or not on the name", decoys)
	}
}

func TestManagingCredentials(t *testing.T) {
	s := start(t)
	laptop, phone, first, second := s.browser(), s.browser(), newAuthenticator(), newAuthenticator()
	laptop.createPasskey(first, s.invite("ann")).leadsTo("/")
	sum := sha256.Sum256(first.id)
	laptop.post("/me/remove", "credential", b64(sum[:])).is(http.StatusConflict, "your last way to sign in")
	laptop.post("/me/remove", "credential", "password").is(http.StatusNotFound, "no such credential")
	laptop.createPasskey(first, "").is(http.StatusConflict, "already has this passkey")
	laptop.createPasskey(second, "", "label", "<b>Phone</b>").leadsTo("/me?done=added")
	laptop.get("/me").is(http.StatusOK, "<b>Phone</b>")

	// The thief of a credential loses his session with it, at every replica.
	thief := s.start("").browser()
	thief.usePasskey(first, "").leadsTo("/")
	phone.usePasskey(second, "").leadsTo("/")
	phone.post("/me/remove", "credential", b64(sum[:])).leadsTo("/me?done=removed")
	harness.Eventually(s.t, "the thief is signed out", func() bool {
		return thief.get("/nodes").StatusCode == http.StatusSeeOther
	})
	if laptop.signedIn() || !phone.signedIn() {
		t.Error("the removal must end all sessions but its own")
	}
	thief.usePasskey(first, "").is(http.StatusForbidden, "not accepted")

	// However large the passkeys are, the history still fits.
	for status := http.StatusSeeOther; status == http.StatusSeeOther; {
		large := newAuthenticator()
		large.id = append(large.id, make([]byte, 990)...)
		got := phone.createPasskey(large, "")
		if status = got.StatusCode; status != http.StatusSeeOther {
			got.is(http.StatusConflict, "no room")
		}
	}
	for range account.MaxSignIns {
		s.advance(time.Second)
		phone.at("2001:db8:ffff:ffff:ffff:ffff:ffff:ffff").usePasskey(second, "").leadsTo("/")
	}
}
