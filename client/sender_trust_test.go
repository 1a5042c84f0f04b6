package client

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
)

// sendDated sends a message for which the nodes report a storage time of their choice.
func (f *fakeCluster) sendDated(t *testing.T, from *Client, stored time.Time) {
	t.Helper()
	f.change(func() {
		for i := range f.boxes["box"].messages {
			f.boxes["box"].messages[i].state = stateDead
		}
	})
	mustSend(t, from, "box", "x")
	f.change(func() {
		messages := f.boxes["box"].messages
		messages[len(messages)-1].item.StoredMillis = stored.UnixMilli()
	})
}

func wantKeyChanged(t *testing.T, c *Client) {
	t.Helper()
	if ms, err := c.Receive(t.Context(), "box"); !errs.Is(err, CodeKeyChanged) {
		t.Fatalf("%d messages, %v", len(ms), err)
	}
}

func TestBackdatingEndsAfterOneTTL(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		job := newIdentity(t, "job")
		p.name(job, time.Hour)
		thief, inTime := f.host(t, job), time.Now()
		time.Sleep(defaultTTL)
		wantRefused(t, thief, p.bob)
		f.sendDated(t, thief, inTime)
		if wantTrust(t, p.bob, TrustFormer).Signed {
			t.Error("the message is shown as signed")
		}
		if pins, _ := p.bob.opts.Pins.List(); len(pins) > 0 {
			t.Errorf("pinned: %v", pins)
		}
		time.Sleep(2 * time.Hour)
		f.sendDated(t, thief, inTime)
		wantKeyChanged(t, p.bob)

		// A message that would open late gets no more time either, and is refused without a failure.
		f.change(func() { f.undying = true })
		time.Sleep(defaultTTL + day)
		if ms, err := p.bob.Receive(t.Context(), "box"); !errs.Is(err, CodeExpired) {
			t.Fatalf("%d messages, %v", len(ms), err)
		}
	})
}

func TestDistrustedKeyNeedsConsent(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		time.Sleep(day)
		path := filepath.Join(t.TempDir(), "pins.toml")
		bob := p.start(p.bob.opts.Identity, func(o *Options) { o.Pins = openPins(t, path) })
		decide := func(_ any, err error) {
			t.Helper()
			succeeds(t, err)
			time.Sleep(2 * time.Second)
		}
		pins, next := openPins(t, path), newIdentity(t, "alice")
		old, present, early := f.host(t, p.alice), f.host(t, next), time.Now()
		p.name(next, year)
		exchange(t, present, bob)
		f.sendDated(t, old, early)
		wantTrust(t, bob, TrustFormer)
		time.Sleep(time.Hour)

		decide(pins.Block("alice"))
		for _, sender := range []*Client{old, present} {
			f.sendDated(t, sender, early)
			wantKeyChanged(t, bob)
			decide(pins.AllowEarlier("alice", sender.opts.Identity.PublicKey(), early.Add(10*time.Minute)))
			f.sendDated(t, sender, early)
			wantTrust(t, bob, TrustFormer)
			wantRefused(t, sender, bob)
		}
		decide(pins.Block("alice"))
		f.sendDated(t, old, early)
		wantKeyChanged(t, bob)

		// An acceptance also distrusts a signed key that the pins have never seen.
		decide(nil, pins.Remove("alice"))
		exchange(t, present, bob)
		decide(pins.Block("alice"))
		decide(pins.AcceptKey("alice", next.Fingerprint()))
		f.sendDated(t, old, early)
		wantKeyChanged(t, bob)
		exchange(t, present, bob)
		if _, err := pins.AllowEarlier("alice", next.PublicKey(), time.Now().Add(day)); !errs.Is(err, CodeBadRequest) {
			t.Errorf("a consent for the future: %v", err)
		}
	})
}

func TestBlockStopsARunningSender(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, _, bob *Client) {
		ctx, path, o := t.Context(), filepath.Join(t.TempDir(), "pins.toml"), f.options(t, "carol")
		o.Pins = openPins(t, path)
		carol, pins := connect(t, o), openPins(t, path)
		s := carol.Sender("box")
		for name, send := range map[string]func() error{
			"Sender": func() error { return errorOf(s.Send(ctx, nil).Wait(ctx)) },
			"Send":   func() error { return errorOf(carol.Send(ctx, "box", nil)) },
			"Fanout": func() error { return errorOf(carol.Fanout(ctx, []string{"box"}, nil)) },
		} {
			succeeds(t, send())
			surely(pins.Block("bob"))
			time.Sleep(2 * time.Second)
			if err := send(); !errs.Is(err, CodeKeyChanged) {
				t.Errorf("%s to a blocked owner: %v", name, err)
			}
			surely(pins.AcceptKey("bob", bob.opts.Identity.Fingerprint()))
		}
	})
}

// A pin that moved to such a key would be newer than the statement for the true key, and would refuse that.
func TestSuccessorOfAReplacedKeyMovesNoPin(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		old, next := f.host(t, p.alice), newIdentity(t, "alice")
		exchange(t, old, p.bob)
		successor := f.host(t, successorOf(t, old))
		mustSend(t, successor, "box", "x")
		p.name(next, year)
		time.Sleep(2 * day)
		wantTrust(t, p.bob, TrustFormer)
		wantRefused(t, successor, p.bob)
		f.sendDated(t, f.host(t, next), time.Now())
		wantTrust(t, p.bob, TrustPinned)
	})
}

func TestOwnLostKeyNeedsProofOfItsReplacement(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		lost := newIdentity(t, "bob")
		statement, err := org.Parse(p.name(lost, year))
		succeeds(t, err)
		present := p.name(p.bob.opts.Identity, year)
		judge := func(sender *envelope.Identity, shown ...[]byte) names.Judgement {
			f.showOnly(shown...)
			r := reader{c: p.start(p.bob.opts.Identity), known: new(resolved)}
			claim := pinstore.NewClaim("bob", sender.PublicKey(), "bob", sender.Lineage())
			return r.judgeSender(t.Context(), &claim, time.Now())
		}
		past := statement.MarshalPast(statement.Until)
		if j := judge(lost, past, present); j.Refused != nil || time.Until(j.Until) > day {
			t.Errorf("with the proof: until %v, %v", j.Until, j.Refused)
		}
		if j := judge(lost, past); j.Refused == nil {
			t.Errorf("a node that hides the replacement keeps the key alive until %v", j.Until)
		}
		if j := judge(successorOf(t, p.bob), p.bobName, past); j.Refused == nil {
			t.Errorf("an unknown successor of the client's own key is accepted until %v", j.Until)
		}
	})
}
