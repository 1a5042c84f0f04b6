package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

const day = 24 * time.Hour

// newSlowFake returns a cluster for tests that run over weeks.
func newSlowFake(t *testing.T) *fakeCluster {
	f := newFake(t, 1)
	f.lookEvery = 1000 * day
	return f
}

// recordOf returns the key record that the cluster has of a mailbox.
func (f *fakeCluster) recordOf(t *testing.T, box string) *envelope.KeyRecord {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	r, err := envelope.ParseKeyRecord(f.boxes[box].record)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestCreatedMailboxHasTwoEpochs(t *testing.T) {
	f := newFake(t, 1)
	_, bob := pair(t, f)
	r := f.recordOf(t, "box")
	if err := r.Verify(time.Now(), "box"); err != nil {
		t.Fatal(err)
	}
	if len(r.Epochs) != 2 || r.Epochs[0].NotAfter != r.Epochs[1].NotBefore || r.Version != 1 ||
		r.Epochs[0].NotAfter.Sub(r.Epochs[0].NotBefore) != mailboxkeys.EpochLength ||
		r.Policy != envelope.PolicySealed {
		t.Errorf("%+v", r)
	}
	if left := time.Until(r.NotAfter); left < mailboxkeys.RecordLength-time.Hour {
		t.Errorf("the record is good for %v", left)
	}
	ring, err := bob.opts.KeyStore.store.Ring(r.MailboxID)
	if err != nil || len(ring.Keys) != 2 || ring.Keys[0].Published != 1 || ring.Keys[1].Published != 1 {
		t.Errorf("%+v, %v", ring, err)
	}
}

// For ten weeks a sender sends every day and the owner receives every day. Every message is read, epochs follow one
// another, and old keys are destroyed.
func TestEpochsRotate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		for d := range 70 {
			mustSend(t, alice, "box", fmt.Sprint(d))
			ms, err := bob.Receive(t.Context(), "box", Max(5))
			if err != nil || len(ms) != 1 || string(ms[0].Body) != fmt.Sprint(d) {
				t.Fatalf("day %d: %d messages, %v", d, len(ms), err)
			}
			if err := ms[0].Ack(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(day)
		}
		r := f.recordOf(t, "box")
		if last := r.Epochs[len(r.Epochs)-1].Number; last != 11 || len(r.Epochs) != 2 {
			t.Errorf("after ten weeks there are %d epochs to number %d", len(r.Epochs), last)
		}
		ring, _ := bob.opts.KeyStore.store.Ring(r.MailboxID)
		if low, high, _ := ring.Epochs(); low < 9 || high != 11 {
			t.Errorf("the keyring holds epochs %d to %d", low, high)
		}
		epochs := map[uint32]bool{}
		for _, m := range taken[*wire.Send](f) {
			epochs[m.Items[0].Header.Epoch] = true
		}
		if len(epochs) != 10 {
			t.Errorf("messages were sealed to %d epochs", len(epochs))
		}
	})
}

// A key is kept while a message waits for it, even long after the key was replaced.
func TestKeysAreKeptWhileMessagesWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		mustSend(t, alice, "box", "old")
		box, _ := bob.mailbox("box")
		for range 12 {
			time.Sleep(day)
			if _, err := box.keys.RenewIfDue(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		ring, _ := bob.opts.KeyStore.store.Ring(box.cachedView().Ref.ID)
		if low, high, _ := ring.Epochs(); low != 1 || high != 3 {
			t.Errorf("the keyring holds epochs %d to %d", low, high)
		}
		ms, err := bob.Receive(t.Context(), "box")
		if err != nil || len(ms) != 1 || string(ms[0].Body) != "old" {
			t.Fatalf("%d messages, %v", len(ms), err)
		}
		ms[0].Ack(t.Context())
		time.Sleep(2 * time.Hour)
		if _, err := box.keys.RenewIfDue(t.Context()); err != nil {
			t.Fatal(err)
		}
		ring, _ = bob.opts.KeyStore.store.Ring(box.cachedView().Ref.ID)
		if low, _, _ := ring.Epochs(); low != 2 {
			t.Errorf("the drained key is still there: from epoch %d", low)
		}
	})
}

