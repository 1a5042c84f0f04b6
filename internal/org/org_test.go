package org

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/wire"
)

// keyOf returns the key with the seed n n ….
func keyOf(n byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{n}, ed25519.SeedSize))
}

func public(n byte) [32]byte { return [32]byte(keyOf(n).Public().(ed25519.PublicKey)) }

func day(n int) time.Time { return time.UnixMilli(1_800_000_000_000).UTC().AddDate(0, 0, n) }

// name and title return unsigned statements of the organisation with the key 1.
func name(subject string, key byte, since, until int) *Statement {
	return &Statement{
		Kind: Name, Subject: subject, Key: [32]byte{key}, Since: day(since), Issued: day(since), Until: day(until),
		Signer: Signer{Key: public(1)},
	}
}

func title(subject, resource string, until int) *Statement {
	s := name(subject, 0, 0, until)
	s.Kind, s.Resource = Title, resource
	return s
}

func sign(t testing.TB, s *Statement, key byte) *Statement {
	t.Helper()
	if err := s.Sign(keyOf(key)); err != nil {
		t.Fatal(err)
	}
	return s
}

func by(signer Signer, s *Statement) *Statement {
	s.Signer = signer
	return s
}

// The bytes are assembled from the tables of docs/reference/formats.md, and never change.
func TestFormats(t *testing.T) {
	const times = "80a0f1c2b134" + "80a0f1c2b134" + "80d88aecb134"
	one, two := public(1), public(2)
	endorsement := ed25519.Sign(keyOf(1), codec.PAE("sealmq/org-successor/v1", two[:]))
	identity, signer := "07"+strings.Repeat("00", 31), hex.EncodeToString(one[:])+"00"
	ann := sign(t, name("ann", 7, 0, 1), 1)
	many := sign(t, by(endorse(keyOf(1), two), title("*", "a.>", 1)), 2)
	for body, s := range map[string]*Statement{
		"0101" + times + "03616e6e" + identity + signer:                                ann,
		"0102" + times + "012a" + "03612e3e" + fmt.Sprintf("%x40%x", two, endorsement): many,
	} {
		b := s.Marshal()
		end := len(b) - ed25519.SignatureSize
		if hex.EncodeToString(b[:end]) != body ||
			!ed25519.Verify(s.Signer.Key[:], codec.PAE("sealmq/org-statement/v1", b[:end]), b[end:]) {
			t.Errorf("got %x, want %s and its signature", b, body)
		}
	}
	m := Membership{ann.Signer, day(0), ann}
	want := times[:12] + signer + times + identity + hex.EncodeToString(ann.signature[:])
	if got := hex.EncodeToString(m.Marshal()); got != want {
		t.Errorf("the membership is %s, want %s", got, want)
	}
}

func TestChangedStatementsDoNotCount(t *testing.T) {
	successor, long := endorse(keyOf(1), public(2)), strings.Repeat("a.", 127)+"a"
	for _, s := range []*Statement{
		sign(t, name("ann", 7, 0, 400), 1), sign(t, title("p.*", wire.OwnName, 1), 1),
		sign(t, by(successor, title(long, long, 1)), 2),
	} {
		b := s.Marshal()
		if got, err := Parse(b); err != nil || !reflect.DeepEqual(got, s) || !got.From(public(1)) ||
			len(b) > wire.StatementBytes {
			t.Fatalf("%d bytes come back as %+v, %v", len(b), got, err)
		}
		for n := range b {
			if _, err := Parse(b[:n]); err == nil {
				t.Errorf("the first %d bytes parse", n)
			}
			changed := bytes.Clone(b)
			changed[n] ^= 1
			if got, err := Parse(changed); err == nil && got.From(public(1)) {
				t.Errorf("the statement counts with another byte %d", n)
			}
		}
		for _, more := range []int{1, wire.StatementBytes} {
			if _, err := Parse(append(b, make([]byte, more)...)); err == nil {
				t.Errorf("the statement parses with %d more bytes", more)
			}
		}
	}
}

