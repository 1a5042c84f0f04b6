package client

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Storage keeps private keys and pins elsewhere than in files: in a database, a bucket or a secret manager. See
// [KeyStoreIn] and [PinsIn]. The processes of one identity share a Storage; another identity needs another one.
//
// Names have up to 80 bytes of a-z, 0-9 and '-'. A version is any text but "" that is new with every Save, such as a
// counter or an ETag. Methods are called from several goroutines.
type Storage interface {
	// Load returns what was saved last under a name. If nothing was, it returns nil, "" and no error.
	Load(ctx context.Context, name string) (value []byte, version string, err error)
	// Save stores a value durably if the name still has the given version, in one atomic step, and returns the new
	// version. Otherwise it returns [ErrConflict]. For an empty value it may delete the name.
	Save(ctx context.Context, name string, value []byte, version string) (newVersion string, err error)
}

// ErrConflict is what a [Storage] returns if a value has changed since it was loaded.
var ErrConflict = errors.New("the value has changed since it was loaded")

// errStorage wraps the errors of a Storage. Unlike those of files, they are expected to pass.
var errStorage = errors.New("the storage has failed")

func storageError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errStorage, err)
}

// storageTimeout limits one look at a Storage, or one change with all its attempts.
const storageTimeout = 10 * time.Second

// inStorage runs attempt until no other process comes in between.
func inStorage(attempt func(context.Context) error) error {
	ctx, stop := context.WithTimeout(context.Background(), storageTimeout)
	defer stop()
	for wait := (backoff{}); ; {
		if err := attempt(ctx); !errors.Is(err, ErrConflict) || !sleep(ctx, wait.next(0)/4) {
			return err
		}
	}
}