// While the owner is away for weeks, messages still arrive, sealed to the last key. The owner can read them on return.
func TestOwnerAwayForWeeks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		f.mu.Lock()
		f.ttl, f.signer = 40*day, bob.opts.Identity
		f.mu.Unlock()
		bob.Close()
		for d := range 28 {
			mustSend(t, alice, "box", fmt.Sprint(d))
			time.Sleep(day)
		}
		back := connect(t, f.optionsFor("bob", bob.opts.Identity, bob.opts.KeyStore))
		ms, err := back.Receive(t.Context(), "box", Max(50))
		if err != nil || len(ms) != 28 {
			t.Fatalf("%d messages, %v", len(ms), err)
		}
		for i, m := range ms {
			if string(m.Body) != fmt.Sprint(i) || m.Ack(t.Context()) != nil {
				t.Fatalf("message %d is %q", i, m.Body)
			}
		}
		// On return there are fresh keys, which the sender uses from its next session on.
		if r := f.recordOf(t, "box"); r.Version != 2 || time.Until(r.NotAfter) < mailboxkeys.RecordLength-time.Hour {
			t.Errorf("%+v", r)
		}
		time.Sleep(2 * time.Hour)
		mustSend(t, alice, "box", "fresh")
		all := taken[*wire.Send](f)
		if epoch := all[len(all)-1].Items[0].Header.Epoch; epoch != 3 {
			t.Errorf("sealed to epoch %d after the return", epoch)
		}
	})
}

// If the owner is away for longer than its key record is valid, senders are told who has to do what, and that helps.
func TestOwnerAwayForTooLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := f.client(t, "alice"), f.client(t, "bob")
		mustCreate(t, bob, "box", With(KeysLastSetting(false)))
		mustSend(t, alice, "box", "before")
		time.Sleep(31 * day)
		_, err := alice.Send(t.Context(), "box", []byte("x"))
		e := asErrorOrNil(err)
		if e == nil || e.Code != CodeNoKey || e.Outcome != Definite || !strings.Contains(e.Hint, "Ask bob to run") {
			t.Fatalf("%#v", err)
		}
		if _, err := bob.Receive(t.Context(), "box"); err != nil {
			t.Fatal(err)
		}
		mustSend(t, alice, "box", "after")
	})
}

func TestEmptyMailboxGetsKeysFromItsOwner(t *testing.T) {
	f := newSlowFake(t)
	alice, bob := f.client(t, "alice"), f.client(t, "bob")
	ctx := context.Background()
	if _, err := bob.CreateMailbox(ctx, "box", NoKeys()); err != nil {
		t.Fatal(err)
	}
	if _, err := alice.Receive(ctx, "box"); !errs.Is(err, CodeNoKey) {
		t.Errorf("somebody else: %v", err)
	}
	if ms, err := bob.Receive(ctx, "box"); err != nil || len(ms) != 0 {
		t.Fatalf("%v", err)
	}
	mustSend(t, alice, "box", "x")
}

// Two receivers share a keyring, and both try to rotate the keys. If each has its own keyring, one of them comes
// second.
func TestTwoKeepers(t *testing.T) {
	for _, shared := range []bool{true, false} {
		t.Run(fmt.Sprintf("shared=%v", shared), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { twoKeepers(t, shared) })
		})
	}
}

