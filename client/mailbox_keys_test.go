package client

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/wire"
)

// host connects as an identity from a host of its own, which has nothing but the identity.
func (f *fakeCluster) host(t *testing.T, id *envelope.Identity) *Client {
	t.Helper()
	keys, err := OpenKeyStore(keysInMemory(t))
	if err != nil {
		t.Fatal(err)
	}
	return connect(t, f.optionsFor(id.Name(), id, keys))
}

// For months, three hosts of a service take turns in receiving, and each starts anew with nothing now and then. Every
// message is read, whoever made the key that it is sealed to.
func TestHostsShareTheirKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		hosts := []*Client{bob, f.host(t, bob.opts.Identity), f.host(t, bob.opts.Identity)}
		for d := range 70 {
			mustSend(t, alice, "box", fmt.Sprint(d))
			time.Sleep(day)
			n := d % len(hosts)
			if d%10 == 9 {
				hosts[n].Close()
				hosts[n] = f.host(t, bob.opts.Identity)
			}
			ms, err := hosts[n].Receive(t.Context(), "box", Max(5))
			if err != nil || len(ms) != 1 || string(ms[0].Body) != fmt.Sprint(d) {
				t.Fatalf("day %d: %d messages, %v", d, len(ms), err)
			}
			if err := ms[0].Ack(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		ring, err := hosts[0].opts.KeyStore.store.Ring(f.recordOf(t, "box").MailboxID)
		if err != nil || len(ring.Keys) > 5 {
			t.Errorf("%d keys are left, %v", len(ring.Keys), err)
		}
	})
}

// The keys of a mailbox with keys=local come into the cluster when its owner says so, from all hosts that have some.
func TestKeysMoveWhenTheirOwnerSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := localPair(t, f)
		mustSend(t, alice, "box", "to the first host")
		second := f.host(t, bob.opts.Identity)
		if ms, _ := second.Receive(t.Context(), "box"); len(ms) != 0 {
			t.Fatal("a host without keys reads")
		}
		alice.Close()
		alice = connect(t, f.optionsFor("alice", alice.opts.Identity, nil))
		mustSend(t, alice, "box", "to the second host")
		for _, c := range []*Client{bob, second} {
			if _, err := c.SetMailbox(t.Context(), "box", KeysSetting(true)); err != nil {
				t.Fatal(err)
			}
		}
		third := f.host(t, bob.opts.Identity)
		ms, err := third.Receive(t.Context(), "box", Max(5))
		if err != nil || len(ms) != 2 {
			t.Fatalf("a host that starts with nothing gets %d messages, %v", len(ms), err)
		}
		if _, err := third.SetMailbox(t.Context(), "box", KeysSetting(false)); !errs.Is(err, CodePreconditionFailed) {
			t.Errorf("keys that others may need leave the cluster: %v", err)
		}
	})
}

// A service runs on two hosts, each with its own disk. If one of them is lost, the other reads all messages.
func TestLostHostTakesNoMessagesAlong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		keys, err := OpenKeyStore(keysInMemory(t))
		if err != nil {
			t.Fatal(err)
		}
		second := connect(t, f.optionsFor("bob", bob.opts.Identity, keys))
		second.Receive(t.Context(), "box") // it may be refused because the keys are missing
		mustSend(t, alice, "box", "job")
		second.Close()
		if ms, err := bob.Receive(t.Context(), "box"); err != nil || len(ms) != 1 {
			t.Errorf("the host that is left gets %d messages, %v", len(ms), err)
		}
	})
}

// A copy of a service's identity and keys still reads its mailbox weeks later.
func TestCopyOfAnIdentityStaysGood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		box, _ := bob.mailbox("box")
		id := box.cachedView().Ref.ID
		ring, err := bob.opts.KeyStore.store.Ring(id)
		if err != nil {
			t.Fatal(err)
		}
		copied, err := OpenKeyStore(keysInMemory(t))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := copied.store.Change(id, "box", func(k *keystore.Ring) error {
			k.Keys = ring.Keys
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			time.Sleep(mailboxkeys.EpochLength)
			if _, err := bob.Receive(t.Context(), "box"); err != nil {
				t.Fatal(err)
			}
		}
		mustSend(t, alice, "box", "x")
		bob.Close()
		restored := connect(t, f.optionsFor("bob", bob.opts.Identity, copied))
		if ms, err := restored.Receive(t.Context(), "box"); err != nil || len(ms) != 1 {
			t.Errorf("%d messages, %v", len(ms), err)
		}
	})
}

