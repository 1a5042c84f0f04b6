package account

import (
	"context"
	"errors"

	"github.com/sealmq/sealmq/wire"
)

// Subjects finds the account of a provider's subject. The nodes cannot search for it, because it is sealed. The subject
// of an account never changes while the account keeps its id, so each account has to be opened only once.
type Subjects struct {
	store *Store
	turn  chan struct{} // holds a value while a search runs
	known map[nameAndID]Subject
}

type nameAndID struct {
	name string
	id   [8]byte
}

// NewSubjects returns an empty index, which fills itself as needed.
func NewSubjects(s *Store) *Subjects {
	return &Subjects{store: s, turn: make(chan struct{}, 1), known: map[nameAndID]Subject{}}
}

// Find returns the account that is bound to a subject, or [ErrNotFound].
func (s *Subjects) Find(ctx context.Context, wanted Subject) (*Account, error) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	for key, subject := range s.known {
		if subject != wanted {
			continue
		}
		if a, err := s.learn(ctx, key, wanted); a != nil || err != nil {
			return a, err
		}
	}
	for listed, err := range s.store.All(ctx) {
		if err != nil {
			return nil, err
		}
		key := nameAndID{listed.Name, listed.ID}
		if _, known := s.known[key]; known || listed.Methods&wire.MethodProvider == 0 {
			continue
		}
		if a, err := s.learn(ctx, key, wanted); a != nil || err != nil {
			return a, err
		}
	}
	return nil, ErrNotFound
}

// learn reads the subject of an account again, and returns the account if it has the wanted one.
func (s *Subjects) learn(ctx context.Context, key nameAndID, wanted Subject) (*Account, error) {
	a, err := s.store.Read(ctx, key.name)
	switch {
	case errors.Is(err, ErrSeal):
		s.known[key] = Subject{}
	case errors.Is(err, ErrNotFound), err == nil && (a.ID != key.id || a.Credentials.Provider == nil):
		delete(s.known, key)
	case err != nil:
		return nil, err
	default:
		if s.known[key] = *a.Credentials.Provider; s.known[key] == wanted {
			return a, nil
		}
	}
	return nil, nil
}