func twoKeepers(t *testing.T, shared bool) {
	f := newSlowFake(t)
	alice, bob := pair(t, f)
	keys, err := OpenKeyStore(dirOf(bob.opts.KeyStore))
	if err != nil {
		t.Fatal(err)
	}
	if !shared {
		if keys, err = OpenKeyStore(keysInMemory(t)); err != nil {
			t.Fatal(err)
		}
	}
	bob2 := connect(t, f.optionsFor("bob", bob.opts.Identity, keys))
	for week := range 4 {
		time.Sleep(mailboxkeys.EpochLength + time.Hour)
		failures := make(chan error, 2)
		for _, c := range []*Client{bob, bob2} {
			go func() {
				_, err := c.Receive(t.Context(), "box")
				failures <- err
			}()
		}
		for range 2 {
			// If each has its own keyring, one of the two may be left without any key.
			if err := <-failures; err != nil && (shared || !errs.Is(err, CodeNoKey)) {
				t.Errorf("week %d: %v", week, err)
			}
		}
		mustSend(t, alice, "box", "x")
	}
	r := f.recordOf(t, "box")
	if err := r.Verify(time.Now(), "box"); err != nil {
		t.Fatal(err)
	}
	stores := []*KeyStore{bob.opts.KeyStore, keys}
	if shared {
		// The keys of an epoch were made once, not by each receiver.
		if n := r.Epochs[len(r.Epochs)-1].Number; n > 6 {
			t.Errorf("four weeks took %d epochs", n)
		}
		for _, s := range stores {
			ring, _ := s.store.Look(r.MailboxID)
			for _, e := range r.Epochs {
				if ring.Find(e.ID(), e.Number) == nil {
					t.Errorf("epoch %d is published and not in the keyring", e.Number)
				}
			}
		}
		return
	}
	for range 48 {
		time.Sleep(mailboxkeys.CheckEvery)
		for _, c := range []*Client{bob, bob2} {
			if _, err := c.Receive(t.Context(), "box"); err != nil && !errs.Is(err, CodeNoKey) {
				t.Error(err)
			}
		}
	}
	if now := f.recordOf(t, "box"); now.Version > r.Version+6 {
		t.Errorf("two keyrings published %d records in two days", now.Version-r.Version)
	}
	r = f.recordOf(t, "box")
	for _, e := range r.Epochs {
		a, _ := stores[0].store.Look(r.MailboxID)
		b, _ := stores[1].store.Look(r.MailboxID)
		if a.Find(e.ID(), e.Number) == nil && b.Find(e.ID(), e.Number) == nil {
			t.Errorf("nobody holds the key of epoch %d", e.Number)
		}
	}
}

// If a client dies after storing a key and before publishing it, neither the key nor its number is wasted.
func TestKeeperDiesBeforePublishing(t *testing.T) {
	for _, what := range []fault{{before: true}, {after: true}} {
		synctest.Test(t, func(t *testing.T) {
			f := newSlowFake(t)
			_, bob := pair(t, f)
			time.Sleep(8 * day)
			f.onRequest(func(r *fakeRequest) fault {
				if r.t == wire.TypeKeyRecordPublish {
					go bob.Close()
					return what
				}
				return fault{}
			})
			if _, err := bob.Receive(t.Context(), "box"); !errs.Is(err, CodeClosed) && !errors.Is(err, errs.ErrClosed) {
				t.Errorf("%v", err)
			}
			synctest.Wait()
			f.onRequest(nil)
			back := connect(t, f.optionsFor("bob", bob.opts.Identity, bob.opts.KeyStore))
			if _, err := back.Receive(t.Context(), "box"); err != nil {
				t.Fatal(err)
			}
			r := f.recordOf(t, "box")
			ring, _ := back.opts.KeyStore.store.Ring(r.MailboxID)
			if len(ring.Keys) != 3 || r.Version != 2 || r.Epochs[len(r.Epochs)-1].Number != 3 {
				t.Errorf("%d keys, record version %d, epochs %d",
					len(ring.Keys), r.Version, r.Epochs[len(r.Epochs)-1].Number)
			}
		})
	}
}

