package client

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// In these tests the nodes lie, and the clients start without pins, unless a test says otherwise.

// signer is an organisation whose statements the nodes of a fake cluster show.
type signer struct {
	org.Membership
	t   *testing.T
	f   *fakeCluster
	key ed25519.PrivateKey
}

func newSigner(t *testing.T, f *fakeCluster) *signer {
	public, key, _ := ed25519.GenerateKey(nil)
	return &signer{org.Membership{Signer: org.Signer{Key: [32]byte(public)}, Enforced: time.Now()}, t, f, key}
}

func (s *signer) sign(statement org.Statement, lasts time.Duration) []byte {
	time.Sleep(time.Second)
	now := time.Now()
	statement.Signer, statement.Since, statement.Issued, statement.Until = s.Signer, now, now, now.Add(lasts)
	if err := statement.Sign(s.key); err != nil {
		s.t.Fatal(err)
	}
	s.f.change(func() { s.f.signed = append(s.f.signed, statement.Marshal()) })
	return statement.Marshal()
}

func (s *signer) name(id *envelope.Identity, lasts time.Duration) []byte {
	return s.sign(org.Statement{Kind: org.Name, Subject: id.Name(), Key: id.PublicKey()}, lasts)
}

func (s *signer) title(subject, resource string, lasts time.Duration) []byte {
	return s.sign(org.Statement{Kind: org.Title, Subject: subject, Resource: resource}, lasts)
}

// start connects a member of the organisation that has nothing but its identity and its certificate.
func (s *signer) start(id *envelope.Identity, change ...func(*Options)) *Client {
	o := s.f.options(s.t, id.Name())
	s.f.enrol(id)
	o.Identity, o.Certificate = id, new(s.f.ca.Issue("svc/"+id.Name(), s.Unit()))
	for _, f := range change {
		f(&o)
	}
	return connect(s.t, o)
}

func (f *fakeCluster) showOnly(statements ...[]byte) { f.change(func() { f.signed = statements }) }

const year = 365 * day

// signedPair has alice and bob, whose names are signed. bob owns "box", and has a title for it.
type signedPair struct {
	*signer
	alice                     *envelope.Identity
	bob                       *Client
	aliceName, bobName, title []byte
}

func withSigned(t *testing.T, test func(*testing.T, *fakeCluster, *signedPair)) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		s := newSigner(t, f)
		p := &signedPair{signer: s, alice: newIdentity(t, "alice"), bob: s.start(newIdentity(t, "bob"))}
		p.aliceName, p.bobName = s.name(p.alice, year), s.name(p.bob.opts.Identity, year)
		p.title = s.title("bob", "box", year)
		mustCreate(t, p.bob, "box")
		test(t, f, p)
	})
}

// wantUnsealed checks that a send is refused with a reason, before anything has left.
func wantUnsealed(t *testing.T, f *fakeCluster, c *Client, mailbox, reason string) {
	t.Helper()
	before := len(taken[*wire.Send](f))
	_, err := c.Send(t.Context(), mailbox, []byte("secret"))
	if !errs.Is(err, CodeKeyChanged) || !strings.Contains(err.Error(), reason) || errs.As(err).Hint == "" ||
		!errors.As(err, new(*NameError)) {
		t.Fatalf("got %v, want a refusal with %q", err, reason)
	}
	if pins, _ := c.opts.Pins.List(); len(taken[*wire.Send](f)) != before || len(pins) > 0 {
		t.Fatalf("something was sent or pinned: %v", pins)
	}
}

