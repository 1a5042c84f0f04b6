package client

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
)

// unmarkedPins returns pins as version 0.3.0 leaves them, after a first contact or an acceptance.
func unmarkedPins(t *testing.T, id *envelope.Identity, at time.Time) *Pins {
	path := filepath.Join(t.TempDir(), "pins.toml")
	text := fmt.Appendf(nil, "version = 1\n[pin.%s]\nkey = \"%x\"\nfirst_seen = %q\n", id.Name(), id.PublicKey(),
		at.UTC().Format(time.RFC3339))
	succeeds(t, os.WriteFile(path, text, 0o600))
	return openPins(t, path)
}

func usingPins(pins *Pins) func(*Options) { return func(o *Options) { o.Pins = pins } }

func TestOrganisationNeedsConsentToMoveAPin(t *testing.T) {
	for name, pinBob := range map[string]func(*testing.T, *signedPair) *Pins{
		"added": func(t *testing.T, p *signedPair) *Pins {
			path := filepath.Join(t.TempDir(), "pins.toml")
			_, err := openPins(t, path).Add("bob", p.bob.opts.Identity.PublicKey(), "bob")
			succeeds(t, err)
			return openPins(t, path)
		},
		"made without the organisation, whatever its dates are": func(t *testing.T, p *signedPair) *Pins {
			alice := p.f.host(t, p.alice)
			mustSend(t, alice, "box", "x")
			succeeds(t, alice.opts.Pins.store.NoteArrival(t.Context()))
			return alice.opts.Pins
		},
		"made earlier by an older client": func(t *testing.T, p *signedPair) *Pins {
			return unmarkedPins(t, p.bob.opts.Identity, p.Enforced.Add(-day))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
				pins := pinBob(t, p)
				successor := f.host(t, newIdentity(t, "bob"))
				p.bob.HandOver(t.Context(), successor)
				mustSend(t, p.start(p.alice, usingPins(pins)), "box", "a successor needs no consent")

				next := newIdentity(t, "bob")
				p.name(next, year)
				mustSend(t, successor, "box", "x")
				f.usurp(t, successor, "box", next)
				wantUnsent(t, p.start(p.alice, usingPins(pins)), "box", CodeKeyChanged, Owner("bob"))
				_, err := pins.AcceptKey("bob", next.Fingerprint())
				succeeds(t, err)
				mustSend(t, p.start(p.alice, usingPins(pins)), "box", "x")
			})
		})
	}
}

func TestOrganisationMovesLaterPinsOfOlderClients(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		pins, next := unmarkedPins(t, p.bob.opts.Identity, time.Now()), newIdentity(t, "bob")
		p.name(next, year)
		f.usurp(t, p.bob, "box", next)
		mustSend(t, p.start(p.alice, usingPins(pins)), "box", "x")
	})
}

func TestOrganisationInventsNoSenderForAnOlderPin(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		before := f.host(t, p.bob.opts.Identity)
		exchange(t, f.host(t, p.alice), before)
		succeeds(t, before.opts.Pins.store.NoteArrival(t.Context()))
		former, present := newIdentity(t, "alice"), newIdentity(t, "alice")
		p.name(former, year)
		p.name(present, year)
		bob := p.start(p.bob.opts.Identity, usingPins(before.opts.Pins))
		wantRefused(t, f.host(t, former), bob)
		wantRefused(t, f.host(t, present), bob)

		// To add the organisation for a scope is a consent.
		bob = p.start(p.bob.opts.Identity, usingPins(before.opts.Pins), func(o *Options) {
			o.Organisations = []Organisation{{Names: "alice", Key: p.Signer.Key}}
		})
		exchange(t, f.host(t, present), bob)
	})
}

func TestUnmarkedPinMayBeAnAcceptance(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		next := newIdentity(t, "alice")
		p.name(next, year)
		pins, old := unmarkedPins(t, next, time.Now()), f.host(t, p.alice)
		bob := p.start(p.bob.opts.Identity, usingPins(pins))
		wantRefused(t, old, bob)
		_, err := pins.AllowEarlier("alice", p.alice.PublicKey(), time.Time{})
		succeeds(t, err)
		f.sendDated(t, old, time.Now())
		wantTrust(t, bob, TrustFormer)
	})
}

func TestNamedSubscriberFailsWithoutATitle(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		alice, carol := p.start(p.alice), f.client(t, "carol")
		mustCreate(t, p.bob, "news.bob")
		mustCreate(t, carol, "news.carol")
		surely(alice.opts.Pins.Add("carol", carol.opts.Identity.PublicKey(), "carol"))
		publish := func(want string) {
			t.Helper()
			got, err := alice.Publish(t.Context(), "news.>", nil, AllowOwners("bob", "carol"))
			var refused []FanoutResult
			for _, r := range got.Recipients {
				if errs.Is(r.Err, CodeKeyChanged) {
					refused = append(refused, r)
				}
			}
			if mailboxesOf(refused) != want || (err == nil) != (want == "") || len(got.Skipped) > 0 {
				t.Fatalf("refused %q, want %q: %v", mailboxesOf(refused), want, err)
			}
		}
		publish("news.bob news.carol")
		p.signer.title("*", "news.>", year)
		publish("news.carol")
		p.name(carol.opts.Identity, year)
		publish("")
	})
}