// A client dies after it published its first keys and before it noted that. It comes back when the first epoch is over,
// and publishes the next record. It must keep the first key until the messages that wait for it are read.
func TestKeeperDiesBeforeNoting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := f.client(t, "alice"), f.client(t, "bob")
		mustCreate(t, bob, "box", NoKeys())
		f.onRequest(func(r *fakeRequest) fault {
			if r.t == wire.TypeKeyRecordPublish {
				go bob.Close()
				return fault{after: true}
			}
			return fault{}
		})
		if _, err := bob.Receive(t.Context(), "box"); !errs.Is(err, CodeClosed) && !errors.Is(err, errs.ErrClosed) {
			t.Errorf("%v", err)
		}
		synctest.Wait()
		f.onRequest(nil)
		id := f.recordOf(t, "box").MailboxID
		keys := func() []keystore.Key {
			ring, err := bob.opts.KeyStore.store.Look(id)
			if err != nil {
				t.Fatal(err)
			}
			return ring.Keys
		}
		if k := keys(); len(k) != 2 || k[0].Published != 0 {
			t.Fatalf("%+v: nothing is put to the test", k)
		}
		mustSend(t, alice, "box", "old")
		time.Sleep(8 * day)
		back := connect(t, f.optionsFor("bob", bob.opts.Identity, bob.opts.KeyStore))
		ms, err := back.Receive(t.Context(), "box")
		if err != nil || len(ms) != 1 || string(ms[0].Body) != "old" {
			t.Fatalf("%d messages, %v", len(ms), err)
		}
		if k := keys(); len(k) != 3 || k[0].Published != 1 || k[1].Published != 1 || k[2].Published != 2 ||
			k[0].Replaced.IsZero() || !k[1].Replaced.IsZero() {
			t.Errorf("%+v", k)
		}
		if err := ms[0].Ack(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * day)
		if _, err := back.Receive(t.Context(), "box"); err != nil {
			t.Fatal(err)
		}
		if k := keys(); len(k) != 2 || k[0].Number() != 2 {
			t.Errorf("the drained key is still there: %+v", k)
		}
	})
}

// After the loss of a key store that has the only keys, the owner makes new ones, and reads the messages that are
// sealed to those.
func TestKeyStoreLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := localPair(t, f)
		f.change(func() { f.boxes["box"].keys = wire.KeysUnset }) // as stored by a release without that setting
		mustSend(t, alice, "box", "lost")
		empty, err := OpenKeyStore(keysInMemory(t))
		if err != nil {
			t.Fatal(err)
		}
		again := connect(t, f.optionsFor("bob", bob.opts.Identity, empty))
		if ms, err := again.Receive(t.Context(), "box"); err != nil || len(ms) != 0 {
			t.Fatalf("%d messages, %v", len(ms), err)
		}
		time.Sleep(2 * time.Hour)
		mustSend(t, alice, "box", "new")
		ms, err := again.Receive(t.Context(), "box", Max(5))
		if err != nil || len(ms) != 1 || string(ms[0].Body) != "new" {
			t.Errorf("%d messages, %v", len(ms), err)
		}
		if r := f.recordOf(t, "box"); r.Epochs[0].Number != 3 {
			t.Errorf("a number was used twice: %d", r.Epochs[0].Number)
		}
	})
}

// A receiver that is not the owner reads with the owner's keyring, and publishes nothing.
func TestConsumerIsNoKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		id, _ := envelope.NewIdentity("worker")
		worker := connect(t, f.optionsFor("worker", id, bob.opts.KeyStore))
		mustSend(t, alice, "box", "1")
		time.Sleep(8 * day)
		ms, err := worker.Receive(t.Context(), "box")
		if err != nil || len(ms) != 1 {
			t.Fatalf("%d messages, %v", len(ms), err)
		}
		if n := len(taken[*wire.KeyRecordPublish](f)); n != 0 {
			t.Errorf("%d records were published", n)
		}
	})
}