// Where keys are to stay with their owner, a host without any makes none, which would take the messages away from the
// host that has them.
func TestHostWithoutLocalKeysMakesNone(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	if _, err := bob.CreateMailbox(t.Context(), "secret", With(KeysSetting(false))); err != nil {
		t.Fatal(err)
	}
	second := f.host(t, bob.opts.Identity)
	if _, err := second.Receive(t.Context(), "secret"); !errs.Is(err, CodeNoKey) {
		t.Errorf("a host without keys: %v", err)
	}
	mustSend(t, alice, "secret", "x")
	if ms, err := bob.Receive(t.Context(), "secret"); err != nil || len(ms) != 1 {
		t.Errorf("the host with the keys gets %d messages, %v", len(ms), err)
	}
	if n := len(taken[*wire.KeyRecordPublish](f)); n != 0 {
		t.Errorf("%d key records were published after the first ones", n)
	}
}

// The keys are in two places, and either is enough: a copy that cannot be read is written anew.
func TestOneGoodCopyOfTheKeysIsEnough(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	id := f.recordOf(t, "box").MailboxID
	reads := func(c *Client, what string) {
		t.Helper()
		mustSend(t, alice, "box", what)
		if ms, err := c.Receive(t.Context(), "box"); err != nil || len(ms) != 1 || ms[0].Ack(t.Context()) != nil {
			t.Errorf("%s: %d messages, %v", what, len(ms), err)
		}
	}
	f.mu.Lock()
	f.boxes["box"].ring, f.boxes["box"].ringVersion = []byte("of somebody else"), 9
	f.mu.Unlock()
	if _, err := f.host(t, bob.opts.Identity).Receive(t.Context(), "box"); !errs.Is(err, CodeBadSeal) {
		t.Errorf("a host with nothing but the bad copy: %v", err)
	}
	dir := dirOf(bob.opts.KeyStore)
	again, err := OpenKeyStore(dir)
	if err != nil {
		t.Fatal(err)
	}
	reads(connect(t, f.optionsFor("bob", bob.opts.Identity, again)), "the file is good")
	reads(f.host(t, bob.opts.Identity), "the cluster has the keys again")
	if err := files.WriteFile(again.store.File(id), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	if again, err = OpenKeyStore(dir); err != nil {
		t.Fatal(err)
	}
	reads(connect(t, f.optionsFor("bob", bob.opts.Identity, again)), "the file is damaged")
}

// Two programs may have made a key for the same epoch. The one that senders know of counts, in whatever order the keys
// come together.
func TestKeysForOneEpoch(t *testing.T) {
	now := time.Now()
	key := func(number uint32, published uint64) keystore.Key {
		k, err := envelope.GenerateEpochKey(number, now, now.Add(day))
		if err != nil {
			t.Fatal(err)
		}
		return keystore.Key{EpochKey: k, Published: published}
	}
	known, wrong, never := key(3, 0), key(3, 7), key(3, 0)
	record := &envelope.KeyRecord{Epochs: []envelope.EpochPublic{known.Public()}}
	for _, tt := range []struct {
		a, b, want keystore.Key
		record     *envelope.KeyRecord
	}{
		{known, wrong, known, record}, {wrong, known, known, record}, {never, known, known, record},
		{never, wrong, wrong, nil}, {wrong, never, wrong, nil}, {never, known, never, nil},
	} {
		all, more := (&keystore.Ring{Keys: []keystore.Key{tt.a}}).With(&keystore.Ring{Keys: []keystore.Key{tt.b,
			key(4, 0)}}, tt.record)
		if len(all.Keys) != 2 || all.Keys[0].ID() != tt.want.ID() || !more {
			t.Errorf("of %v and %v %v counts", tt.a, tt.b, all.Keys[0])
		}
	}
}

// A service has lost its identity, and gets a new one under the same name. It takes its mailboxes back, and what waits
// in them is counted and can be removed. A sender that runs all the time goes on once it has accepted the new identity.
func TestReclaimMailboxes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		mustCreate(t, alice, "other")
		mustSend(t, alice, "box", "lost", "lost, too")
		lost := bob

		id, err := envelope.NewIdentity("bob")
		if err != nil {
			t.Fatal(err)
		}
		bob = f.host(t, id)
		if _, err := bob.Receive(t.Context(), "box"); !errs.Is(err, CodeNoKey) {
			t.Errorf("before it has taken the mailbox back: %v", err)
		}
		names, err := bob.ReclaimMailboxes(t.Context())
		if err != nil || len(names) != 1 || names[0] != "box" {
			t.Fatalf("took back %v, %v", names, err)
		}
		if names, err := bob.ReclaimMailboxes(t.Context()); err != nil || len(names) != 0 {
			t.Errorf("the second time it took back %v, %v", names, err)
		}
		if n, err := bob.Unreadable(t.Context(), "box"); err != nil || n != 2 {
			t.Errorf("%d messages are unreadable, %v", n, err)
		}

		time.Sleep(2 * time.Hour) // her session to the lost identity is over
		// The old identity was only mislaid. It does no harm to what the new one gets.
		if _, err := lost.Receive(t.Context(), "box"); !errs.Is(err, CodeKeyChanged) {
			t.Errorf("a program that still runs with the old identity: %v", err)
		}
		if _, err := f.host(t, lost.opts.Identity).Receive(t.Context(), "box"); !errs.Is(err, CodeNoKey) {
			t.Errorf("one that starts with it: %v", err)
		}
		if _, err := alice.Send(t.Context(), "box", []byte("to whom?")); !errs.Is(err, CodeKeyChanged) {
			t.Errorf("a sender that has not accepted the new identity: %v", err)
		}
		if _, err := alice.opts.Pins.Accept("bob"); err != nil {
			t.Fatal(err)
		}
		mustSend(t, alice, "box", "welcome back")
		if _, err := alice.Unreadable(t.Context(), "box"); !errs.Is(err, CodePermissionDenied) {
			t.Errorf("somebody else counts: %v", err)
		}
		if n, err := bob.DiscardUnreadable(t.Context(), "box"); err != nil || n != 2 {
			t.Errorf("%d messages were removed, %v", n, err)
		}
		ms, err := bob.Receive(t.Context(), "box", Max(5))
		if err != nil || len(ms) != 1 || string(ms[0].Body) != "welcome back" {
			t.Errorf("%d messages, %v", len(ms), err)
		}
		if n, err := bob.Unreadable(t.Context(), "box"); err != nil || n != 0 {
			t.Errorf("then %d are unreadable, %v", n, err)
		}
	})
}

