package client

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/durable"
)

// keysLookFor is how old a keyring in memory may be before the client looks at its file again.
const keysLookFor = time.Second

// KeyStore is a directory with the private keys of the mailboxes that an identity receives from. It is safe for
// concurrent use. For one without a directory, see [KeyStoreIn].
//
// If the cluster keeps the keys of a mailbox, this is only a copy: see [KeysSetting]. Otherwise nobody can open the
// messages that wait there without this directory. Then keep a copy of it, every week, because the keys change; and let
// all processes that receive from the mailbox share it, so that each finds the keys that another one added.
type KeyStore struct {
	storage Storage // in place of dir
	dir     string
	unmade  error // why there is no directory, which this process may not make
	owner   atomic.Pointer[envelope.Identity]
	former  atomic.Pointer[Options] // finds the owner's former keys; may be nil
	lock    storeLock

	mu    sync.Mutex
	rings map[[16]byte]*storedRing
}

type storedRing struct {
	ring    *keyring // nil if there is no file
	seen    os.FileInfo
	checked time.Time
}

// OpenKeyStore opens a key store. It creates the directory if it does not exist, and refuses a directory that other
// users may enter. Where it may not create the directory, the store is empty: that is enough to send.
func OpenKeyStore(dir string) (*KeyStore, error) {
	err := durable.MakeDir(dir)
	if isReadOnly(err) {
		return &KeyStore{dir: dir, unmade: err, rings: map[[16]byte]*storedRing{}}, nil
	}
	var info os.FileInfo
	if err == nil {
		info, err = os.Stat(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("key store: %w", err)
	}
	if durable.Exposed(dir, info) {
		return nil, fmt.Errorf("key store: %s can be entered by others; %s", dir, durable.HowToProtect(dir, 0o700))
	}
	return &KeyStore{dir: dir, rings: map[[16]byte]*storedRing{}}, nil
}

// ring returns the keys of a mailbox, or nil if there are none. They may be up to keysLookFor old.
func (s *KeyStore) ring(mailbox [16]byte) (*keyring, error) {
	s.mu.Lock()
	known := s.rings[mailbox]
	s.mu.Unlock()
	if known != nil && time.Since(known.checked) < keysLookFor {
		return known.ring, nil
	}
	return s.look(mailbox)
}

// look is like ring, but always checks the file.
func (s *KeyStore) look(mailbox [16]byte) (*keyring, error) {
	if s.storage != nil {
		return s.lookStored(mailbox)
	}
	now := time.Now()
	s.mu.Lock()
	known := s.rings[mailbox]
	s.mu.Unlock()
	info, err := statFile(s.file(mailbox))
	if err != nil {
		return nil, fmt.Errorf("key store: %w", err)
	}
	next := &storedRing{checked: now}
	if known != nil && sameFile(info, known.seen) {
		next.ring, next.seen = known.ring, known.seen
	} else if next.ring, next.seen, err = s.read(mailbox); err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.rings[mailbox] = next
	s.mu.Unlock()
	return next.ring, nil
}

// change edits the keys of a mailbox while it holds the lock that keeps other processes out. When it returns, the keys
// are on disk and were read back from there. A new file also gets name, for people who look at it.
func (s *KeyStore) change(mailbox [16]byte, name string, edit func(*keyring) error) (*keyring, error) {
	if s.storage != nil {
		return s.changeStored(mailbox, name, edit)
	}
	if s.unmade != nil {
		return nil, fmt.Errorf("key store: new keys have no place: %w", s.unmade)
	}
	var stored *keyring
	err := s.lock.with(filepath.Join(s.dir, "LOCK"), mailbox, func() error {
		ring, _, err := s.read(mailbox)
		if err != nil {
			return err
		}
		if ring == nil {
			ring = &keyring{mailbox: mailbox, name: name}
		}
		ring = ring.clone()
		if err := edit(ring); err != nil {
			return err
		}
		path := s.file(mailbox)
		if len(ring.keys) == 0 {
			return durable.RemoveAlone(path)
		}
		want, err := s.marshal(ring)
		if err != nil {
			return err
		}
		if err := durable.ReplaceAlone(path, want); err != nil {
			return err
		}
		got, _, err := readSecret(path, keyringBytes)
		if err != nil {
			return err
		}
		if !bytes.Equal(got, want) {
			return fmt.Errorf("%s does not read back as it was written", path)
		}
		stored, err = s.parse(mailbox, got, ring)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("key store: %w", err)
	}
	s.mu.Lock()
	delete(s.rings, mailbox)
	s.mu.Unlock()
	return stored, nil
}

func (s *KeyStore) file(mailbox [16]byte) string {
	return filepath.Join(s.dir, hex.EncodeToString(mailbox[:])+".keys")
}

func (s *KeyStore) read(mailbox [16]byte) (*keyring, os.FileInfo, error) {
	path := s.file(mailbox)
	b, info, err := readSecret(path, keyringBytes)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil, nil
	} else if err != nil {
		return nil, nil, fmt.Errorf("key store: %w", err)
	}
	ring, err := s.parse(mailbox, b)
	if err == nil && ring.mailbox != mailbox {
		err = errors.New("holds the keys of another mailbox")
	}
	if err != nil {
		return nil, nil, fmt.Errorf("key store: %s: %w", path, err)
	}
	return ring, info, nil
}
