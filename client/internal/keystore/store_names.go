package keystore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/durable"
)

// NameNote has the choices that a key store notes under a mailbox's name, because a keyring is found by an id that the
// nodes supply. The zero value is not stored. Its bytes:
//
//	u8 version 1 | u8 1 for keys=local, or 0 | u8 policy
type NameNote struct {
	Local  bool
	Policy envelope.Policy
}

const (
	nameNoteVersion = 1
	nameNoteBytes   = 3
)

func nameNoteKey(cluster, mailbox string) string {
	sum := sha256.Sum256([]byte(cluster + " " + mailbox))
	return fmt.Sprintf("choices-%x", sum[:16])
}

func (n NameNote) marshal() []byte {
	switch {
	case n.Local:
		return []byte{nameNoteVersion, 1, byte(n.Policy)}
	case n.Policy != 0:
		return []byte{nameNoteVersion, 0, byte(n.Policy)}
	}
	return []byte{}
}

// ReadNameNote returns the note for a mailbox name in a cluster.
func (s *Store) ReadNameNote(cluster, mailbox string) (note NameNote, err error) {
	key := nameNoteKey(cluster, mailbox)
	var b []byte
	if s.storage != nil {
		err = store.Retry(func(ctx context.Context) (err error) {
			b, _, err = s.storage.Load(ctx, key)
			return store.Failed(err)
		})
	} else {
		b, err = s.readNoteFile(key)
	}
	if err != nil || len(b) == 0 {
		return note, err
	}
	if len(b) != nameNoteBytes || b[0] != nameNoteVersion {
		return note, fmt.Errorf("key store: %s is damaged or has a newer format", key)
	}
	return NameNote{b[1] != 0, envelope.Policy(b[2]) & NotedPolicies}, nil
}

func (s *Store) readNoteFile(key string) ([]byte, error) {
	if s.nowhere {
		return nil, nil
	}
	b, _, err := store.ReadSecret(filepath.Join(s.dir, key), keyringBytes)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// WriteNameNotes stores those notes, by mailbox name, that differ from the stored ones. New files share one fsync.
func (s *Store) WriteNameNotes(cluster string, notes map[string]NameNote) error {
	values := make(map[string][]byte, len(notes))
	for mailbox, note := range notes {
		values[nameNoteKey(cluster, mailbox)] = note.marshal()
	}
	if s.storage != nil {
		return s.saveNameNotes(values)
	}
	maps.DeleteFunc(values, func(key string, value []byte) bool {
		stored, err := s.readNoteFile(key)
		return err == nil && slices.Equal(stored, value)
	})
	if len(values) == 0 || s.unmade != nil {
		return s.unmade
	}
	return s.lock.withMailbox(filepath.Join(s.dir, "LOCK"), [16]byte{}, func() error {
		added := map[string][]byte{}
		for key, value := range values {
			path := filepath.Join(s.dir, key)
			info, err := store.Stat(path)
			switch {
			case len(value) == 0:
				err = durable.RemoveAlone(path)
			case info != nil:
				err = durable.ReplaceAlone(path, value)
			default:
				added[key] = value
			}
			if err != nil {
				return err
			}
		}
		return durable.CreateAll(s.dir, added)
	})
}

// saveNameNotes saves in the Storage those values that differ from the stored ones.
func (s *Store) saveNameNotes(values map[string][]byte) error {
	var failed atomic.Pointer[error]
	pace.SeveralAtOnce(slices.Sorted(maps.Keys(values)), func(key string) {
		if failed.Load() != nil {
			return
		}
		if err := store.Retry(func(ctx context.Context) error {
			stored, version, err := s.storage.Load(ctx, key)
			if err == nil && !slices.Equal(stored, values[key]) {
				_, err = s.storage.Save(ctx, key, values[key], version)
			}
			return store.Failed(err)
		}); err != nil {
			failed.Store(&err)
		}
	})
	return *cmp.Or(failed.Load(), new(error))
}
