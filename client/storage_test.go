package client

import (
	"bytes"
	"errors"
	"flag"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/fixture"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
)

func TestHostsShareAStorage(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		if err := bob.DeleteMailbox(t.Context(), "box"); err != nil {
			t.Fatal(err)
		}
		s := fixture.NewMemoryStorage()
		host := func() *Client {
			o := f.optionsFor("bob", bob.opts.Identity, KeyStoreIn(s))
			o.Pins = surely(PinsIn(s))
			return connect(t, o)
		}
		first, second := host(), host()
		box := mustCreate(t, first, "box", With(KeysSetting(false)))
		exchangeFor(t, 16, alice, first) // with new keys
		exchange(t, alice, second)
		wantRefused(t, f.client(t, "alice"), host())
		for name, value := range s.Values {
			if strings.HasPrefix(name, "keys-") && bytes.Contains(value, box.ID[:]) {
				t.Errorf("%s is not sealed", name)
			}
		}

		time.Sleep(2 * keystore.CacheFor)
		s.Fail(errors.New("the database is down"))
		mustSend(t, alice, "box", "waits")
		if _, err := second.Receive(t.Context(), "box"); err == nil || !strings.Contains(err.Error(), "is down") {
			t.Error(err)
		}
		time.AfterFunc(5*time.Second, func() { s.Fail(nil) })
		receiveBody(t, second, "waits")

		s.Forgets = true
		if _, err := first.CreateMailbox(t.Context(), "other", With(KeysSetting(false))); err == nil {
			t.Error("a key was published that the storage has not kept")
		}
	})
}

// A refusal stands although it cannot be noted.
func TestOtherOwnerIsRefusedWhileTheStorageFails(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, _, _ *Client) {
		s, o := fixture.NewMemoryStorage(), f.options(t, "carol")
		o.Pins = surely(PinsIn(s))
		if err := o.Pins.CheckOwner("box", "dora"); err != nil {
			t.Fatal(err)
		}
		s.Fail(errors.New("down"))
		wantUnsent(t, connect(t, o), "box", CodeKeyChanged)
	})
}

var update = flag.Bool("update", false, "write golden files")

// Two stores use one directory, as in two processes: no change is lost, and each sees the changes of the other.
func TestKeyStoreIsShared(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "keyring")
	mailbox := [16]byte{5}
	var all sync.WaitGroup
	var stores []*KeyStore
	for range 4 {
		s, err := OpenKeyStore(dir)
		if err != nil {
			t.Fatal(err)
		}
		stores = append(stores, s)
		all.Go(func() {
			for range 5 {
				err := store.RetryLocked(t.Context(), func() error {
					_, err := s.store.Change(mailbox, "box", addEpochKey)
					return err
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	for _, s := range stores {
		ring, err := s.store.Ring(mailbox)
		if err != nil || len(ring.Keys) != 20 {
			t.Fatalf("%v", err)
		}
		if low, high, ok := ring.Epochs(); low != 1 || high != 20 || !ok {
			t.Errorf("epochs %d to %d", low, high)
		}
	}
}

func dirOf(s *KeyStore) string { return filepath.Dir(s.store.File([16]byte{})) }

func addEpochKey(k *keystore.Ring) error {
	_, highest, _ := k.Epochs()
	key, err := envelope.GenerateEpochKey(highest+1, time.Unix(0, 0), time.Unix(3600, 0))
	k.Keys = append(k.Keys, keystore.Key{EpochKey: key})
	return err
}