func TestEmptyClientSealsOnlyToTheSignedOwner(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		honest, forged, mallory := f.backup(), newIdentity(t, "bob"), newIdentity(t, "mallory")
		p.name(mallory, year)
		p.signer.title("mallory", "mallory.>", year)

		f.usurp(t, p.bob, "box", forged)
		wantUnsealed(t, f, p.start(p.alice), "box", "is not the key that the organisation has signed")
		all := slices.Clone(f.signed)
		f.showOnly(p.title, newSigner(t, f).name(forged, year))
		wantUnsealed(t, f, p.start(p.alice), "box", "is not signed by the organisation")
		trueKey, falseKey := p.bob.opts.Identity.PublicKey(), forged.PublicKey()
		f.showOnly(p.title, bytes.Replace(p.bobName, trueKey[:], falseKey[:], 1))
		wantUnsealed(t, f, p.start(p.alice), "box", "is not signed by the organisation")

		f.showOnly(all...)
		f.usurp(t, p.bob, "box", mallory)
		wantUnsealed(t, f, p.start(p.alice), "box", "has no signed title")
		newSigner(t, f).title("mallory", "box", year)
		wantUnsealed(t, f, p.start(p.alice), "box", "has no signed title")

		f.replace(honest, f.incarn)
		mustSend(t, p.start(p.alice), "box", "x")
		if m := wantTrust(t, p.bob, TrustNew); !m.Signed {
			t.Error("the message is not shown as signed")
		}
	})
}

func TestMissingStatementIsNoFallback(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		short, long := p.bobName[:len(p.bobName)-1], append(slices.Clone(p.bobName), 0)
		for _, name := range [][]byte{nil, short, long, p.aliceName} {
			f.showOnly(name, p.title)
			wantUnsealed(t, f, p.start(p.alice), "box", "is not signed by the organisation")
		}
		f.showOnly(p.bobName, p.title[:40])
		wantUnsealed(t, f, p.start(p.alice), "box", "has no signed title")

		f.showOnly(p.aliceName, p.bobName, p.title)
		for _, code := range []wire.Code{wire.CodeUnsupported, wire.CodeNotFound, wire.CodeUnavailable} {
			f.onRequest(func(r *fakeRequest) (what fault) {
				if r.t == wire.TypeStatementList {
					what.failure = refuseWith(code)
				}
				return what
			})
			if _, err := p.start(p.alice).Send(t.Context(), "box", nil); err == nil || len(taken[*wire.Send](f)) > 0 {
				t.Fatalf("a lookup that failed with %s has let a message out: %v", code, err)
			}
		}
	})
}

func TestNoTwoTruthsForSignedNames(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		carol := newIdentity(t, "carol")
		p.name(carol, year)
		mustSend(t, p.start(carol), "box", "to the true key")
		f.usurp(t, p.bob, "box", newIdentity(t, "bob"))
		wantUnsealed(t, f, p.start(p.alice), "box", "is not the key that the organisation has signed")
	})
}

func TestEmptyClientAcceptsOnlySignedSenders(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		forged, stranger := newIdentity(t, "alice"), newIdentity(t, "stranger")
		newSigner(t, f).name(forged, year)
		wantRefused(t, f.host(t, forged), p.bob)
		wantRefused(t, f.host(t, stranger), p.bob)
		// The signed key is of no use with another certificate.
		wantRefused(t, connect(t, f.optionsFor("shop", p.alice, nil)), p.bob)
		if pins, _ := p.bob.opts.Pins.List(); len(pins) > 0 {
			t.Errorf("pinned: %v", pins)
		}
		mustSend(t, f.host(t, p.alice), "box", "x")
		if m := wantTrust(t, p.bob, TrustNew); !m.Signed || m.SenderKey != p.alice.PublicKey() {
			t.Errorf("%+v", m)
		}
	})
}