// The owner of a mailbox stays away. Senders are warned before they cannot send any more, and then told since when.
func TestOwnerStaysAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := f.client(t, "alice"), f.client(t, "bob")
		mustCreate(t, bob, "box", With(KeysLastSetting(false)))
		bob.Close()
		alice.Close()
		var log bytes.Buffer
		o := f.optionsFor("alice", alice.opts.Identity, nil)
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		alice = connect(t, o)
		warned := 0
		for d := range 31 {
			_, err := alice.Send(t.Context(), "box", []byte("are you there?"))
			_, away, _ := alice.KeysUntil(t.Context(), "box")
			says := strings.Count(log.String(), "keys expire soon") > warned
			if says {
				warned++
			}
			if ended := d >= 30; ended != (err != nil) || !ended && (away != (d >= 20) || says != away) {
				t.Errorf("day %d: away %v, warned %v, %v", d, away, says, err)
			}
			if err != nil && !strings.Contains(err.Error(), "expired on 20") {
				t.Errorf("day %d: %v", d, err)
			}
			time.Sleep(day)
		}
	})
}

// An owner changes its identity key, perhaps because the old one may be known to others. What waits stays readable, on
// every host that has the new identity, and nobody reads it with the old one.
func TestHandOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		mustSend(t, alice, "box", "before")
		for _, name := range []string{"first", "second"} { // it can be done again
			id, err := envelope.NewIdentity("bob")
			if err != nil {
				t.Fatal(err)
			}
			next := f.host(t, id)
			for _, want := range []int{1, 0} { // the second call finds nothing to do
				if names, err := bob.HandOver(t.Context(), next); err != nil || len(names) != want {
					t.Fatalf("%s: handed over %v, %v", name, names, err)
				}
			}
			late, err := envelope.NewIdentity("bob")
			if err != nil {
				t.Fatal(err)
			}
			old := f.host(t, bob.opts.Identity)
			if _, err := old.HandOver(t.Context(), f.host(t, late)); !errs.Is(err, CodeKeyChanged) {
				t.Errorf("%s: a host with the old key makes another one: %v", name, err)
			}
			time.Sleep(2 * time.Hour)
			mustSend(t, alice, "box", "after the "+name)
			if _, err := bob.Receive(t.Context(), "box"); err == nil {
				t.Errorf("%s: the old key still receives", name)
			}
			bob = next
		}
		// A host that starts with the newest identity and nothing else reads all.
		ms, err := f.host(t, bob.opts.Identity).Receive(t.Context(), "box", Max(5))
		if err != nil || len(ms) != 3 || string(ms[0].Body) != "before" || string(ms[2].Body) != "after the second" {
			t.Errorf("%d messages, %v", len(ms), err)
		}
	})
}

