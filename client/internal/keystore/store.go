// Package keystore stores the private keys of mailboxes, with one keyring for each mailbox.
//
// Keyrings live in a directory or a Storage, and are cached in memory. A change reads the stored keyring, edits a copy,
// writes it, and reads it back before it returns. A [Ring] is never changed once other goroutines can see it.
//
// In a directory, a change holds a mutex for its mailbox and then the lock file; see storeLock. In a Storage, a
// compare-and-swap replaces both. The cache has its own lock, which is not held while keys are read or written.
package keystore

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// CacheFor is how old a keyring in memory may be before the client looks at its file again.
const CacheFor = time.Second

// Store holds the keyrings of one identity in a directory or a Storage. It is safe for concurrent use once Open or
// OpenIn has returned.
type Store struct {
	storage store.Storage // in place of dir
	dir     string
	nowhere bool  // there is neither
	unmade  error // why there is no directory, which this process may not make
	owner   atomic.Pointer[envelope.Identity]
	former  atomic.Pointer[formerOpener] // may be nil
	lock    storeLock

	cache ringCache
}

// Open makes s use a directory, which it creates if necessary. If it may not create it, the store is empty.
func (s *Store) Open(dir string) error {
	s.dir = dir
	err := durable.MakeDir(dir)
	if store.IsReadOnly(err) {
		s.RefuseChanges(err)
		return nil
	}
	var info os.FileInfo
	if err == nil {
		info, err = files.Stat(dir)
	}
	if err != nil {
		return fmt.Errorf("key store: %w", err)
	}
	if durable.Exposed(dir, info) {
		return fmt.Errorf("key store: %s is accessible to other users; %s", dir, durable.HowToProtect(dir, 0o700))
	}
	return nil
}

// OpenNowhere makes s an empty store that is read-only. Keys in memory would be lost with their messages.
func (s *Store) OpenNowhere() {
	s.nowhere = true
	s.RefuseChanges(noPlaceError{})
}

type noPlaceError struct{}

func (noPlaceError) Error() string {
	return "this client has no place for private keys. Use keys=cluster, set the option KeyStore, or create the " +
		"directory FILE.state/keyring beside the credentials FILE"
}

func (noPlaceError) Is(target error) bool { return target == os.ErrPermission }

// RefuseChanges makes every later change fail with err. It must not run concurrently with one.
func (s *Store) RefuseChanges(err error) { s.unmade = err }

// Ring returns the keys of a mailbox, or nil if there are none. They may be up to CacheFor old.
func (s *Store) Ring(mailbox [16]byte) (*Ring, error) {
	known := s.cache.get(mailbox)
	if known != nil && time.Since(known.checked) < CacheFor {
		return known.ring, nil
	}
	return s.Look(mailbox)
}

// Look is like Ring, but always checks the file.
func (s *Store) Look(mailbox [16]byte) (*Ring, error) {
	if s.nowhere {
		return nil, nil
	}
	if s.storage != nil {
		return s.lookStored(mailbox)
	}
	now := time.Now()
	known := s.cache.get(mailbox)
	info, err := store.Stat(s.File(mailbox))
	if err != nil {
		return nil, fmt.Errorf("key store: %w", err)
	}
	next := &storedRing{checked: now}
	if known != nil && store.Same(info, known.seen) {
		next.ring, next.seen = known.ring, known.seen
	} else if next.ring, next.seen, err = s.readRing(mailbox); err != nil {
		return nil, err
	}
	s.cache.put(mailbox, next)
	return next.ring, nil
}

// Change edits the keys of a mailbox while it holds the lock that keeps other processes out. When it returns, the keys
// are on disk and were read back from there. A new file also gets name, for people who look at it.
func (s *Store) Change(mailbox [16]byte, name string, edit func(*Ring) error) (*Ring, error) {
	if s.storage != nil {
		return s.changeStored(mailbox, name, edit)
	}
	if s.unmade != nil {
		return nil, fmt.Errorf("key store: cannot store new keys: %w", s.unmade)
	}
	var stored *Ring
	err := s.lock.withMailbox(filepath.Join(s.dir, "LOCK"), mailbox, func() error {
		ring, _, err := s.readRing(mailbox)
		if err != nil {
			return err
		}
		if ring == nil {
			ring = &Ring{Mailbox: mailbox, Name: name}
		}
		ring = ring.Clone()
		if err := edit(ring); err != nil {
			return err
		}
		path := s.File(mailbox)
		if ring.isEmpty() {
			return durable.RemoveAlone(path)
		}
		want, err := s.marshalRingFile(ring)
		if err != nil {
			return err
		}
		if err := durable.ReplaceAlone(path, want); err != nil {
			return err
		}
		got, _, err := store.ReadSecret(path, keyringBytes)
		if err != nil {
			return err
		}
		if !bytes.Equal(got, want) {
			return fmt.Errorf("%s differs from what was just written to it", path)
		}
		stored, err = s.parseRingFile(mailbox, got, ring)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("key store: %w", err)
	}
	s.cache.forget(mailbox)
	return stored, nil
}

// File returns the path of a mailbox's keyring.
func (s *Store) File(mailbox [16]byte) string {
	return filepath.Join(s.dir, hex.EncodeToString(mailbox[:])+".keys")
}

// readRing reads the keyring file of a mailbox, without the cache. The keyring is nil if there is no file.
func (s *Store) readRing(mailbox [16]byte) (*Ring, os.FileInfo, error) {
	path := s.File(mailbox)
	b, info, err := store.ReadSecret(path, keyringBytes)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil, nil
	} else if err != nil {
		return nil, nil, fmt.Errorf("key store: %w", err)
	}
	ring, err := s.parseRingFile(mailbox, b)
	if err == nil && ring.Mailbox != mailbox {
		err = errors.New("contains the keys of another mailbox")
	}
	if err != nil {
		return nil, nil, fmt.Errorf("key store: %s: %w", path, err)
	}
	return ring, info, nil
}

