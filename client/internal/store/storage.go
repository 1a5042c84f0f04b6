package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

// Storage is the interface that package client documents under the name Storage.
type Storage interface {
	Load(ctx context.Context, name string) (value []byte, version string, err error)
	Save(ctx context.Context, name string, value []byte, version string) (newVersion string, err error)
}

// ErrConflict is what Save returns if a value has changed since it was loaded.
var ErrConflict = errors.New("the value has changed since it was loaded")

// Failed marks err, which may be nil, as a failure of a Storage.
func Failed(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errs.ErrStorage, err)
}

// Timeout limits one look at a Storage, or one change with all its attempts.
const Timeout = 10 * time.Second

// Retry runs attempt until no other process comes in between.
func Retry(attempt func(context.Context) error) error {
	ctx, stop := context.WithTimeout(context.Background(), Timeout)
	defer stop()
	for wait := (pace.Backoff{}); ; {
		if err := attempt(ctx); !errors.Is(err, ErrConflict) || beat.Sleep(ctx, wait.Next(0)/4) != nil {
			return err
		}
	}
}
