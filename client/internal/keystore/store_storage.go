package keystore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client/internal/store"
)

// OpenIn makes s use a Storage. Keyrings are sealed to the identity that BelongTo names before they are saved.
func (s *Store) OpenIn(storage store.Storage) {
	s.storage = storage
}

// loadedRing is what a Storage has of a mailbox.
type loadedRing struct {
	ring          *Ring // nil if there is none
	name, version string
}

// loadStored loads the keyring of a mailbox from the Storage, and opens it.
func (s *Store) loadStored(ctx context.Context, mailbox [16]byte) (l loadedRing, err error) {
	owner := s.owner.Load()
	if owner == nil {
		return l, errors.New("key store: an identity is required to seal the keys, but none is configured")
	}
	key := owner.PublicKey() // a successor cannot open what this key has sealed, and begins anew
	l.name = fmt.Sprintf("keys-%x-%x", key[:8], mailbox)
	var b []byte
	if b, l.version, err = s.storage.Load(ctx, l.name); err != nil || len(b) == 0 {
		return l, store.Failed(err)
	}
	if !bytes.HasPrefix(b, sealedHead) {
		return l, fmt.Errorf("key store: %s is damaged or has a newer format", l.name)
	}
	if l.ring, err = s.parseRingFile(mailbox, b); err != nil {
		return l, fmt.Errorf("key store: %s: %w", l.name, err)
	}
	return l, nil
}

// lookStored is [Store.Look] for a Storage.
func (s *Store) lookStored(mailbox [16]byte) (*Ring, error) {
	next := &storedRing{checked: time.Now()}
	if err := store.Retry(func(ctx context.Context) error {
		l, err := s.loadStored(ctx, mailbox)
		next.ring = l.ring
		return err
	}); err != nil {
		return nil, err
	}
	if known := s.cache.get(mailbox); known != nil && sameKeys(known.ring, next.ring) {
		next.ring = known.ring // receivers take another pointer for other keys
	}
	s.cache.put(mailbox, next)
	return next.ring, nil
}

func sameKeys(a, b *Ring) bool {
	return a != nil && b != nil && bytes.Equal(a.Marshal(), b.Marshal())
}

// changeStored is [Store.Change] for a Storage. It calls edit again if another process was first.
func (s *Store) changeStored(mailbox [16]byte, name string, edit func(*Ring) error) (stored *Ring, err error) {
	err = store.Retry(func(ctx context.Context) error {
		before, err := s.loadStored(ctx, mailbox)
		if err != nil {
			return err
		}
		ring := &Ring{Mailbox: mailbox, Name: name}
		if before.ring != nil {
			ring = before.ring.Clone()
		}
		if err := edit(ring); err != nil {
			return err
		}
		if ring.isEmpty() {
			_, err := s.storage.Save(ctx, before.name, []byte{}, before.version)
			return store.Failed(err)
		}
		sealed, err := s.owner.Load().SealKeyring(mailbox, ring.Marshal())
		if err != nil {
			return err
		}
		version, err := s.storage.Save(ctx, before.name, append(bytes.Clone(sealedHead), sealed...), before.version)
		if err != nil {
			return store.Failed(err)
		}
		after, err := s.loadStored(ctx, mailbox)
		if err != nil {
			return err
		}
		if after.version == before.version || after.version == version && !sameKeys(after.ring, ring) {
			return fmt.Errorf("key store: %s differs from what was just saved", before.name)
		}
		stored = ring
		return nil
	})
	s.cache.forget(mailbox)
	return stored, err
}
