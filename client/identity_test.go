package client

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rekeyed hands the mailboxes of a client over to a new key.
func (f *fakeCluster) rekeyed(t *testing.T, old *Client) *Client {
	t.Helper()
	next := f.host(t, newIdentity(t, old.self.Name()))
	_, err := old.HandOver(t.Context(), next)
	succeeds(t, err)
	return next
}

func setTTL(t *testing.T, owner *Client, ttl time.Duration) {
	t.Helper()
	_, err := owner.SetMailbox(t.Context(), "box", TTLSetting(ttl))
	succeeds(t, err)
}

// showTTL makes the nodes show a TTL that an identity has signed.
func (f *fakeCluster) showTTL(t *testing.T, by *envelope.Identity, ttl time.Duration) {
	f.change(func() {
		b := f.boxes["box"]
		b.life = uint64(ttl.Milliseconds())
		b.signedLife, _ = by.SignLife(b.id, ttl)
	})
}

// wantTTL checks the TTL that a new sender finds.
func (f *fakeCluster) wantTTL(t *testing.T, want time.Duration, unsigned bool) {
	t.Helper()
	sender := f.client(t, "carol")
	box, _ := sender.mailbox("box")
	known, err := box.resolve(t.Context(), 0)
	succeeds(t, err)
	if is, err := sender.LifeUnsigned(t.Context(), "box"); known.TTL != want || is != unsigned || err != nil {
		t.Fatalf("the TTL is %v, want %v; unsigned: %v, %v", known.TTL, want, is, err)
	}
}

// An older program has changed the key and left the former key's signature on the TTL.
func TestStaleTTLIsSignedAgain(t *testing.T) {
	for name, heal := range map[string]func(t *testing.T, old, bob *Client){
		"receive": func(t *testing.T, _, bob *Client) { bob.Receive(t.Context(), "box") },
		"reclaim": func(t *testing.T, _, bob *Client) { bob.ReclaimMailboxes(t.Context()) },
		"ensure":  func(t *testing.T, _, bob *Client) { bob.EnsureMailboxes(t.Context(), MailboxSpec{Name: "box"}) },
		"rekey":   func(t *testing.T, old, bob *Client) { old.HandOver(t.Context(), bob) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSlowFake(t)
				_, old := pair(t, f)
				setTTL(t, old, 100*day)
				bob := f.rekeyed(t, old)
				f.showTTL(t, old.opts.Identity, 100*day)
				f.wantTTL(t, 100*day, true)
				time.Sleep(org.Overlap + time.Minute)
				f.wantTTL(t, defaultTTL, true)
				heal(t, old, f.host(t, bob.opts.Identity))
				f.wantTTL(t, 100*day, false)
			})
		})
	}
}

func TestFormerKeyCannotLengthenATTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		_, old := pair(t, f)
		setTTL(t, old, 100*day)
		bob := f.rekeyed(t, old)
		f.showTTL(t, old.opts.Identity, 400*day)
		for range 2 {
			f.host(t, bob.opts.Identity).Receive(t.Context(), "box")
		}
		time.Sleep(org.Overlap + time.Minute)
		f.wantTTL(t, defaultTTL, true)

		// The program's own word is enough.
		_, err := bob.EnsureMailboxes(t.Context(),
			MailboxSpec{Name: "box", Settings: []Setting{TTLSetting(400 * day)}})
		succeeds(t, err)
		f.wantTTL(t, 400*day, false)
	})
}

// The newest backup is older than the identity's key, and the owner starts without a keyring directory.
func TestBackupFromBeforeRekey(t *testing.T) {
	for _, pins := range []bool{false, true} {
		t.Run(fmt.Sprint("pins=", pins), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSlowFake(t)
				alice, old := pair(t, f)
				setTTL(t, old, 100*day)
				mustSend(t, alice, "box", "saved")
				backup := f.backup()
				last := f.rekeyed(t, f.rekeyed(t, old))
				time.Sleep(2 * day)
				f.restore(backup)

				dir := t.TempDir()
				bob := f.host(t, last.opts.Identity)
				if bob.opts.former.Dir = dir; pins {
					bob.usePins(last.opts.Pins)
				}
				if _, err := bob.Receive(t.Context(), "box"); !errs.Is(err, CodeNoKey) {
					t.Fatalf("while the former key is put away: %v", err)
				}
				succeeds(t,
					WriteIdentity(filepath.Join(dir, credentials.FormerKey(old.self.Claim().Key)), old.opts.Identity))
				receiveBody(t, bob, "saved").Ack(t.Context())
				f.wantTTL(t, 100*day, false)
				taken[*wire.Send](f)
				exchange(t, alice, bob)
				sends := taken[*wire.Send](f)
				if epoch := sends[len(sends)-1].Items[0].Header.Epoch; epoch <= 2 {
					t.Errorf("sealed to epoch %d, which the former key opens", epoch)
				}
			})
		})
	}
}