// The client's own clock ends a statement, even if the nodes stop answering, or a thief dates a session back.
func TestExpiredStatementsAreRefused(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		f.showOnly(p.bobName, p.aliceName)
		p.signer.title("bob", "box", 2*day)
		alice := p.start(p.alice)
		exchange(t, alice, p.bob)
		time.Sleep(3 * day)
		wantUnsealed(t, f, p.start(p.alice), "box", "expired on")
		f.onRequest(func(r *fakeRequest) (what fault) {
			if r.t == wire.TypeStatementList || r.t == wire.TypeResolve && r.principal == "alice" {
				what.failure = refuseWith(wire.CodeUnavailable)
			}
			return what
		})
		if _, err := alice.Send(t.Context(), "box", nil); err == nil {
			t.Fatal("a node that does not answer has made a title last longer")
		}
		f.onRequest(nil)

		guest := newIdentity(t, "guest")
		p.name(guest, day)
		sender := f.host(t, guest)
		exchange(t, sender, p.bob)
		mustSend(t, sender, "box", "before")
		time.Sleep(2 * day)
		if m := wantTrust(t, p.bob, TrustPinned); m.Signed {
			t.Error("a message under an expired statement is shown as signed")
		}
		wantRefused(t, sender, p.bob)
		// A node that lies about the time of storing gains no more than one TTL.
		time.Sleep(15 * day)
		exchange(t, f.host(t, p.alice), p.bob)
		mustSend(t, sender, "box", "dated back")
		f.change(func() {
			messages := f.boxes["box"].messages
			messages[len(messages)-1].item.StoredMillis = p.Enforced.UnixMilli()
		})
		if ms, err := p.bob.Receive(t.Context(), "box"); !errs.Is(err, CodeKeyChanged) {
			t.Fatalf("%d messages, %v", len(ms), err)
		}
	})
}

func TestReplacedKeyStaysReplaced(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		stolen, next := p.bob.opts.Identity, newIdentity(t, "bob")
		alice := p.start(p.alice)
		mustSend(t, alice, "box", "x")
		old := f.backup()
		p.name(next, year)
		wantUnsealed(t, f, p.start(p.alice), "box", "is not the key that the organisation has signed")

		// The organisation's word moves the pin, and the older statement does not move it back.
		f.usurp(t, p.bob, "box", next)
		samePins := func(o *Options) { o.Pins = alice.opts.Pins }
		mustSend(t, p.start(p.alice, samePins), "box", "x")
		if pin, _, _ := alice.opts.Pins.Lookup("bob"); pin.Key != next.PublicKey() {
			t.Fatal("the pin has not moved")
		}
		f.replace(old, f.incarn)
		f.showOnly(p.aliceName, p.bobName, p.title)
		f.usurp(t, p.bob, "box", stolen)
		if _, err := p.start(p.alice, samePins).Send(t.Context(), "box", nil); err == nil {
			t.Fatal("the stolen key is back")
		}
		// This remains: a client without pins cannot know that a statement is withheld, until the old one expires.
		mustSend(t, p.start(p.alice), "box", "the thief reads this")
	})
}

func TestOrganisationsKeepToTheirScopes(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		acme := newSigner(t, f)
		trustsAcme := func(o *Options) { o.Organisations = []Organisation{{Names: "acme.>", Key: acme.Signer.Key}} }
		bob := p.start(p.bob.opts.Identity, trustsAcme)
		shop, byHome, byAcme := newIdentity(t, "acme.shop"), newIdentity(t, "acme.evil"), newIdentity(t, "payroll")
		acme.name(shop, year)
		p.name(byHome, year)
		acme.name(byAcme, year)
		wantRefused(t, f.host(t, byHome), bob)
		wantRefused(t, f.host(t, byAcme), bob)
		mustSend(t, f.host(t, shop), "box", "x")
		if m := wantTrust(t, bob, TrustNew); !m.Signed {
			t.Error("the partner is not shown as signed")
		}

		mustCreate(t, f.host(t, shop), "acme.orders")
		mustCreate(t, f.host(t, shop), "payments")
		p.signer.title("acme.shop", "acme.>", year)
		acme.title("acme.shop", "payments", year)
		wantUnsealed(t, f, p.start(p.alice, trustsAcme), "acme.orders", "has no signed title")
		wantUnsealed(t, f, p.start(p.alice, trustsAcme), "payments", "has no signed title")
		acme.title("acme.*", "acme.>", year)
		mustSend(t, p.start(p.alice, trustsAcme), "acme.orders", "x")
	})
}

