package client

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/store"
)

// It runs in real time, because virtual time stands still while a thread waits for a lock.
func TestLockedPinsObeyTheDeadline(t *testing.T) {
	t.Parallel()
	f, path := newFake(t, 1), filepath.Join(t.TempDir(), "pins.toml")
	alice, _ := pair(t, f)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	pins, err := OpenPinsContext(ended, path)
	succeeds(t, err)
	alice.usePins(pins)
	succeeds(t, new(store.Lock).With(path+".lock", func() error {
		if _, err := pins.Check("carol", key(1)); err == nil || !strings.Contains(err.Error(), path+".lock") {
			t.Errorf("a change by hand: %v", err)
		}
		for timeout := 3 * time.Second / 2; ; timeout *= 2 { // A busy machine needs longer to get to the lock.
			ctx, stop := context.WithTimeout(t.Context(), timeout)
			_, err := alice.Send(ctx, "box", nil)
			if stop(); err == nil || timeout > 20*time.Second {
				t.Fatalf("a first contact: %v", err)
			} else if strings.Contains(err.Error(), path+".lock") {
				return alice.Close()
			}
		}
	}))
	pins.store.Context = t.Context()
	_, err = pins.Check("carol", key(1))
	succeeds(t, err)
}

func TestAckWaitsForThePin(t *testing.T) {
	t.Parallel()
	f, path := newFake(t, 1), filepath.Join(t.TempDir(), "pins.toml")
	alice, bob := pair(t, f)
	bob.usePins(openPins(t, path))
	mustSend(t, alice, "box", "x")
	m, handle := receiveBody(t, bob, "x"), make(chan string, 1)
	succeeds(t, m.Extend(t.Context(), time.Hour))
	succeeds(t, new(store.Lock).With(path+".lock", func() error {
		go func() { handle <- m.Handle() }()
		ctx, stop := context.WithTimeout(t.Context(), 3*time.Second/2)
		defer stop()
		if err := m.Ack(ctx); err == nil || !strings.Contains(err.Error(), path+".lock") {
			t.Errorf("an ack without the pin: %v", err)
		}
		return nil
	}))
	succeeds(t, bob.Handles(<-handle).Ack(t.Context())[0])
	if _, found, err := openPins(t, path).Lookup("alice"); !found {
		t.Errorf("the pin is lost: %v", err)
	}
}

func TestPassphraseObeysItsContext(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	succeeds(t, WriteIdentity(filepath.Join(dir, identityFile), newIdentity(t, "alice")))
	succeeds(t, RemovePassphrase(dir, nil))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	err := new(store.Lock).With(filepath.Join(dir, keyringDir, "LOCK"), func() error {
		return SetPassphraseContext(ended, dir, nil, []byte("four words are enough"))
	})
	if !errors.Is(err, context.Canceled) || !store.IsLocked(err) {
		t.Fatal(err)
	}
}
