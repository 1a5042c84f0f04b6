package account

import (
	"bytes"
	"context"
	"errors"
	"iter"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// The errors of a [Store], apart from [ErrSeal] and those of the client.
var (
	ErrNotFound = errors.New("the account does not exist, or has been reset")
	ErrBlocked  = errors.New("the account is blocked")
	ErrFull     = errors.New("the account has no room for another credential")
	ErrMixed    = errors.New("an account of a provider cannot have another credential")
	ErrLast     = errors.New("the account would have no credential left")
)

// historyBytes is the room in the sealed part that new credentials leave for sign-ins and counters.
const historyBytes = 4 << 10

// Cluster has the requests of an issuer.
type Cluster interface {
	Accounts(context.Context, *wire.AccountList) (*wire.AccountListReply, error)
	Store(context.Context, *wire.AccountStore) error
}

// Store gives access to the accounts of one cluster.
type Store struct {
	Cluster Cluster
	Key     *Key
}

// Read returns an account.
func (s *Store) Read(ctx context.Context, name string) (*Account, error) {
	if pki.CheckID(name) != nil {
		return nil, ErrNotFound
	}
	reply, err := s.Cluster.Accounts(ctx, &wire.AccountList{Only: name, Limit: 1})
	if err != nil {
		return nil, err
	}
	if len(reply.Items) == 0 || reply.Items[0].Name != name {
		return nil, ErrNotFound
	}
	a := &Account{Account: reply.Items[0]}
	if len(a.Sealed) > 0 {
		if a.Credentials, err = s.Key.open(name, a.ID, a.Sealed); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// All lists the accounts without their credentials.
func (s *Store) All(ctx context.Context) iter.Seq2[wire.Account, error] {
	return func(yield func(wire.Account, error) bool) {
		for after, more := "", true; more; more = after != "" {
			reply, err := s.Cluster.Accounts(ctx, &wire.AccountList{After: after, Limit: wire.PageItems})
			if err != nil {
				yield(wire.Account{}, err)
				return
			}
			for _, a := range reply.Items {
				if !yield(a, nil) {
					return
				}
			}
			after = reply.Next
		}
	}
}

// Change is a change of the credentials of an account.
type Change struct {
	Name   string
	ID     [8]byte
	Event  wire.AccountEvent
	Method wire.SignInMethods
	// Apply changes the credentials, or returns an error. It is called again if the account has changed meanwhile.
	Apply func(*Account) error
}

// Update makes a change, and returns the changed account.
func (s *Store) Update(ctx context.Context, c Change) (*Account, error) {
	var sealed []byte
	var conflict error
	for range 8 {
		a, err := s.Read(ctx, c.Name)
		switch {
		case err != nil:
			return nil, err
		case a.ID != c.ID:
			return nil, ErrNotFound
		case a.Blocked:
			return nil, ErrBlocked
		case sealed != nil && bytes.Equal(sealed, a.Sealed): // the change was made, but its reply was lost
			return a, nil
		}
		if sealed, err = s.apply(c, a); err != nil {
			return nil, err
		}
		conflict = s.Cluster.Store(ctx, &wire.AccountStore{
			Name: a.Name, ID: a.ID, Version: a.Version, Event: c.Event, Method: c.Method,
			Methods: a.Credentials.Methods(), Sealed: sealed,
		})
		if conflict == nil {
			return a, nil
		}
		if e, ok := errors.AsType[*client.Error](conflict); !ok || e.Code != client.CodePreconditionFailed {
			break
		}
	}
	return nil, conflict
}

// apply changes an account in memory, checks the rules that hold for all accounts, and returns the new sealed part.
func (s *Store) apply(c Change, a *Account) ([]byte, error) {
	if err := c.Apply(a); err != nil {
		return nil, err
	}
	switch methods := a.Credentials.Methods(); {
	case methods == 0:
		return nil, ErrLast
	case methods&wire.MethodProvider != 0 && methods != wire.MethodProvider:
		return nil, ErrMixed
	}
	if c.Event == wire.EventEnrol || c.Event == wire.EventCredentialAdd {
		bare := a.Credentials
		bare.SignIns = nil
		sealed, _ := s.Key.seal(a.Name, a.ID, &bare) // an error is repeated below
		if len(bare.Passkeys) > MaxPasskeys || len(sealed) > wire.AccountSealedBytes-historyBytes {
			return nil, ErrFull
		}
	}
	return s.Key.seal(a.Name, a.ID, &a.Credentials)
}
