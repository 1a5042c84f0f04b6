package client

import (
	"errors"
	"testing"
	"time"
)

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
