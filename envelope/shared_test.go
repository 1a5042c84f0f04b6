package envelope

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"os"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/internal/codec"
)

// sharedWith returns the own part for a shared body, and the session that opens it.
func sharedWith(t testing.TB, policy Policy, shared *Shared) ([]byte, *ReceiveSession) {
	t.Helper()
	p := newParties(t, testNow, policy)
	s := p.open(t)
	own, err := s.SealShared(nil, testHeader, policy.Form(), shared, [16]byte{})
	if err != nil {
		t.Fatal(err)
	}
	return own, p.mustAccept(t, s.Init())
}

func mustShare(t testing.TB, body string) *Shared {
	t.Helper()
	shared, err := Share([]byte(body), Options{ContentType: "text/plain"})
	if err != nil {
		t.Fatal(err)
	}
	return shared
}

// sealUnder seals any inside under the key of a shared body, and returns the key with the hash of the result.
func sealUnder(key sharedKey, inside []byte) ([]byte, *sharedKey) {
	aead, _ := key.aead()
	sealed := aead.Seal(nil, nil, inside, codec.PAE(labelShared))
	sum := sha256.Sum256(sealed)
	copy(key[keyBytes:], sum[:])
	return sealed, &key
}

func TestRecipientCannotForgeASharedBody(t *testing.T) {
	const strict = PolicySealed | PolicySigned | PolicyPadded
	shared := mustShare(t, "pay 10")
	evesPart, eve := sharedWith(t, PolicySealed, shared)
	var o Opened
	if err := eve.sealer.open(&o, nil, testHeader, evesPart, 0); err != nil {
		t.Fatal(err)
	}
	other := Message{Body: []byte("pay 99")}
	forged, forgedKey := sealUnder(*o.shared, other.appendPlaintext(make([]byte, 0, minPadded), 0)[:minPadded])

	for _, policy := range []Policy{PolicySealed, strict} {
		own, bob := sharedWith(t, policy, shared)
		open := func(own, shared []byte) error {
			return bob.OpenShared(&o, nil, testHeader, own, shared, policy.Form())
		}
		if err := open(own, shared.Sealed()); err != nil || string(o.Body) != "pay 10" ||
			o.ContentType != "text/plain" || o.Form != policy.Form() || o.shared != nil {
			t.Fatalf("%+v, %v", o, err)
		}
		wantError(t, "another body under the same key", open(own, forged), ErrBadSeal)
		wantError(t, "the own part of another", open(evesPart, shared.Sealed()), ErrBadSeal)
		wantError(t, "no body", open(own, nil), ErrBadSeal)
		wantError(t, "the own part alone", second(bob.Open(nil, testHeader, own, policy.Form())), ErrUnsupported)

		// With the mailbox's epoch key, the hash can be replaced too. Only the signature stops that.
		inside, _ := bob.sealer.aead().Open(nil, nil, own, codec.PAE(labelMessage, bob.sealer.mailboxID[:], testHeader))
		inside = bytes.Replace(inside, shared.key()[:], forgedKey[:], 1)
		if err := open(bob.sealer.sealInside(testHeader, inside), forged); (err != nil) != (policy == strict) {
			t.Errorf("policy %d, a replaced hash: %v", policy, err)
		}
	}
}

func TestSharedBodyKeepsToThePolicy(t *testing.T) {
	yes, no := mustShare(t, "yes"), mustShare(t, "no")
	if len(yes.Sealed()) != len(no.Sealed()) {
		t.Error("the length tells yes from no")
	}
	s := newParties(t, testNow, PolicySealed|PolicySigned|PolicyPadded).open(t)
	for _, form := range []Form{FormSigned, FormPadded} {
		wantError(t, "a weaker form", second(s.SealShared(nil, testHeader, form, yes, [16]byte{})), ErrPolicy)
	}
	wantError(t, "a large body", second(Share(make([]byte, MaxBodyBytes+1), Options{})), ErrTooLarge)
}

// sharedVector is a signed and padded message in the session of v1.json.
type sharedVector struct {
	Header hexed `json:"header"`
	Own    hexed `json:"own"`
	Shared hexed `json:"shared"`
	Forged hexed `json:"forged"`
	Body   hexed `json:"body"`
}

func TestSharedVector(t *testing.T) {
	g := readGolden(t)
	s, err := newGoldenReceiver(t, g).accept(g.Session.Init)
	if err != nil {
		t.Fatal(err)
	}
	var v sharedVector
	file, _ := os.ReadFile("testdata/shared.json")
	if err := json.Unmarshal(file, &v); err != nil {
		t.Fatal(err)
	}
	var o Opened
	if err := s.OpenShared(&o, nil, v.Header, v.Own, v.Shared, knownForm); err != nil || !bytes.Equal(o.Body, v.Body) {
		t.Errorf("%q, %v", o.Body, err)
	}
	wantError(t, "forged", s.OpenShared(&o, nil, v.Header, v.Own, v.Forged, knownForm), ErrBadSeal)
}

// FuzzSharedInside opens whatever a sender may have sealed as a shared body.
func FuzzSharedInside(f *testing.F) {
	f.Add(slices.Concat([]byte{0, 0, 2, 'h', 'i'}, make([]byte, 59)))
	f.Add([]byte{0, 0, 2, 'h', 'i'})
	f.Add(slices.Concat([]byte{0, 1, tagShared, 64}, make([]byte, 68)))
	f.Fuzz(func(t *testing.T, inside []byte) {
		sealed, key := sealUnder(sharedKey{}, inside)
		o := Opened{Options: Options{shared: key}}
		if err := o.openShared(nil, sealed); err != nil {
			wantClass(t, err, ErrBadSeal, ErrUnsupported, ErrTooLarge)
		} else if o.shared != nil || len(inside) != PaddedLen(len(inside)) {
			t.Fatalf("%x opens", inside)
		}
	})
}
