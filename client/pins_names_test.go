package client

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// withPair runs a test in a bubble, where alice may send to bob's mailbox "box".
func withPair(t *testing.T, test func(t *testing.T, f *fakeCluster, alice, bob *Client)) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		test(t, f, alice, bob)
	})
}

func successorOf(t *testing.T, c *Client) *envelope.Identity {
	id := newIdentity(t, c.self.Name())
	if err := id.Succeed(c.opts.Identity, time.Now()); err != nil {
		t.Fatal(err)
	}
	return id
}

// wantTrust receives and acknowledges the next message.
func wantTrust(t *testing.T, c *Client, trust string) *Message {
	t.Helper()
	ms, err := c.Receive(t.Context(), "box")
	if err != nil || len(ms) != 1 {
		t.Fatalf("%d messages, %v", len(ms), err)
	}
	if err := ms[0].Ack(t.Context()); err != nil || ms[0].Trust != trust {
		t.Fatalf("trust %s, want %s; %v", ms[0].Trust, trust, err)
	}
	return ms[0]
}

// wantRefused sends a message, which must not be shown.
func wantRefused(t *testing.T, from, to *Client) {
	t.Helper()
	mustSend(t, from, "box", "x")
	if ms, err := to.Receive(t.Context(), "box"); !errs.Is(err, CodeKeyChanged) {
		t.Fatalf("%d messages, %v", len(ms), err)
	}
}

func wantUnsent(t *testing.T, c *Client, mailbox string, code Code, opts ...SendOption) {
	t.Helper()
	if _, err := c.Send(t.Context(), mailbox, nil, opts...); !errs.Is(err, code) {
		t.Fatalf("sending to %s: %v, want %s", mailbox, err, code)
	}
}

// sayPrincipal makes the nodes name a principal for all sessions so far, and leave lineages out.
func (f *fakeCluster) sayPrincipal(principal string) {
	f.change(func() {
		for id := range f.origins {
			f.origins[id] = wire.Origin{Principal: principal}
		}
	})
}

func TestPrincipalMakesNoNameTrue(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		exchange(t, alice, bob)
		for _, said := range []string{"alice", "", "mallory"} {
			mustSend(t, f.host(t, newIdentity(t, "alice")), "box", "x")
			f.sayPrincipal(said)
			if _, err := bob.Receive(t.Context(), "box"); !errs.Is(err, CodeKeyChanged) {
				t.Errorf("principal %q: %v", said, err)
			}
		}
	})
}

// A stolen identity key is of no use with another certificate, but services whose two names differ can be pinned.
func TestNameNeedsItsPrincipal(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		exchange(t, alice, bob)
		wantRefused(t, connect(t, f.optionsFor("shop", alice.opts.Identity, nil)), bob)
		wantRefused(t, connect(t, f.optionsFor("shop", successorOf(t, alice), nil)), bob)
		o := f.options(t, "shop")
		o.Identity = newIdentity(t, "payroll")
		f.enrol(o.Identity)
		shop := connect(t, o)
		mustCreate(t, shop, "bait")
		wantUnsent(t, bob, "bait", CodeKeyChanged)
		wantRefused(t, shop, bob)
		bob.opts.Pins.Check("payroll", o.Identity.PublicKey()) // as older programs pin
		mustSend(t, shop, "box", "x")
		if m := wantTrust(t, bob, TrustPinned); m.Sender != "payroll" || m.Principal != "shop" {
			t.Errorf("from %s by %s", m.Sender, m.Principal)
		}
	})
}

func TestRefusedNamesDieSlowly(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		bob.opts.Pins.Check("alice", key(9))
		mustSend(t, alice, "box", "x")
		var waited time.Duration
		for range 20 {
			time.Sleep(waited)
			bob.Receive(t.Context(), "box")
			nacks := taken[*wire.Nack](f)
			want := min(max(2*waited, time.Minute), 12*time.Hour)
			if waited = time.Duration(nacks[len(nacks)-1].DelayMillis) * time.Millisecond; waited != want {
				t.Fatalf("a delay of %v, want %v", waited, want)
			}
		}
		if state, _, _ := f.state("box", 1); state != stateDead {
			t.Errorf("state %d", state)
		}
	})
}

