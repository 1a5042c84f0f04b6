package client

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestCuresWorkAfterARefusalUnderTheOwnName(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		p.Enforced = time.Time{}
		alice := p.start(p.alice)
		mustCreate(t, alice, "alice.first")
		for _, name := range []string{"alice.named", "alice.titled"} {
			mustCreate(t, p.bob, name)
			for range 2 {
				_, err := alice.Send(t.Context(), name, nil)
				if !errors.As(err, new(*OwnerChangedError)) || !strings.Contains(err.Error(), "--owner") ||
					!strings.Contains(err.Error(), "org title") {
					t.Errorf("the send to %s: %v", name, err)
				}
			}
		}
		_, err := alice.Send(t.Context(), "alice.named", nil, Owner("bob"))
		succeeds(t, err)
		p.signer.title("bob", "alice.>", year)
		time.Sleep(10 * time.Minute)
		mustSend(t, alice, "alice.titled", "x")

		// A mailbox that the client has seen as its own stays pinned.
		succeeds(t, p.start(p.alice).DeleteMailbox(t.Context(), "alice.first"))
		mustCreate(t, alice, "alice.second")
		mustCreate(t, p.bob, "alice.first")
		again := p.start(p.alice, usingPins(alice.opts.Pins))
		wantUnsent(t, again, "alice.first", CodeKeyChanged)
		wantUnsent(t, again, "alice.first", CodeKeyChanged)
	})
}

func TestSubscriberThatEndsAsPlannedIsSkipped(t *testing.T) {
	const day = 24 * time.Hour
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		guest := connect(t, f.options(t, "guest"))
		p.signer.name(guest.opts.Identity, 5*day)
		for name, lasts := range map[string]time.Duration{"news.long": year, "news.short": 6 * day} {
			p.signer.title("guest", name, lasts)
			mustCreate(t, guest, name)
		}
		p.signer.title("bob", "news.bob", year)
		mustCreate(t, p.bob, "news.bob")
		guest.Close()
		p.bob.Close()
		time.Sleep(7 * day)
		alice := p.start(p.alice)
		got, err := alice.Publish(t.Context(), "news.*", nil)
		if err != nil || len(got.Recipients) != 1 || len(got.Skipped) != 2 {
			t.Errorf("got %+v, %v", got, err)
		}
		if _, err := alice.Publish(t.Context(), "news.*", nil, RequireAll()); !errors.Is(err, CodeKeyChanged) {
			t.Errorf("with RequireAll: %v", err)
		}
	})
}