func TestInvalidStatementsAreRefused(t *testing.T) {
	with := func(change func(*Statement)) *Statement {
		s := title("ann", "box", 1)
		change(s)
		return s
	}
	for i, tt := range []struct {
		want string
		*Statement
	}{
		{"not the name of a service", name("", 1, 0, 1)},
		{"not the name of a service", name("p.*", 1, 0, 1)},
		{"not the name of a service", name("operator/admin", 1, 0, 1)},
		{"neither a mailbox name nor a pattern", title("ann", ">.a", 1)},
		{"neither a mailbox name nor a pattern", title("ann", "", 1)},
		{"ends in >", title("p.>", wire.OwnName, 1)},
		{"400 days", name("ann", 1, 0, 401)},
		{"400 days", name("ann", 1, 1, 1)},
		{"400 days", with(func(s *Statement) { s.Since = time.Time{} })},
		{"unknown kind 3", with(func(s *Statement) { s.Kind = 3 })},
		{"malformed", with(func(s *Statement) { s.Since = s.Since.AddDate(9000, 0, 0) })},
		{"not a signature", with(func(s *Statement) { s.Signer.Endorsement = []byte{1} })},
	} {
		if err := tt.Sign(keyOf(1)); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%d: %v, want %q", i, err, tt.want)
		}
	}
	if _, err := Parse([]byte{2}); err == nil || !strings.Contains(err.Error(), "unknown version 2") {
		t.Errorf("a later version: %v", err)
	}
}

func TestOnlyTheKeyAndItsSuccessorCount(t *testing.T) {
	endorsed := endorse(keyOf(1), public(2))
	for what, tt := range map[string]struct {
		signer Signer
		key    byte
		want   bool
	}{
		"the key":                      {Signer{Key: public(1)}, 1, true},
		"its successor":                {endorsed, 2, true},
		"a foreign key":                {Signer{Key: public(3)}, 3, false},
		"a key that claims to be it":   {Signer{Key: public(1)}, 3, false},
		"a key that endorses itself":   {endorse(keyOf(3), public(3)), 3, false},
		"the endorsement of another":   {Signer{public(3), endorsed.Endorsement}, 3, false},
		"the successor of a successor": {endorse(keyOf(2), public(3)), 3, false},
	} {
		if sign(t, by(tt.signer, name("ann", 7, 0, 1)), tt.key).From(public(1)) != tt.want {
			t.Errorf("%s: want %v", what, tt.want)
		}
	}
	if sign(t, name("ann", 7, 0, 1), 1).From(public(2)) {
		t.Error("a replaced key speaks for its successor")
	}
}

