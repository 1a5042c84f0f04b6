package client

import (
	"context"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/store"
)

// Storage is a backend for private keys and pins that replaces local files, such as a database, a bucket or a secret
// manager. See [KeyStoreIn] and [PinsIn]. All processes of one identity should share a Storage, and each identity needs
// its own.
//
// Names consist of up to 80 characters from a-z, 0-9 and '-'. A version is any non-empty string that changes with every
// Save, such as a counter or an ETag. The methods must be safe for concurrent use.
//
// Each call gets its own context, which ends after 10 seconds. If the storage hangs, a receiver can wait that long even
// if its own deadline is earlier, so give your implementation a shorter timeout.
type Storage interface {
	// Load returns the latest value and version of a name. If the name does not exist, it returns nil, "" and no error.
	Load(ctx context.Context, name string) (value []byte, version string, err error)
	// Save is an atomic compare-and-swap. If the name still has the given version, Save stores the value durably and
	// returns the new version. Otherwise it returns [ErrConflict]. If value is empty, Save may delete the name.
	//
	// In SQL, use UPDATE ... WHERE name = $1 AND version = $2, or an INSERT if the version is empty, and return
	// ErrConflict if no row changes.
	Save(ctx context.Context, name string, value []byte, version string) (newVersion string, err error)
}

// ErrConflict is the error that a [Storage] returns if a value has changed since it was loaded.
var ErrConflict = store.ErrConflict

// KeyStore holds the private keys of the mailboxes that an identity receives from, either in a directory
// ([OpenKeyStore]) or in a [Storage] ([KeyStoreIn]). It is safe for concurrent use.
//
// If a mailbox stores its keys in the cluster (see [KeysSetting]), the key store is only a copy. Otherwise the
// mailbox's messages cannot be opened without it. In that case, back up the key store every week, because the keys
// rotate. All processes that receive from the mailbox must also share it, so that each process sees the keys that the
// others add.
type KeyStore struct{ store keystore.Store }

// OpenKeyStore opens the key store in dir, and creates the directory if necessary. It rejects a directory that other
// users can access. If the process has no permission to create the directory, the store is empty, which is sufficient
// for sending.
func OpenKeyStore(dir string) (*KeyStore, error) {
	s := new(KeyStore)
	if err := s.store.Open(dir); err != nil {
		return nil, err
	}
	return s, nil
}

// KeyStoreIn returns a key store that is kept in storage instead of in a directory. Keys are sealed to the client's
// identity before they are saved, so they are unrecoverable if the identity key is lost.
//
// After "sealmq id rekey", the keys are stored under new names, and you should delete the old entries. A storage with
// version history also retains keys that the client has destroyed.
func KeyStoreIn(storage Storage) *KeyStore {
	s := new(KeyStore)
	s.store.OpenIn(storage)
	return s
}