// A subscription learns of a key that another process stored.
func TestSubscriptionSeesNewKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		box, _ := bob.mailbox("box")
		known := box.cachedView()
		all, err := bob.opts.KeyStore.store.Ring(known.Ref.ID)
		if err != nil {
			t.Fatal(err)
		}
		// The worker's key store holds the first epoch only.
		keys, err := OpenKeyStore(keysInMemory(t))
		if err != nil {
			t.Fatal(err)
		}
		store := func(n int) {
			t.Helper()
			_, err := keys.store.Change(known.Ref.ID, "box", func(k *keystore.Ring) error {
				k.Keys = all.Keys[:n]
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		store(1)
		id, _ := envelope.NewIdentity("worker")
		worker := connect(t, f.optionsFor("worker", id, keys))
		ctx, cancel := context.WithCancel(t.Context())
		got := make(chan string, 10)
		done := make(chan error)
		go func() {
			done <- worker.Subscribe(ctx, "box", func(_ context.Context, m *Message) error {
				got <- string(m.Body)
				return nil
			})
		}()
		mustSend(t, alice, "box", "1")
		if s := <-got; s != "1" {
			t.Errorf("%q", s)
		}
		sealToSecond(t, alice, known)
		mustSend(t, alice, "box", "2")
		time.Sleep(time.Minute)
		if len(got) != 0 || len(taken[*wire.Nack](f)) != 0 {
			t.Error("a message was delivered to a consumer without its key")
		}
		store(2)
		if s := <-got; s != "2" {
			t.Errorf("%q", s)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// sealToSecond makes a client seal to the second epoch of a mailbox called box.
func sealToSecond(t *testing.T, c *Client, known *resolved) {
	t.Helper()
	s, err := openEpoch(c.opts.Identity, known, known.Record.Epochs[1].Number, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	box, _ := c.mailbox("box")
	box.setSession(s)
}

// A receiver lacks the key of an epoch between two epochs whose keys it has. A message of that epoch goes back to the
// mailbox for other receivers.
func TestEpochMissing(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	box, _ := bob.mailbox("box")
	known := box.cachedView()
	all, _ := bob.opts.KeyStore.store.Ring(known.Ref.ID)
	keys, err := OpenKeyStore(keysInMemory(t))
	if err != nil {
		t.Fatal(err)
	}
	third, _ := envelope.GenerateEpochKey(3, time.Now(), time.Now().Add(time.Hour))
	_, err = keys.store.Change(known.Ref.ID, "box", func(k *keystore.Ring) error {
		k.Keys = []keystore.Key{all.Keys[0], {EpochKey: third, Published: 1}}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	id, _ := envelope.NewIdentity("worker")
	worker := connect(t, f.optionsFor("worker", id, keys))
	mustSend(t, alice, "box", "1")
	sealToSecond(t, alice, known)
	mustSend(t, alice, "box", "2")
	ms, err := worker.Receive(context.Background(), "box", Max(5))
	if err != nil || len(ms) != 1 || string(ms[0].Body) != "1" {
		t.Errorf("%d messages, %v", len(ms), err)
	}
	waitFor(t, func() bool { return len(taken[*wire.Nack](f)) == 1 })
	if n := taken[*wire.Nack](f)[0]; n.Code != wire.NackNoKey {
		t.Errorf("nacked with %v", n.Code)
	}
	if ms, err := bob.Receive(context.Background(), "box"); err != nil || len(ms) != 1 || string(ms[0].Body) != "2" {
		t.Errorf("the consumer with the key: %d messages, %v", len(ms), err)
	}
}

func TestPieceKeepsOnlyItsOwnKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := pair(t, f)
		f.mu.Lock()
		f.boxes["box"].pieceEpoch = 1
		f.mu.Unlock()
		exchangeFor(t, 20, alice, bob)
		ring, _ := bob.opts.KeyStore.store.Look(f.recordOf(t, "box").MailboxID)
		if !ring.Has(1) || ring.Has(2) {
			t.Errorf("has the key of the piece: %v; the next, for which nothing waits: %v", ring.Has(1), ring.Has(2))
		}
	})
}