func TestEveryAckPins(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, _, bob *Client) {
		path := filepath.Join(t.TempDir(), "pins.toml")
		bob.usePins(openPins(t, path))
		for name, ack := range map[string]func(){
			"one": func() { receiveBody(t, bob, "x").Ack(t.Context()) },
			"all": func() { bob.AckAll(t.Context(), receiveBody(t, bob, "x")) },
			"handle": func() {
				handle, other := receiveBody(t, bob, "x").Handle(), f.restarted(t, bob)
				other.usePins(openPins(t, path))
				other.Handles(handle).Ack(t.Context())
			},
			"handler": func() {
				ctx, stop := context.WithTimeout(t.Context(), time.Second)
				defer stop()
				bob.Subscribe(ctx, "box", func(context.Context, *Message) error { return nil })
			},
		} {
			mustSend(t, f.client(t, name), "box", "x")
			ack()
			if pin, _, err := openPins(t, path).Lookup(name); pin.Principal != name {
				t.Errorf("%s: %+v, %v", name, pin, err)
			}
		}
	})
}

// A receiver that is never idle still hears of what another process changes.
func TestBlockReachesABusyReceiver(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		path := filepath.Join(t.TempDir(), "pins.toml")
		bob.usePins(openPins(t, path))
		exchange(t, alice, bob)
		exchange(t, alice, bob)
		openPins(t, path).Block("alice")
		for range 3 {
			mustSend(t, alice, "box", "x")
			bob.Receive(t.Context(), "box")
			time.Sleep(pinstore.CacheFor / 2)
		}
		wantRefused(t, alice, bob)
		wantRefused(t, f.host(t, successorOf(t, alice)), bob)
	})
}

func TestKnownOnly(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		mustCreate(t, alice, "hers")
		bob.opts.KnownOnly = true
		bob.directory = newDirectory(bob)
		wantUnsent(t, bob, "hers", CodeKeyChanged)
		wantRefused(t, alice, bob)
		bob.opts.Pins.Add("alice", alice.opts.Identity.PublicKey(), "alice")
		time.Sleep(refusedDelay)
		wantTrust(t, bob, TrustPinned)
		mustSend(t, bob, "hers", "x")
		exchange(t, bob, bob)
	})
}

func TestKnownOwnerStaysKnown(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		mallory := newIdentity(t, "mallory")
		for _, name := range []string{"bob.first", "bob.next", "other"} {
			mustCreate(t, bob, name)
		}
		mustSend(t, alice, "bob.first", "x")
		mustSend(t, alice, "bob.next", "x")
		honest := f.backup()
		f.usurp(t, bob, "bob.next", mallory)
		f.usurp(t, bob, "other", mallory)
		alice = f.restarted(t, alice)
		wantUnsent(t, alice, "bob.next", CodeKeyChanged)
		wantUnsent(t, alice, "other", CodeKeyChanged, Owner("bob"))
		wantUnsent(t, alice, "bob.first", CodeKeyChanged, Owner("carol"))
		wantUnsent(t, f.host(t, bob.opts.Identity), "other", CodeKeyChanged, Owner("bob")) // it needs no pins
		if _, err := alice.opts.Pins.AcceptKey("bob.next", bob.opts.Identity.Fingerprint()); err == nil {
			t.Error("an owner with another fingerprint was accepted")
		}
		if pin, err := alice.opts.Pins.AcceptKey("bob.next", mallory.Fingerprint()); pin.Key != mallory.PublicKey() {
			t.Error(pin, err)
		}
		mustSend(t, alice, "bob.next", "x")
		f.replace(honest, f.incarn)
		mustSend(t, alice, "other", "the refused owner was not pinned")
	})
}

// Reply goes to nobody else, not even to somebody who is pinned as the owner of the mailbox.
func TestReplyGoesToTheKeyThatAsked(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		carol := f.client(t, "carol")
		mustCreate(t, carol, "carols")
		mustCreate(t, alice, "hers")
		mustSend(t, bob, "carols", "x")
		answer := func(from *Client, to SendOption) error {
			from.Send(t.Context(), "box", []byte("?"), to)
			_, err := receiveBody(t, bob, "?").Reply(t.Context(), nil)
			return err
		}
		if err := answer(alice, ReplyTo("carols")); !errors.As(err, new(*NameError)) {
			t.Errorf("to another key: %v", err)
		}
		err := errors.Join(answer(alice, ReplyTo("hers")),
			answer(alice, ReplyToOther("carols", carol.opts.Identity.PublicKey())))
		next := f.host(t, newIdentity(t, "alice"))
		alice.HandOver(t.Context(), next)
		if err := errors.Join(err, answer(next, ReplyTo("hers"))); err != nil {
			t.Error(err)
		}
	})
}