// Replace stores a keyring in place of whatever its mailbox has.
func (s *Store) Replace(ring *Ring) error {
	_, err := s.Change(ring.Mailbox, ring.Name, func(k *Ring) error {
		*k = *ring
		return nil
	})
	return err
}

// AddCopies stores keyrings that the cluster will keep, for mailboxes that no other process uses yet. A directory
// store writes them all with one fsync.
func (s *Store) AddCopies(rings []*Ring) error {
	if s.storage != nil {
		var failed atomic.Pointer[error]
		pace.SeveralAtOnce(rings, func(ring *Ring) {
			if failed.Load() != nil {
				return
			}
			if err := s.Replace(ring); err != nil {
				failed.Store(&err)
			}
		})
		return *cmp.Or(failed.Load(), new(error))
	}
	if len(rings) == 0 || s.unmade != nil {
		return s.unmade
	}
	return s.lock.withMailbox(filepath.Join(s.dir, "LOCK"), rings[0].Mailbox, func() (err error) {
		contents := make(map[string][]byte, len(rings))
		for _, ring := range rings {
			if contents[filepath.Base(s.File(ring.Mailbox))], err = s.marshalRingFile(ring); err != nil {
				return err
			}
		}
		return durable.CreateAll(s.dir, contents)
	})
}

// If the identity has a passphrase, its keyring directory has the file SEALED, and each keyring is sealed to the
// identity:
//
//	u8 version 3 | u8 length, "sealmq keyring" | what [envelope.Identity.SealKeyring] makes of the file's usual bytes
const (
	sealedMark    = "SEALED"
	keyringSealed = 3
)

var sealedHead = codec.AppendBytes8([]byte{keyringSealed}, []byte(keyringPurpose))

// BelongTo names the identity that sealed keyrings open for. Only the first one counts.
func (s *Store) BelongTo(id *envelope.Identity) { s.owner.CompareAndSwap(nil, id) }

// formerOpener opens keyrings that are sealed to former keys of an identity.
type formerOpener struct {
	of   *envelope.Identity
	open func(mailbox [16]byte, sealed []byte) (*Ring, error)
}

// OpenFormerWith sets the function that opens a keyring if it is sealed to a former key of id. open returns nil and no
// error if it has no such key. Only the first call counts.
func (s *Store) OpenFormerWith(id *envelope.Identity, open func(mailbox [16]byte, sealed []byte) (*Ring, error)) {
	s.former.CompareAndSwap(nil, &formerOpener{id, open})
}

// PassTo is BelongTo and OpenFormerWith for the successor of the store's identity.
func (s *Store) PassTo(id *envelope.Identity, open func(mailbox [16]byte, sealed []byte) (*Ring, error)) {
	s.former.Store(&formerOpener{id, open})
	s.owner.Store(id)
}

// parseRingFile reads the bytes of a keyring file.
func (s *Store) parseRingFile(mailbox [16]byte, b []byte, have ...*Ring) (*Ring, error) {
	sealed, is := bytes.CutPrefix(b, sealedHead)
	if !is {
		return ParseRing(b, have...)
	}
	owner := s.owner.Load()
	if owner == nil {
		return nil, errors.New("the keyring is sealed to an identity, but no identity is configured")
	}
	b, err := owner.OpenKeyring(mailbox, sealed)
	if o := s.former.Load(); err != nil && o != nil && o.of == owner {
		if ring, err := o.open(mailbox, sealed); ring != nil || err != nil {
			return ring, err
		}
	}
	if err != nil {
		return nil, fmt.Errorf("the keyring is sealed, and only its owner's identity can open it: %w", err)
	}
	return ParseRing(b, have...)
}

// marshalRingFile returns the bytes of a keyring file.
func (s *Store) marshalRingFile(ring *Ring) ([]byte, error) {
	b := ring.Marshal()
	if mark, err := store.Stat(filepath.Join(s.dir, sealedMark)); mark == nil || err != nil {
		return b, err
	}
	owner := s.owner.Load()
	if owner == nil {
		return nil, errors.New("an identity is required to seal the keys, but none is configured")
	}
	sealed, err := owner.SealKeyring(ring.Mailbox, b)
	return append(bytes.Clone(sealedHead), sealed...), err
}

// Reseal writes all keyrings again, and lets every process write them so from now on: sealed, or in the clear.
func (s *Store) Reseal(sealed bool) error {
	if s.unmade != nil {
		return s.unmade
	}
	return s.lock.file.With(filepath.Join(s.dir, "LOCK"), func() error {
		var err error
		if mark := filepath.Join(s.dir, sealedMark); sealed {
			err = durable.ReplaceAlone(mark, nil)
		} else {
			err = durable.RemoveAlone(mark)
		}
		if err != nil {
			return err
		}
		entries, err := files.ReadDir(s.dir)
		if err != nil {
			return err
		}
		for _, f := range entries {
			name, is := strings.CutSuffix(f.Name(), ".keys")
			id, err := hex.DecodeString(name)
			if !is || err != nil || len(id) != 16 {
				continue
			}
			if info, err := f.Info(); err == nil && info.Size() == 0 {
				continue // a crash has left it, before its mailbox was created
			}
			mailbox := [16]byte(id)
			ring, _, err := s.readRing(mailbox)
			if err != nil {
				return err
			}
			b, err := s.marshalRingFile(ring)
			if err != nil {
				return err
			}
			if err := durable.ReplaceAlone(s.File(mailbox), b); err != nil {
				return fmt.Errorf("writing %s: %w", s.File(mailbox), err)
			}
		}
		return nil
	})
}