// Hosts that keep keys for themselves would lose messages if the identity changed without them.
func TestHandOverNeedsKeysInTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		_, bob := localPair(t, f)
		id, err := envelope.NewIdentity("bob")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := bob.HandOver(t.Context(), f.host(t, id)); !errs.Is(err, CodePreconditionFailed) {
			t.Errorf("handed over: %v", err)
		}
	})
}

// The change of an identity key stops after the private keys were sealed to the next identity, and before anybody was
// told. Another attempt goes on, also from a host that has nothing but the cluster's copy.
func TestHandOverGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		mustSend(t, alice, "box", "before")
		id, err := envelope.NewIdentity("bob")
		if err != nil {
			t.Fatal(err)
		}
		box, _ := bob.mailbox("box")
		known, err := box.resolve(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		ring, err := box.keys.LoadRing(t.Context(), known)
		if err != nil {
			t.Fatal(err)
		}
		sealed := surely(id.SealKeyring(ring.Mailbox, ring.Formerly(bob.opts.Identity.PublicKey()).Marshal()))
		f.change(func() { f.boxes["box"].ring = sealed })
		next := f.host(t, id)
		if names, err := f.host(t, bob.opts.Identity).HandOver(t.Context(), next); err != nil || len(names) != 1 {
			t.Fatalf("handed over %v, %v", names, err)
		}
		if ms, err := next.Receive(t.Context(), "box"); err != nil || len(ms) != 1 {
			t.Errorf("%d messages, %v", len(ms), err)
		}
	})
}

// exchange has an owner look at its keys, and then passes it a message.
func exchange(t *testing.T, from, owner *Client) {
	t.Helper()
	if ms, err := owner.Receive(t.Context(), "box"); err != nil || len(ms) > 0 {
		t.Fatalf("%d messages, %v", len(ms), err)
	}
	mustSend(t, from, "box", "x")
	if err := receiveBody(t, owner, "x").Ack(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// exchangeFor passes a message every other day.
func exchangeFor(t *testing.T, days int, from, owner *Client) {
	t.Helper()
	for range days / 2 {
		time.Sleep(2 * day)
		exchange(t, from, owner)
	}
}

// Key records were published after the backup. Senders that know them and senders that do not reach the owner, whatever
// it still has, and keys go on rotating.
func TestKeysAfterARestore(t *testing.T) {
	owners := []string{"running", "restarted", "empty", "empty, newer keyring", "local", "local, restarted"}
	for _, owner := range owners {
		for _, days := range []int{8, 36} {
			t.Run(fmt.Sprint(owner, ", ", days), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { keysAfterARestore(t, owner, days) })
			})
		}
	}
}

func keysAfterARestore(t *testing.T, owner string, days int) {
	f := newSlowFake(t)
	alice, bob := f.client(t, "alice"), f.client(t, "bob")
	if !strings.HasPrefix(owner, "local") {
		mustCreate(t, bob, "box")
	} else {
		mustCreate(t, bob, "box", With(KeysSetting(false)))
	}
	backup := f.backup()
	exchangeFor(t, days, alice, bob)
	if later := f.backup()["box"]; owner == "empty, newer keyring" {
		backup["box"].ring, backup["box"].ringVersion = later.ring, later.ringVersion
	}
	for range 2 {
		lost := f.recordOf(t, "box")
		f.restore(backup)
		switch owner {
		case "restarted", "local, restarted":
			bob = f.restarted(t, bob)
		case "empty", "empty, newer keyring":
			bob = f.host(t, bob.opts.Identity)
		}
		exchange(t, alice, bob)
		exchange(t, f.restarted(t, alice), bob)
		if err := f.recordOf(t, "box").Follows(lost); err != nil || len(taken[*wire.KeyRecordPublish](f)) != 1 {
			t.Fatalf("%d records were published, %v", len(taken[*wire.KeyRecordPublish](f)), err)
		}
	}
	version := f.recordOf(t, "box").Version
	exchangeFor(t, 14, alice, bob)
	if n := f.recordOf(t, "box").Version - version; n != 2 {
		t.Errorf("%d records in the next two weeks", n)
	}
}