func TestSuccessorMovesThePin(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		exchange(t, alice, bob)
		var said []string
		bob.opts.OnEvent = func(e Event) {
			if e.Kind == EventNewKey {
				said = append(said, e.Name)
			}
		}
		mustSend(t, f.host(t, successorOf(t, f.host(t, successorOf(t, alice)))), "box", "two keys later")
		mustSend(t, alice, "box", "from a host that lags")
		wantTrust(t, bob, TrustPinned)
		wantTrust(t, bob, TrustFormer)
		time.Sleep(org.Overlap + time.Minute)
		wantRefused(t, alice, bob)
		time.Sleep(defaultTTL + time.Hour)
		mustSend(t, alice, "box", "dated back by a node")
		f.change(func() { f.boxes["box"].messages[4].item.StoredMillis = 1 })
		if _, err := bob.Receive(t.Context(), "box"); !errs.Is(err, CodeKeyChanged) {
			t.Error(err)
		}
		if pin, _, _ := bob.opts.Pins.Lookup("alice"); pin.Changed() || len(said) != 1 {
			t.Errorf("%+v, told of %v", pin, said)
		}
	})
}

func TestTwoSuccessorsNeedAPerson(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		thief, rightful := f.host(t, successorOf(t, alice)), f.host(t, successorOf(t, alice))
		exchange(t, alice, bob)
		exchange(t, thief, bob)
		wantRefused(t, rightful, bob)
		wantRefused(t, thief, bob)
		if _, err := bob.opts.Pins.Accept("alice"); !errors.Is(err, ErrWhichKey) {
			t.Error(err)
		}
		bob.opts.Pins.AcceptKey("alice", rightful.opts.Identity.Fingerprint())
		wantRefused(t, thief, bob)
		wantRefused(t, alice, bob)
		exchange(t, rightful, bob)
	})
}

func TestOwnFormerKeys(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, _, bob *Client) {
		bob.Send(t.Context(), "box", nil, Key("job"))
		next := f.host(t, newIdentity(t, "bob"))
		bob.HandOver(t.Context(), next)
		if sent, err := next.Send(t.Context(), "box", nil, Key("job")); !sent.Duplicate {
			t.Errorf("stored twice; %v", err)
		}
		bare, _ := envelope.ParseIdentity(next.opts.Identity.Marshal())
		wantTrust(t, f.host(t, bare), TrustFormer)
	})
}

// A sender that knows the mailbox restarts, and a node lies to it. Nothing is sealed.
func TestLiesAboutAMailbox(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		path := filepath.Join(t.TempDir(), "pins.toml")
		alice.usePins(openPins(t, path))
		deleted := f.backup()
		time.Sleep(time.Hour)
		bob.DeleteMailbox(t.Context(), "box")
		mustCreate(t, bob, "box")
		old := f.backup()
		exchangeFor(t, 16, alice, bob)
		honest, incarnation, next := f.backup(), f.incarn, successorOf(t, bob)
		edit := func(edit func(*fakeBox)) func() { return func() { f.change(func() { edit(f.boxes["box"]) }) } }
		for _, lie := range []struct {
			name string
			want Code
			tell func()
		}{
			{"an old record", CodeNoKey, func() { f.replace(old, incarnation) }},
			{"an old record, and a restore", CodeNoKey, func() { f.restore(old) }},
			{"the record of a deleted mailbox", CodeNoKey, func() { f.replace(deleted, incarnation) }},
			{"no record", CodeNoKey, edit(func(b *fakeBox) { b.record, b.version = nil, 0 })},
			{"another version", CodeBadSeal, edit(func(b *fakeBox) { b.version++ })},
			{"another id", CodeBadSeal, edit(func(b *fakeBox) { b.id[0]++ })},
			{"another principal", CodeKeyChanged, edit(func(b *fakeBox) { b.owner = "mallory" })},
			{"another owner", CodeKeyChanged, func() { f.usurp(t, bob, "box", newIdentity(t, "mallory")) }},
			{"the sender's name", CodeKeyChanged, func() { f.usurp(t, bob, "box", newIdentity(t, "alice")) }},
			{"no lineage", CodeKeyChanged, func() { f.usurp(t, bob, "box", next) }},
			{"another key's lineage", CodeKeyChanged, func() {
				f.usurp(t, bob, "box", newIdentity(t, "bob"))
				edit(func(b *fakeBox) { b.lineage = next.Lineage() })()
			}},
		} {
			f.replace(honest, incarnation)
			lie.tell()
			alice.usePins(openPins(t, path))
			_, err := f.restarted(t, alice).Send(t.Context(), "box", nil)
			if !errs.Is(err, lie.want) || len(taken[*wire.Send](f)) > 0 {
				t.Errorf("%s: %v, want %s", lie.name, err, lie.want)
			}
		}
		f.replace(honest, incarnation)
		exchange(t, f.restarted(t, alice), bob)
	})
}