func TestMembershipInACertificate(t *testing.T) {
	of := func(holder string, units ...string) (*Membership, error) {
		return MembershipOf(&x509.Certificate{Subject: pkix.Name{CommonName: holder, OrganizationalUnit: units}})
	}
	ann := sign(t, name("ann", 7, 0, 1), 1)
	named := &Membership{ann.Signer, day(3), ann}
	for _, m := range []*Membership{named, {Signer: endorse(keyOf(1), public(2))}} {
		if got, err := of("ann", "other", m.Unit()); err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("%+v comes back as %+v, %v", m, got, err)
		}
	}
	if m, err := of("bob", named.Unit()); err != nil || m.Name.Genuine() {
		t.Errorf("the signed name counts for another holder: %v", err)
	}
	if m, err := of("ann", "other"); m != nil || err != nil {
		t.Errorf("without a unit: %+v, %v", m, err)
	}
	for _, bad := range []string{UnitPrefix, UnitPrefix + "!", named.Unit() + "AAAA"} {
		if _, err := of("ann", bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
	b, withoutName := named.Marshal(), len((&Membership{Signer: ann.Signer, Enforced: day(3)}).Marshal())
	for n := range b {
		if _, err := ParseMembership(b[:n], "ann"); (err == nil) != (n == withoutName) {
			t.Errorf("the first %d bytes: %v", n, err)
		}
	}
}

func TestRequestedKey(t *testing.T) {
	unit := RequestUnit(public(1))
	for text, want := range map[string]bool{
		unit: true, unit[:len(unit)-3]: false, unit + "AAAA": false, unit[len(RequestUnitPrefix):]: false,
	} {
		request := &x509.CertificateRequest{Subject: pkix.Name{OrganizationalUnit: []string{"other", text}}}
		if key, found := RequestedKey(request); found != want || found && key != public(1) {
			t.Errorf("%q: %x, %v", text, key, found)
		}
	}
}

func TestAdmits(t *testing.T) {
	own, successor, foreign := Signer{Key: public(1)}, endorse(keyOf(1), public(2)), Signer{Key: public(3)}
	lenient, enforced := &Membership{Signer: own}, &Membership{Signer: own, Enforced: day(5)}
	for i, tt := range []struct {
		now, next    *Membership
		admits, same bool
	}{
		{nil, nil, true, true},
		{nil, enforced, true, false},
		{lenient, nil, false, false},
		{lenient, lenient, true, true},
		{lenient, enforced, true, false},
		{lenient, &Membership{Signer: foreign}, false, false},
		{enforced, enforced, true, true},
		{enforced, lenient, false, false},
		{enforced, &Membership{Signer: own, Enforced: day(4)}, true, false},
		{enforced, &Membership{Signer: own, Enforced: day(6)}, false, false},
		{enforced, &Membership{Signer: successor, Enforced: day(5)}, true, false},
		{enforced, &Membership{Signer: successor}, false, false},
		{&Membership{Signer: successor}, lenient, false, false},
	} {
		if err := tt.now.Admits(tt.next); (err == nil) != tt.admits || tt.now.SameRules(tt.next) != tt.same {
			t.Errorf("%d: %v; the same rules: %v", i, err, tt.now.SameRules(tt.next))
		}
	}
}

func TestJudge(t *testing.T) {
	first, renewed, second := name("ann", 1, 0, 10), name("ann", 1, 0, 20), name("ann", 2, 5, 30)
	third, late := name("ann", 3, 7, 30), name("ann", 2, 15, 30)
	for what, tt := range map[string]struct {
		all  []*Statement
		keys [][32]byte
		now  int
		want Verdict
	}{
		"unsigned": {[]*Statement{name("bob", 1, 0, 10), title("ann", ">", 10)}, [][32]byte{{1}, {}}, 1,
			Verdict{}},
		"signed":          {[]*Statement{first}, [][32]byte{{1}}, 9, Verdict{Signed: first}},
		"expired":         {[]*Statement{first}, [][32]byte{{1}}, 10, Verdict{Since: day(0), Until: day(10)}},
		"renewed":         {[]*Statement{first, renewed}, [][32]byte{{1}}, 10, Verdict{Signed: renewed}},
		"another key":     {[]*Statement{first}, [][32]byte{{9}}, 1, Verdict{Other: true}},
		"a successor":     {[]*Statement{first}, [][32]byte{{9}, {1}}, 1, Verdict{Signed: first}},
		"the replacement": {[]*Statement{first, second}, [][32]byte{{2}}, 6, Verdict{Signed: second}},
		"replaced twice": {[]*Statement{first, second, third}, [][32]byte{{1}}, 8,
			Verdict{Since: day(0), Until: day(6), Other: true}},
		"a successor of a replaced key": {[]*Statement{first, second}, [][32]byte{{9}, {1}}, 8,
			Verdict{Since: day(0), Until: day(6), Other: true}},
		"replaced, then expired": {[]*Statement{first, second}, [][32]byte{{1}}, 11,
			Verdict{Since: day(0), Until: day(6), Other: true}},
		"expired, then replaced": {[]*Statement{first, late}, [][32]byte{{1}}, 16,
			Verdict{Since: day(0), Until: day(10), Other: true}},
	} {
		for range 2 { // A node chooses the order.
			if got := Judge(tt.all, "ann", tt.keys, day(tt.now)); got != tt.want {
				t.Errorf("%s: %+v, want %+v", what, got, tt.want)
			}
			slices.Reverse(tt.all)
		}
	}
}

func TestTitleOf(t *testing.T) {
	short, long, own := title("p.ann", "a.>", 5), title("p.*", "a.box", 9), title("p.*", wire.OwnName, 1)
	all := []*Statement{name("p.ann", 1, 0, 99), short, long, own}
	for claim, want := range map[[2]string]*Statement{
		{"p.ann", "a.box"}: long, {"p.ann", "a.x"}: short, {"p.bob", "p.bob.inbox"}: own,
		{"p.bob", "a.x"}: nil, {"p.ann", "p.ann2"}: nil, {"q", "a.box"}: nil,
	} {
		if got := TitleOf(all, claim[0], claim[1]); got != want {
			t.Errorf("%s: %+v, want %+v", claim, got, want)
		}
	}
}

// FuzzParse reads any bytes as a statement and as a membership. What parses must encode to the same bytes, because
// signatures are verified over that encoding.
func FuzzParse(f *testing.F) {
	ann := sign(f, by(endorse(keyOf(1), public(2)), name("ann", 7, 0, 1)), 2)
	f.Add(ann.Marshal())
	f.Add(sign(f, title("p.*", wire.OwnName, 1), 1).Marshal())
	f.Add((&Membership{ann.Signer, day(0), ann}).Marshal())
	f.Add((&Membership{Signer: ann.Signer}).Marshal())
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := Parse(b); err == nil && (!bytes.Equal(s.Marshal(), b) || len(b) > wire.StatementBytes) {
			t.Errorf("the statement %x encodes to %x", b, s.Marshal())
		}
		if m, err := ParseMembership(b, "ann"); err == nil && !bytes.Equal(m.Marshal(), b) {
			t.Errorf("the membership %x encodes to %x", b, m.Marshal())
		}
	})
}

// endorse is [Endorse] with a key in memory, which cannot fail.
func endorse(former ed25519.PrivateKey, next [32]byte) Signer {
	s, _ := Endorse(former, next)
	return s
}
