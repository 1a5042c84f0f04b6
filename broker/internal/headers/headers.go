// Package headers encrypts the session headers that a node stores, so that they become unreadable with their mailbox.
// A running replica seals and opens headers, and an export from a backup opens them.
package headers

import (
	"crypto/rand"
	"errors"
	"fmt"
	"sync"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Sealer seals session headers under sub-keys of their mailbox's erasable secret before they are proposed, so
// that destroying the secret makes every copy of the header, and with it every message of the session, unreadable.
//
//	stored header = u32 generation | salt 16 | nonce 12 | ciphertext | tag 16
//	additional data = PAE("sealmq/stored-header/v1", mailbox id, session id, generation)
type Sealer struct {
	reader Secrets

	mu        sync.Mutex
	salt      [16]byte // drawn for every term that this node leads, and again after saltSeals seals
	used      int
	keys      map[[16]byte]*atrest.SubKey // by mailbox, for the current salt; nil if there is no salt
	deletions int                         // deleted mailboxes: a key that was read before may belong to one of them
}

// Secrets is what the sealer reads of the stores.
type Secrets interface {
	MailboxKey(mailbox [16]byte, generation uint32) ([32]byte, error)
	Sessions(number uint64, ids [][16]byte, timeMillis int64, yield func(i int, s storage.Session)) error
}

const (
	// saltSeals is far below the 2^30 seals that a sub-key may serve.
	saltSeals = 1 << 24
	// headerKeys bounds the sub-keys in memory, about 1.5 KiB each.
	headerKeys = 4 << 10
	// FirstGeneration is the generation number of every mailbox key.
	FirstGeneration = 1
	headerPurpose   = "session-header"
)

// NewSealer returns a sealer that reads the mailboxes' keys and sessions from reader.
func NewSealer(reader Secrets) *Sealer { return &Sealer{reader: reader} }

// ResetSalt makes the next seal draw a new salt, at the beginning of a term. It also forgets the keys of mailboxes that
// may have been deleted and made anew since the last term.
func (s *Sealer) ResetSalt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys = nil
}

// ForgetKey drops the key of a mailbox that is being deleted.
func (s *Sealer) ForgetKey(mailbox [16]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.keys, mailbox)
	s.deletions++
}

// headerAAD returns the additional data that binds a stored header to its mailbox, session and key generation.
func headerAAD(mailbox, session [16]byte, generation uint32) []byte {
	return codec.PAE("sealmq/stored-header/v1", mailbox[:], session[:], codec.AppendU32(nil, generation))
}

// Seal seals a session's header for storing.
func (s *Sealer) Seal(mailbox, session [16]byte, header []byte) ([]byte, error) {
	key, salt, err := s.subKeyFor(mailbox)
	if err != nil {
		return nil, err
	}
	out := codec.AppendU32(make([]byte, 0, 4+16+atrest.Overhead+len(header)), FirstGeneration)
	out = append(out, salt[:]...)
	return key.Seal(out, header, headerAAD(mailbox, session, FirstGeneration)), nil
}

// subKeyFor returns the current sub-key of a mailbox and its salt.
func (s *Sealer) subKeyFor(mailbox [16]byte) (*atrest.SubKey, [16]byte, error) {
	for {
		key, salt, deletions := s.cachedKey(mailbox)
		if key != nil {
			return key, salt, nil
		}
		from, err := s.reader.MailboxKey(mailbox, FirstGeneration)
		if err != nil {
			return nil, salt, fmt.Errorf("reading a mailbox key: %w", err)
		}
		key, err = atrest.NewSubKey(from, salt, headerPurpose)
		if err != nil {
			return nil, salt, err
		}
		if s.cacheKey(mailbox, key, salt, deletions) {
			return key, salt, nil
		}
	}
}

// cachedKey counts one use of the salt, and draws a new salt if necessary. It returns the mailbox's cached sub-key or
// nil, the salt, and the number of deleted mailboxes, which cacheKey needs.
func (s *Sealer) cachedKey(mailbox [16]byte) (key *atrest.SubKey, salt [16]byte, deletions int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys == nil || s.used >= saltSeals {
		rand.Read(s.salt[:])
		s.used, s.keys = 0, map[[16]byte]*atrest.SubKey{}
	}
	s.used++
	return s.keys[mailbox], s.salt, s.deletions
}

// cacheKey keeps a derived key. It returns false if the salt has changed or a mailbox was deleted since the call of
// cachedKey.
func (s *Sealer) cacheKey(mailbox [16]byte, key *atrest.SubKey, salt [16]byte, deletions int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys == nil || s.salt != salt || s.deletions != deletions {
		return false
	}
	if len(s.keys) >= headerKeys {
		clear(s.keys)
	}
	s.keys[mailbox] = key
	return true
}

// open decrypts a session's header that [Sealer.Seal] has encrypted, on any node and in any term.
func (s *Sealer) open(mailbox, session [16]byte, stored []byte) ([]byte, error) {
	r := codec.NewReader(stored)
	generation, salt, sealed := r.U32(), r.Array16(), r.Rest()
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("reading a stored session header: %w", err)
	}
	from, err := s.reader.MailboxKey(mailbox, generation)
	if err != nil {
		return nil, fmt.Errorf("reading a mailbox key: %w", err)
	}
	key, err := atrest.NewSubKey(from, salt, headerPurpose)
	if err != nil {
		return nil, err
	}
	return key.Open(nil, sealed, headerAAD(mailbox, session, generation))
}

// ReadHeaders returns the headers of sessions of a mailbox, by id, as of replicated time. It leaves out those that do
// not exist, and those that can no longer be opened because their mailbox was deleted.
func (s *Sealer) ReadHeaders(mailbox *storage.Mailbox, ids [][16]byte, timeMillis int64) (
	map[[16]byte][]byte, error) {
	found := make(map[[16]byte][]byte, len(ids))
	var failed error
	err := s.reader.Sessions(mailbox.Number, ids, timeMillis, func(i int, stored storage.Session) {
		header, err := s.open(mailbox.ID, ids[i], stored.Header)
		switch {
		case err == nil:
			found[ids[i]] = header
		case !errors.Is(err, storage.ErrNotFound):
			failed = err
		}
	})
	return found, errors.Join(err, failed)
}