// A node leaves a message out and repeats another. Only the id shows the second, and nothing the first.
func TestNodesCanDropAndRepeat(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		mustSend(t, alice, "box", "dropped", "twice")
		f.change(func() { f.boxes["box"].messages[0].item = f.boxes["box"].messages[1].item })
		if first, again := receiveBody(t, bob, "twice"), receiveBody(t, bob, "twice"); first.ID != again.ID {
			t.Error("a repeated message has another id")
		}
	})
}

// The owner has signed a high version for a node that claimed a restore. Honest nodes let no version be skipped.
func TestClaimedRestoreStopsNoRotation(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		honest, incarnation := f.backup(), f.incarn
		f.restore(honest)
		exchange(t, alice, bob)
		f.replace(honest, incarnation)
		f.onRequest(func(r *fakeRequest) (what fault) {
			if m, is := r.message.(*wire.KeyRecordPublish); is && m.Version > mailboxkeys.LostRenewals {
				what.failure = refuseWith(wire.CodePreconditionFailed)
			}
			return what
		})
		exchangeFor(t, 32, f.restarted(t, alice), f.restarted(t, bob))
	})
}

// An import stores messages anew, and without their principal.
func TestImportedMessagesOfAFormerKey(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		exchange(t, f.host(t, successorOf(t, alice)), bob)
		mustSend(t, alice, "box", "in time")
		time.Sleep(2 * org.Overlap)
		mustSend(t, alice, "box", "too late")
		f.sayPrincipal("")
		f.change(func() { f.boxes["box"].messages[1].item.StoredMillis = time.Now().UnixMilli() })
		wantTrust(t, bob, TrustFormer)
		if ms, err := bob.Receive(t.Context(), "box"); !errs.Is(err, CodeKeyChanged) {
			t.Errorf("%d messages, %v", len(ms), err)
		}
	})
}