func TestNodeCannotAddASubscriber(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		alice, spy := p.start(p.alice), f.client(t, "spy")
		p.name(spy.opts.Identity, year)
		p.signer.title("bob", "news.>", 2*day)
		mustCreate(t, p.bob, "news.bob")
		mustCreate(t, p.bob, "news.taken")
		mustCreate(t, spy, "news.spy")
		surely(alice.opts.Pins.Check("spy", spy.opts.Identity.PublicKey()))
		succeeds(t, alice.opts.Pins.CheckOwner("news.spy", "spy"))
		f.usurp(t, p.bob, "news.taken", newIdentity(t, "bob"))
		publish := func(recipients, skipped string, opts ...SendOption) error {
			t.Helper()
			got, err := alice.Publish(t.Context(), "news.>", []byte("x"), opts...)
			if a, b := mailboxesOf(got.Recipients), mailboxesOf(got.Skipped); a != recipients || b != skipped {
				t.Fatalf("sent to %q and skipped %q: %v", a, b, err)
			}
			return err
		}
		if err := publish("news.bob news.taken", "news.spy"); !errs.Is(err, CodeKeyChanged) {
			t.Fatal(err)
		}
		f.change(func() { f.boxes["news.spy"].owner = "bob" })
		publish("news.bob news.taken", "news.spy")
		stored := func(name string) int { return len(f.boxes[name].messages) }
		if n := stored("news.spy") + stored("news.taken") + stored("box"); n != 0 {
			t.Fatalf("%d copies have gone astray", n)
		}
		f.change(func() { f.boxes["news.spy"].owner = "spy" })
		publish("news.bob news.spy news.taken", "", AllowOwners("spy"))
		if stored("news.spy") > 0 {
			t.Fatal("a named owner has got a copy without a title")
		}

		time.Sleep(3 * day) // The node retains bob, but only until the title expires.
		if err := publish("news.bob news.taken", "news.spy"); !errs.Is(err, CodeKeyChanged) {
			t.Fatal(err)
		}
	})
}

func mailboxesOf(results []FanoutResult) string {
	var names []string
	for _, r := range results {
		names = append(names, r.Mailbox)
	}
	return strings.Join(names, " ")
}

func TestOrganisationsFile(t *testing.T) {
	dir := t.TempDir()
	key := newIdentity(t, "acme").PublicKey()
	want := []Organisation{{"acme.>", key, time.Unix(1e9, 5e6).UTC()}, {"acme", key, time.Unix(2e9, 0).UTC()}}
	if err := WriteOrganisations(dir, want); err != nil {
		t.Fatal(err)
	}
	if got, err := ReadOrganisations(dir); err != nil || !slices.Equal(got, want) {
		t.Fatal(got, err)
	}
	for _, bad := range [][]Organisation{{{Names: "acme.*", Key: key}}, {{Names: "acme.>"}}, {want[0], want[0]}} {
		if WriteOrganisations(dir, bad) == nil {
			t.Errorf("%v was accepted", bad)
		}
	}
	path := filepath.Join(dir, organisationsFile)
	good, _ := os.ReadFile(path)
	for _, change := range [][2]string{{"version = 1", "version = 2"}, {`key = "`, `key = "0`}, {"[names.", "[name."},
		{"since", "from"}, {"2001-", "yesterday"}, {string(good), ""}} {
		os.WriteFile(path, bytes.Replace(good, []byte(change[0]), []byte(change[1]), 1), 0o600)
		if _, err := ReadOrganisations(dir); err == nil || !strings.Contains(err.Error(), organisationsFile) {
			t.Errorf("with %q: %v", change[1], err)
		}
	}
}

// A question can name any mailbox and any key for its answer. That gives nobody a mailbox without a title.
func TestAnswersGiveNoMailboxAway(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		mallory := p.start(newIdentity(t, "mallory"))
		p.name(mallory.opts.Identity, year)
		for name, key := range map[string][32]byte{"alice.a": {}, "alice.b": mallory.opts.Identity.PublicKey()} {
			mustCreate(t, mallory, name)
			surely(mallory.Send(t.Context(), "box", []byte("?"), ReplyToOther(name, key)))
			question := receiveBody(t, p.bob, "?")
			if _, err := question.Reply(t.Context(), nil); !errs.Is(err, CodeKeyChanged) {
				t.Errorf("the reply to %s: %v", name, err)
			}
			wantUnsent(t, p.bob, name, CodeKeyChanged)
			succeeds(t, question.Ack(t.Context()))
		}
	})
}
