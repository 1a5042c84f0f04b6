package client

import (
	"context"
	"crypto/ecdsa"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// These tests are about the move of a cluster to signed names.

func wantAdvice(t *testing.T, err error, code Code, advice string) {
	t.Helper()
	if !errs.Is(err, code) || !strings.Contains(errs.As(err).Hint, advice) {
		t.Fatalf("got %v, want %s with %q", err, code, advice)
	}
}

// joining returns the options of bob with a certificate from before the organisation. The nodes have its renewal once
// renewed is true.
func (p *signedPair) joining(renewed *atomic.Bool) Options {
	o := p.f.optionsFor("bob", p.bob.opts.Identity, nil)
	o.Certificate = new(p.f.ca.Issue("svc/bob"))
	now, key := time.Now(), o.Certificate.PrivateKey.(*ecdsa.PrivateKey)
	renewal := p.f.ca.Sign(key, "svc/bob", now, now.AddDate(11, 0, 0), p.Unit())
	p.f.change(func() {
		p.f.findRenewal = func() []byte {
			if renewed.Load() {
				return renewal
			}
			return nil
		}
	})
	return o
}

func TestClientWithoutAnOrganisationFetchesItsRenewal(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		var renewed atomic.Bool
		mustSend(t, p.start(p.alice), "box", "waits")
		_, err := Connect(t.Context(), p.joining(&renewed))
		wantAdvice(t, err, CodeConfig, "sealmq org init")
		renewed.Store(true)
		if m := wantTrust(t, connect(t, p.joining(&renewed)), TrustNew); !m.Signed || m.Attempt != 1 {
			t.Errorf("%+v", m)
		}
	})
}

func TestLazyClientWithoutAnOrganisationTouchesNoMessage(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		var renewed atomic.Bool
		alice := p.start(p.alice)
		mustCreate(t, alice, "hers")
		mustSend(t, alice, "box", "waits")
		o := p.joining(&renewed)
		o.Lazy = true
		bob := connect(t, o)
		_, unsent := bob.Send(t.Context(), "hers", nil)
		_, unread := bob.Receive(t.Context(), "box")
		unhandled := bob.Subscribe(t.Context(), "box", func(context.Context, *Message) error { return nil })
		time.Sleep(time.Minute)
		for _, err := range []error{unsent, unread, unhandled, bob.Health().Err} {
			wantAdvice(t, err, CodeConfig, "sealmq org init")
		}
		renewed.Store(true)
		if m := wantTrust(t, bob, TrustNew); m.Attempt != 1 || len(taken[*wire.Send](f)) != 1 {
			t.Errorf("%+v", m)
		}
	})
}

func TestOperatorNeedsNoOrganisationAndSealsNothing(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, _ *signedPair) {
		o := f.options(t, "admin")
		o.Certificate = new(f.ca.Issue("operator/admin"))
		wantUnsent(t, connect(t, o), "box", CodePermissionDenied)
		if len(taken[*wire.Send](f)) > 0 {
			t.Error("a message was sealed to a key that only a node has named")
		}
	})
}

func TestEarlyClientEnforcesNamesAndLosesNothing(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		p.Enforced = time.Time{}
		bob, known, stranger := p.start(p.bob.opts.Identity), f.client(t, "known"), f.client(t, "stranger")
		surely(bob.opts.Pins.Check("known", known.opts.Identity.PublicKey()))
		mustSend(t, known, "box", "x")
		wantTrust(t, bob, TrustPinned)

		mustSend(t, stranger, "box", "x")
		for range 30 {
			_, err := bob.Receive(t.Context(), "box")
			wantAdvice(t, err, CodeKeyChanged, "sealmq org init")
			time.Sleep(2 * refusedDelay)
		}
		for _, nack := range taken[*wire.Nack](f) {
			if nack.Code != wire.NackRelease {
				t.Fatalf("the message was returned with %v", nack.Code)
			}
		}
		p.name(stranger.opts.Identity, year)
		wantTrust(t, bob, TrustNew)

		f.usurp(t, p.bob, "box", newIdentity(t, "mallory"))
		wantUnsealed(t, f, p.start(p.alice), "box", "sealmq org init")
	})
}

func TestUnsignedSenderFailsAtTheSend(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		for _, id := range []*envelope.Identity{newIdentity(t, "carol"), newIdentity(t, "alice")} {
			sender, before := p.start(id), len(taken[*wire.Send](f))
			f.change(func() { delete(f.home.keys, id.Name()) })
			if id.Name() == "carol" {
				p.signEarlier(id) // That covers nothing which she sends from now on.
			}
			_, err := sender.Send(t.Context(), "box", nil)
			wantAdvice(t, err, CodeKeyChanged, "sealmq org sign "+id.Name())
			got, err := sender.Publish(t.Context(), "*", nil)
			if !errors.Is(err, CodeKeyChanged) || len(got.Skipped) > 0 || len(taken[*wire.Send](f)) != before {
				t.Fatalf("%+v, %v", got, err)
			}
			p.name(id, year)
			mustSend(t, sender, "box", "x")
		}
		alone := p.start(newIdentity(t, "alone")) // It needs no signature to believe itself.
		f.change(func() { delete(f.home.keys, "alone") })
		mustCreate(t, alone, "jobs")
		mustSend(t, alone, "jobs", "x")
	})
}

// signEarlier signs a key for its stored messages only, as "sealmq org sign --earlier" does.
func (s *signer) signEarlier(id *envelope.Identity) {
	time.Sleep(time.Second)
	now := time.Now()
	statement := org.Statement{
		Kind: org.Name, Subject: id.Name(), Key: id.PublicKey(), Signer: s.Signer,
		Since: org.UnknownSince, Issued: now.Add(-org.MaxLifetime), Until: now,
	}
	succeeds(s.t, statement.Sign(s.key))
	s.f.change(func() { s.f.signed = append(s.f.signed, statement.Marshal()) })
	time.Sleep(time.Second)
}

func TestEndedStatementOpensStoredMailAndRevokesNothing(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		earlier := []*Client{f.client(t, "alice"), f.client(t, "alice"), f.client(t, "blocked")}
		alice := p.start(p.alice)
		exchange(t, alice, p.bob)
		for _, sender := range earlier {
			mustSend(t, sender, "box", "stored")
			p.signEarlier(sender.opts.Identity)
		}
		for range earlier {
			if m := wantTrust(t, p.bob, TrustFormer); m.Signed {
				t.Errorf("the message of %s is shown as signed", m.Sender)
			}
		}
		time.Sleep(2 * day)
		mustSend(t, p.start(p.alice), "box", "x")
		if m := wantTrust(t, p.start(p.bob.opts.Identity), TrustNew); !m.Signed {
			t.Error("the present key is not signed any more")
		}
		for _, sender := range earlier {
			wantRefused(t, sender, p.bob)
		}
	})
}