// newIdentity creates an identity that claims a name.
func newIdentity(t *testing.T, name string) *envelope.Identity {
	t.Helper()
	id, err := envelope.NewIdentity(name)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// restarted connects a service again, with the same identity, keys and pins.
func (f *fakeCluster) restarted(t *testing.T, c *Client) *Client {
	t.Helper()
	o := f.optionsFor(c.opts.Identity.Name(), c.opts.Identity, c.opts.KeyStore)
	o.Pins = c.opts.Pins
	return connect(t, o)
}

// usurp makes the nodes serve another identity's key record for a mailbox, as if it followed the owner's.
func (f *fakeCluster) usurp(t *testing.T, owner *Client, name string, by *envelope.Identity) {
	t.Helper()
	box, err := owner.mailbox(name)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	key, err := envelope.GenerateEpochKey(9, now.Add(-time.Hour), now.Add(7*day))
	if err != nil {
		t.Fatal(err)
	}
	r := mailboxkeys.NextRecord(name, box.cachedView(), []envelope.EpochPublic{key.Public()}, now,
		envelope.PolicySealed)
	f.enrol(by)
	f.show(t, r, by)
	f.change(func() { f.boxes[name].owner = by.Name() })
}

// show makes the nodes serve a key record.
func (f *fakeCluster) show(t *testing.T, r *envelope.KeyRecord, by *envelope.Identity) {
	t.Helper()
	raw, err := r.Sign(by)
	if err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.boxes[r.Name]
	b.record, b.version = raw, r.Version
}

// A service that restarts seals what it sends to its own mailbox to its own key, not to one that a node made up.
func TestOwnMailboxIsNotTakenOver(t *testing.T) {
	for _, name := range []string{"mallory", "bob"} {
		f := newFake(t, 1)
		_, bob := pair(t, f)
		mustSend(t, bob, "box", "1")
		f.usurp(t, bob, "box", newIdentity(t, name))
		if _, err := f.restarted(t, bob).Send(t.Context(), "box", []byte("2")); !errs.Is(err, CodeKeyChanged) {
			t.Errorf("with another identity called %s as the owner: %v", name, err)
		}
	}
}

// A service cannot send under the name of another one, or of the receiver, even if the receiver has not met that name.
// Nor does it shut out the service that the name belongs to.
func TestSenderCannotTakeAnothersName(t *testing.T) {
	for _, name := range []string{"payments", "bob"} {
		f := newFake(t, 1)
		_, bob := pair(t, f)
		shop := connect(t, f.optionsFor("shop", newIdentity(t, name), nil))
		// An honest client would not even seal to a namesake.
		box, _ := shop.mailbox("box")
		known, _ := box.resolve(t.Context(), 0)
		session, _ := openSendSession(shop.opts.Identity, known, time.Now(), time.Hour)
		box.setSession(session)
		mustSend(t, shop, "box", "from the shop")
		ms, _ := bob.Receive(t.Context(), "box")
		for _, m := range ms {
			if m.Sender == name {
				t.Errorf("%q came as a message of %s, trust %s", m.Body, m.Sender, m.Trust)
			}
			m.Ack(t.Context())
		}
		if name == "bob" {
			continue
		}
		mustSend(t, f.client(t, name), "box", "from payments")
		if ms, err := bob.Receive(t.Context(), "box"); err != nil || len(ms) != 1 || ms[0].Sender != name {
			t.Errorf("of the service that has the name came %d messages, %v", len(ms), err)
		}
	}
}

// A sender is pinned by its first message that opens, not by one that does not.
func TestMessageThatDoesNotOpenPinsNobody(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	mustSend(t, alice, "box", "spoiled")
	f.mu.Lock()
	f.boxes["box"].messages[0].item.Sealed[20] ^= 1
	f.mu.Unlock()
	if ms, err := bob.Receive(t.Context(), "box"); len(ms) != 0 {
		t.Fatalf("%d messages, %v", len(ms), err)
	}
	mustSend(t, alice, "box", "whole")
	ms, err := bob.Receive(t.Context(), "box")
	if err != nil || len(ms) != 1 {
		t.Fatalf("%d messages, %v", len(ms), err)
	}
	if ms[0].Trust != TrustNew {
		t.Errorf("the first message of %s that is shown has trust %s", ms[0].Sender, ms[0].Trust)
	}
}

// A sender seals no message that lives longer than 14 days, whatever a node says about its mailbox.
func TestNodesCannotLengthenALife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, _ := pair(t, f)
		f.mu.Lock()
		f.ttl = 100 * 365 * day
		f.mu.Unlock()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		alice.Send(ctx, "box", []byte("x")) // the node may refuse a life other than the one it stated
		for _, m := range taken[*wire.Send](f) {
			until := time.Unix(int64(m.Items[0].Header.NotAfterMinutes)*60, 0)
			if time.Until(until) > defaultTTL+expiredAfter {
				t.Fatalf("a message was sealed that is good until %v", until)
			}
		}
	})
}

// The owner of a mailbox destroys a replaced key once every message that was sealed to it has expired, whatever a node
// says about how long they live.
func TestNodesCannotKeepAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		mustSend(t, alice, "box", "waits for ever")
		f.change(func() { f.ttl = 100 * 365 * day })
		for _, kept := range []bool{true, true, false} {
			time.Sleep(16 * day)
			if f.keepOn(t, bob, 0).Has(1) != kept {
				t.Fatalf("the first key is kept: %v", !kept)
			}
		}
	})
}

// A sender that restarts does not accept an older key record than it used before: the older keys may have been stolen
// since.
func TestOlderRecordIsRefusedAfterARestart(t *testing.T) {
	synctest.Test(t, olderRecordAfterARestart)
}

func olderRecordAfterARestart(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	box, _ := bob.mailbox("box")
	known := box.cachedView()
	epochs := slices.Clone(known.Record.Epochs[1:])
	epochs[0].NotBefore = time.Now().Add(-time.Hour)
	next := mailboxkeys.NextRecord("box", known, epochs, time.Now(), envelope.PolicySealed)
	f.show(t, next, bob.opts.Identity)
	mustSend(t, alice, "box", "1")
	f.show(t, known.Record, bob.opts.Identity)
	if _, err := f.restarted(t, alice).Send(t.Context(), "box", []byte("2")); err == nil {
		t.Errorf("sealed to what record %d says, after record %d", known.Version, next.Version)
	}
}
