package client

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

type memoryStorage struct {
	mu             sync.Mutex
	values         map[string][]byte
	versions       map[string]string
	saves, written int
	failed         error
	forgets        bool
	hangs          atomic.Bool
	beforeNextSave func()
}

func newMemoryStorage() *memoryStorage {
	return &memoryStorage{values: map[string][]byte{}, versions: map[string]string{}}
}

func (s *memoryStorage) Load(ctx context.Context, name string) ([]byte, string, error) {
	if s.hangs.Load() {
		<-ctx.Done()
		return nil, "", ctx.Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return bytes.Clone(s.values[name]), s.versions[name], s.failed
}

func (s *memoryStorage) Save(_ context.Context, name string, value []byte, version string) (string, error) {
	if f := s.beforeNextSave; f != nil {
		s.beforeNextSave = nil
		f()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch s.saves++; {
	case s.failed != nil || s.forgets:
		return "lost", s.failed
	case s.versions[name] != version:
		return "", ErrConflict
	case len(value) == 0:
		delete(s.values, name)
		delete(s.versions, name)
	default:
		s.values[name], s.versions[name], s.written = bytes.Clone(value), fmt.Sprint(s.saves), s.written+len(value)
	}
	return s.versions[name], nil
}

func (s *memoryStorage) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = err
}

func TestHostsShareAStorage(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		if err := bob.DeleteMailbox(t.Context(), "box"); err != nil {
			t.Fatal(err)
		}
		s := newMemoryStorage()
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
		for name, value := range s.values {
			if strings.HasPrefix(name, "keys-") && bytes.Contains(value, box.ID[:]) {
				t.Errorf("%s is not sealed", name)
			}
		}

		time.Sleep(2 * keysLookFor)
		s.fail(errors.New("the database is down"))
		mustSend(t, alice, "box", "waits")
		if _, err := second.Receive(t.Context(), "box"); err == nil || !strings.Contains(err.Error(), "is down") {
			t.Error(err)
		}
		time.AfterFunc(5*time.Second, func() { s.fail(nil) })
		receiveBody(t, second, "waits")

		s.forgets = true
		if _, err := first.CreateMailbox(t.Context(), "other", With(KeysSetting(false))); err == nil {
			t.Error("a key was published that the storage has not kept")
		}
	})
}

// A refusal stands although it cannot be noted.
func TestOtherOwnerIsRefusedWhileTheStorageFails(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, _, _ *Client) {
		s, o := newMemoryStorage(), f.options(t, "carol")
		o.Pins = surely(PinsIn(s))
		if err := o.Pins.CheckOwner("box", "dora"); err != nil {
			t.Fatal(err)
		}
		s.fail(errors.New("down"))
		wantUnsent(t, connect(t, o), "box", CodeKeyChanged)
	})
}

func TestStoredPins(t *testing.T) {
	s := newMemoryStorage()
	one, two := surely(PinsIn(s)), surely(PinsIn(s))
	s.beforeNextSave = func() { surely(two.Check("a", key(2))) }
	if _, err := one.Check("a", key(1)); !errors.As(err, new(*KeyChangedError)) {
		t.Errorf("the second to pin a name: %v", err)
	}
	s.beforeNextSave = func() { surely(two.Block("a")) }
	if err := one.SetKnownOnly(true); err != nil {
		t.Fatal(err)
	}
	const n = 1500
	for i := range n {
		surely([]*Pins{one, two}[i%2].Check(fmt.Sprint("n", i), key(3)))
	}
	third := surely(PinsIn(s))
	if all := surely(third.List()); len(all) != n+1 || !all[0].Blocked || !surely(third.KnownOnly()) ||
		len(s.values) != 2 || s.written > n*pinsHeadBytes*6/10 {
		t.Errorf("%d pins, %+v, %d values, %d bytes written", len(all), all[0], len(s.values), s.written)
	}

	down := errors.New("down")
	s.beforeNextSave = func() { s.fail(down) }
	if _, err := one.Check("new", key(4)); !errors.Is(err, down) {
		t.Error(err)
	}
	one.stored.tried = time.Time{}
	if all, err := one.List(); len(all) != n+1 {
		t.Errorf("while the storage fails: %d pins, %v", len(all), err)
	}
	one.stored.loaded = time.Now().Add(-pinsStaleFor)
	if _, err := one.List(); !errors.Is(err, down) {
		t.Errorf("when it has failed for long: %v", err)
	}
	s.fail(nil)
	for name, value := range s.values {
		value[len(value)/2] ^= 1
		if _, err := PinsIn(s); !errors.Is(err, CodeBadSeal) {
			t.Errorf("%s is damaged: %v", name, err)
		}
		value[len(value)/2] ^= 1
	}
}

func FuzzStoredPins(f *testing.F) {
	vector := surely(hex.DecodeString("010107" + strings.Repeat("00", 31) + "eb94bf7a"))
	if h, err := parsePinsHead(vector); err != nil || !h.knownOnly || h.base != [32]byte{7} {
		f.Fatal(h, err)
	}
	f.Add(vector, surely(marshalPinsBase(seenSample())))
	f.Fuzz(func(t *testing.T, head, base []byte) {
		h, _ := parsePinsHead(head)
		h.with(base)
	})
}