// While the owner is away, a sender uses a restored record only if that leads to the same key as the newest one. So a
// node gains no older key by claiming a restore.
func TestRestoreRollsNoKeyBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		old := f.backup()
		exchangeFor(t, 8, alice, bob)
		recent := f.backup()
		exchangeFor(t, 8, alice, bob)
		f.restore(recent)
		mustSend(t, alice, "box", "x")
		if epoch := taken[*wire.Send](f)[0].Items[0].Header.Epoch; epoch != 3 {
			t.Errorf("sealed to epoch %d in the third week", epoch)
		}
		keyless, other := old.clone(), old.clone()
		keyless["box"].version, keyless["box"].record = 0, nil
		other["box"].version, other["box"].record, other["box"].id = 0, nil, [16]byte{1}
		for i, backup := range []fakeBackup{old, keyless, old, other, old} {
			f.restore(backup)
			_, err := alice.Send(t.Context(), "box", nil)
			if !errs.Is(err, CodeNoKey) || len(taken[*wire.Send](f)) > 0 {
				t.Fatalf("backup %d: %d sends, %v", i, len(taken[*wire.Send](f)), err)
			}
		}
		exchange(t, alice, bob)
	})
}

// A node claims a restore to the owner alone, and keeps the record with the high version for weeks.
func TestRecordOfAClaimedRestoreIsOfNoUseLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		honest, incarnation := f.backup(), f.incarn
		f.restore(honest)
		exchange(t, bob, bob)
		kept := f.backup()
		f.replace(honest, incarnation)
		exchangeFor(t, 16, alice, f.restarted(t, bob))
		f.replace(kept, incarnation)
		time.Sleep(2 * time.Hour)
		box, _ := alice.mailbox("box")
		if _, err := box.fetchRecord(t.Context()); !errors.Is(err, envelope.ErrRollback) {
			t.Errorf("keys of 16 days ago: %v", err)
		}
	})
}

func TestRestoreInTheFutureUsesUpNoVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		f.replace(f.backup(), math.MaxUint64)
		exchange(t, alice, bob)
		if all := taken[*wire.KeyRecordPublish](f); len(all) > 0 {
			t.Errorf("the owner signs version %d", all[0].Version)
		}
	})
}

// An owner works with a restored copy for a while, and then with the living cluster again. What waited there can be
// read, and keys go on rotating.
func TestRestoredCopyDestroysNoKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := localPair(t, f)
		backup := f.backup()
		mustSend(t, alice, "box", "waits")
		living, incarnation := f.backup(), f.incarn
		f.restore(backup)
		exchangeFor(t, 12, bob, bob)
		f.replace(living, incarnation)
		bob = f.restarted(t, bob)
		receiveBody(t, bob, "waits").Ack(t.Context())
		exchangeFor(t, 32, alice, bob)
	})
}

// Keys from before a restore go by time, later ones as soon as nothing waits for them.
func TestKeysAreDestroyedAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		f.restore(f.backup())
		exchangeFor(t, 40, alice, bob)
		ring, _ := bob.opts.KeyStore.store.Look(f.recordOf(t, "box").MailboxID)
		if ring.Has(1) || !ring.Has(2) || ring.Has(3) {
			t.Errorf("has the first keys: %v, %v, %v", ring.Has(1), ring.Has(2), ring.Has(3))
		}
	})
}