// Without the former key, an explicit reclaim gives up what waits, and the mailbox works again.
func TestBackupFromBeforeALostKey(t *testing.T) {
	for _, change := range []string{"rekey", "replace"} {
		t.Run(change, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSlowFake(t)
				alice, old := pair(t, f)
				setTTL(t, old, 100*day)
				mustSend(t, alice, "box", "saved")
				backup, id := f.backup(), newIdentity(t, "bob")
				if change == "rekey" {
					id = f.rekeyed(t, old).opts.Identity
				}
				f.restore(backup)
				bob := f.host(t, id)
				_, err := bob.ReclaimMailboxes(t.Context())
				succeeds(t, err)
				if n, err := bob.DiscardUnreadable(t.Context(), "box"); n != 1 || err != nil {
					t.Errorf("discarded %d: %v", n, err)
				}
				f.wantTTL(t, 100*day, false)
				exchange(t, f.client(t, "dave"), bob)
			})
		})
	}
}

// The saved key opens no keyring of a mailbox that the present key owns, so a thief cannot plant epoch keys there.
func TestFormerKeyPlantsNoKeyring(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		_, old := pair(t, f)
		planted := f.backup()["box"].ring
		bob := f.host(t, f.rekeyed(t, old).opts.Identity)
		bob.opts.former.Add(old.opts.Identity)
		f.change(func() { f.boxes["box"].ring = planted })
		if _, err := bob.Receive(t.Context(), "box"); !errs.Is(err, CodeBadSeal) {
			t.Errorf("receiving: %v", err)
		}
	})
}

// A reclaim stops after it has stored new epoch keys, and before it has published them.
func TestInterruptedReclaimGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		pair(t, f)
		bob := f.host(t, newIdentity(t, "bob"))
		f.onRequest(func(r *fakeRequest) (what fault) {
			if r.t == wire.TypeKeyRecordPublish {
				what.failure = refuseWith(wire.CodePermissionDenied)
			}
			return what
		})
		if _, err := bob.ReclaimMailboxes(t.Context()); err == nil {
			t.Fatal("the reclaim was not interrupted")
		}
		f.onRequest(func(*fakeRequest) (what fault) { return what })
		_, err := bob.ReclaimMailboxes(t.Context())
		succeeds(t, err)
		exchange(t, f.client(t, "carol"), bob)
	})
}

// On another host of the service, a passphrase has left the keyring files sealed to the former key.
func TestSealedKeyringFilesOpenAfterRekey(t *testing.T) {
	dir, old, next := t.TempDir(), newIdentity(t, "bob"), newIdentity(t, "bob")
	path, passphrase := filepath.Join(dir, identityFile), func() ([]byte, error) { return []byte("a passphrase"), nil }
	store := func(id *envelope.Identity) *KeyStore {
		keys, err := OpenKeyStore(filepath.Join(dir, keyringDir))
		succeeds(t, err)
		keys.store.BelongTo(id)
		return keys
	}
	mailbox := newID()
	_, err := store(old).store.Change(mailbox, "box", func(k *keystore.Ring) error {
		return errors.Join(addEpochKey(k), addEpochKey(k))
	})
	succeeds(t, errors.Join(err, WriteIdentity(path, old), SetPassphrase(dir, nil, []byte("a passphrase"))))
	_, err = SaveFormerKey(dir)
	succeeds(t, errors.Join(err, next.Succeed(old, time.Now()), WriteFormer(dir, next), os.Remove(path)))
	succeeds(t, WriteIdentity(path, next))

	succeeds(t, SetPassphrase(dir, passphrase, []byte("the next passphrase")))
	ring, err := store(next).store.Look(mailbox)
	if err != nil || len(ring.Keys) != 2 || ring.Keys[1].Former != old.PublicKey() {
		t.Fatalf("the keyring is not the former key's, sealed to the new one: %v", err)
	}
}