// Messages come back whose key was destroyed after the backup. They hold nothing up, and can be removed.
func TestRestoredMessagesWithoutAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		mustSend(t, alice, "box", "consumed")
		backup := f.backup()
		receiveBody(t, bob, "consumed").Ack(t.Context())
		exchangeFor(t, 12, alice, bob)
		later := f.backup()["box"]
		backup["box"].ring, backup["box"].ringVersion = later.ring, later.ringVersion
		f.restore(backup)
		exchange(t, alice, bob)
		if n, err := bob.Unreadable(t.Context(), "box"); n != 1 || err != nil {
			t.Errorf("%d are unreadable, %v", n, err)
		}
		if n, err := bob.DiscardUnreadable(t.Context(), "box"); n != 1 || err != nil {
			t.Errorf("%d were removed, %v", n, err)
		}
		if box, err := bob.ShowMailbox(t.Context(), "box"); err != nil || len(box.Waiting) > 0 {
			t.Errorf("%+v, %v", box, err)
		}
	})
}

func TestFirstKeysWereMadeAfterTheBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := f.client(t, "alice"), f.client(t, "bob")
		mustCreate(t, bob, "box", NoKeys())
		backup := f.backup()
		exchange(t, alice, bob)
		f.restore(backup)
		exchange(t, alice, bob)
		f.restore(backup)
		exchange(t, alice, f.host(t, bob.opts.Identity))
	})
}

// The owner's identity got a new key after the backup. Nothing is sealed to the old one again, and the new one takes
// the mailbox over once more, with what waits in it.
func TestRestoreUndoesNoHandOver(t *testing.T) {
	for _, owner := range []string{"running", "restarted", "ensuring", "without a disk"} {
		t.Run(owner, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSlowFake(t)
				alice, old := pair(t, f)
				mustSend(t, old, "box", "saved")
				backup := f.backup()
				bob := f.host(t, newIdentity(t, "bob"))
				if owner == "without a disk" {
					bob.opts.KeyStore.store.RefuseChanges(fs.ErrPermission)
				}
				if _, err := old.HandOver(t.Context(), bob); err != nil {
					t.Fatal(err)
				}
				mustSend(t, alice, "box", "lost")
				f.restore(backup)
				if _, err := alice.Send(t.Context(), "box", nil); !errs.Is(err, CodeNoKey) {
					t.Errorf("before the owner is back: %v", err)
				}
				if pin, _, _ := alice.opts.Pins.Lookup("bob"); pin.Changed() {
					t.Error("the old identity is offered to be accepted")
				}
				if owner == "restarted" || owner == "ensuring" {
					bob = f.restarted(t, bob)
				}
				if owner == "ensuring" { // a service does this before it receives
					if _, err := bob.EnsureMailboxes(t.Context(), MailboxSpec{Name: "box"}); err != nil {
						t.Fatal(err)
					}
				}
				receiveBody(t, bob, "saved").Ack(t.Context())
				exchange(t, alice, bob)
				if epoch := taken[*wire.Send](f)[0].Items[0].Header.Epoch; epoch <= 2 {
					t.Errorf("sealed to epoch %d, which the old identity knows", epoch)
				}
			})
		})
	}
}

// An identity that has given way does not come back with a restore, even if it shares the key store of the next one.
func TestRestoreBringsNoIdentityBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, old := pair(t, f)
		bob := connect(t, f.optionsFor("bob", newIdentity(t, "bob"), old.opts.KeyStore))
		if _, err := old.HandOver(t.Context(), bob); err != nil {
			t.Fatal(err)
		}
		backup := f.backup()
		exchangeFor(t, 8, alice, bob)
		f.restore(backup)
		if _, err := f.restarted(t, old).Receive(t.Context(), "box"); err == nil {
			t.Error("the old identity receives")
		}
		exchange(t, alice, bob)
	})
}

// Several hosts of the owner meet the restored cluster at once, and it refuses records at first.
func TestKeepersTryAgainAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		backup := f.backup()
		exchangeFor(t, 16, alice, bob)
		f.restore(backup)
		hosts := []*Client{bob, f.host(t, bob.opts.Identity), f.host(t, bob.opts.Identity)}
		until := time.Now().Add(20 * time.Second)
		f.onRequest(func(r *fakeRequest) (what fault) {
			if r.t == wire.TypeKeyRecordPublish && time.Now().Before(until) {
				what.failure = refuseWith(wire.CodeUnavailable)
			}
			return what
		})
		for range 2 {
			for _, host := range hosts {
				go host.Receive(t.Context(), "box")
			}
			time.Sleep(28 * time.Second)
		}
		for _, host := range hosts {
			exchange(t, alice, host)
		}
	})
}