// With a passphrase, no file of an identity opens anything, and every program that has the passphrase goes on.
func TestPassphrase(t *testing.T) {
	dir := t.TempDir()
	id, err := envelope.NewIdentity("billing")
	if err != nil {
		t.Fatal(err)
	}
	if err := WriteIdentity(filepath.Join(dir, identityFile), id); err != nil {
		t.Fatal(err)
	}
	ring := new(keystore.Ring)
	succeeds(t, errors.Join(addEpochKey(ring), addEpochKey(ring)))
	stored := func(s *KeyStore, mailbox [16]byte) {
		t.Helper()
		if _, err := s.store.Change(mailbox, "box", func(k *keystore.Ring) error {
			k.Keys = ring.Keys
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	runs, err := OpenKeyStore(filepath.Join(dir, keyringDir)) // of a program that runs all the time
	if err != nil {
		t.Fatal(err)
	}
	runs.store.BelongTo(id)
	before, after := [16]byte{1}, [16]byte{2}
	stored(runs, before)

	passphrase := filepath.Join(t.TempDir(), "passphrase")
	if err := os.WriteFile(passphrase, []byte("\ufefffour words are enough\r\n\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, short := range []string{"", "four words"} {
		if err := SetPassphrase(dir, nil, []byte(short)); !errs.Is(err, CodeBadRequest) {
			t.Errorf("%q: %v", short, err)
		}
	}
	if err := SetPassphrase(dir, nil, []byte("four words are enough")); err != nil {
		t.Fatal(err)
	}
	stored(runs, after)
	plain := id.Marshal()
	seed := plain[len(plain)-64 : len(plain)-32]
	secrets := [][]byte{seed, ring.Keys[0].Marshal(), ring.Keys[1].Marshal()}
	files := func(sealed bool) {
		t.Helper()
		clear := 0
		filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
			b, _ := os.ReadFile(path)
			for _, secret := range secrets {
				if bytes.Contains(b, secret) {
					clear++
				}
			}
			return err
		})
		if want := map[bool]int{true: 0, false: 5}[sealed]; clear != want {
			t.Errorf("%d secrets lie in the clear, not %d", clear, want)
		}
	}
	files(true)

	path := filepath.Join(dir, identityFile)
	if _, err := ReadIdentity(path); err == nil || !strings.Contains(errs.As(err).Hint, PassphraseFile) {
		t.Errorf("without a passphrase: %v", err)
	}
	t.Setenv(PassphraseFile, passphrase)
	opened, err := ReadIdentity(path)
	if err != nil || opened.PublicKey() != id.PublicKey() {
		t.Fatalf("with it: %v", err)
	}
	starts, err := OpenKeyStore(filepath.Join(dir, keyringDir))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := starts.store.Ring(before); err == nil {
		t.Error("a keyring opens without the identity")
	}
	starts.store.BelongTo(opened)
	for _, s := range []*KeyStore{runs, starts} {
		for _, mailbox := range [][16]byte{before, after} {
			if got, err := s.store.Look(mailbox); err != nil || got == nil || len(got.Keys) != len(ring.Keys) {
				t.Errorf("a keyring came back as %v, %v", got, err)
			}
		}
	}

	wrong := func() ([]byte, error) { return []byte("four words are too few"), nil }
	if err := RemovePassphrase(dir, wrong); err == nil || !strings.Contains(err.Error(), "wrong passphrase") {
		t.Errorf("removed with a wrong one: %v", err)
	}
	// If that stops halfway, the identity has no passphrase any more, and says so.
	damaged := filepath.Join(dir, keyringDir, strings.Repeat("f", 32)+".keys")
	if err := os.WriteFile(damaged, []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := RemovePassphrase(dir, nil); err == nil {
		t.Error("a damaged keyring was written again")
	}
	if _, _, sealed, err := PublicIdentity(path); sealed || err != nil {
		t.Errorf("keyrings lie in the clear, and the identity has a passphrase: %v", err)
	}
	if err := os.Remove(damaged); err != nil {
		t.Fatal(err)
	}
	if err := RemovePassphrase(dir, nil); err != nil {
		t.Fatal(err)
	}
	files(false)
	if got, err := runs.store.Look(after); err != nil || len(got.Keys) != len(ring.Keys) {
		t.Errorf("in the clear again: %v, %v", got, err)
	}
}
