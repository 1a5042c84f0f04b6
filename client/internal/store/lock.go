package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/filelock"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// lockPatience is how long one attempt waits for another process.
const lockPatience = time.Second

// lockedError means that another process holds the lock on a file. Calls retry it like the failure of a Storage.
type lockedError struct{ path string }

func (e lockedError) Error() string { return "another process holds the lock on " + e.path }

func (lockedError) Is(target error) bool { return target == errs.ErrStorage }

// IsLocked reports whether an error means that another process holds a lock.
func IsLocked(err error) bool { return errors.As(err, new(lockedError)) }

// RetryLocked repeats an attempt while it fails for the lock of another process, until ctx ends. Without a deadline,
// the default timeout of a call applies.
func RetryLocked(ctx context.Context, attempt func() error) error {
	err := attempt()
	if !IsLocked(err) {
		return err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	for ; IsLocked(err); err = attempt() {
		if ctx.Err() != nil {
			return errs.Ended(fmt.Errorf("%w: %w", err, context.Cause(ctx)), nil, false)
		}
	}
	return err
}

// Lock takes a lock file. The system's wait for a lock cannot be cancelled, so only one goroutine does it at a time.
// The zero value is ready for use.
type Lock struct {
	once    sync.Once
	turn    chan struct{} // full while a goroutine has the file open
	blocked atomic.Bool   // that goroutine waits for another process
}

// With runs change while nobody else holds the lock file. It fails if another process keeps the lock for a second; see
// [IsLocked] and [RetryLocked].
func (l *Lock) With(path string, change func() error) error {
	patience := time.NewTicker(lockPatience)
	defer patience.Stop()
	if !l.takeTurn(patience.C) {
		return lockedError{path}
	}
	f, err := files.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		<-l.turn
		return err
	}
	release := func() {
		f.Close()
		<-l.turn
	}
	if err = durable.Adopt(f); err == nil {
		err = filelock.TryLock(f)
	}
	if errors.Is(err, filelock.ErrLocked) {
		got := l.startWaiting(f)
		select {
		case err = <-got:
		case <-patience.C:
			go func() {
				<-got
				release()
			}()
			return lockedError{path}
		}
	}
	defer release()
	if err != nil {
		return fmt.Errorf("locking %s: %w", path, err)
	}
	return change()
}

// takeTurn gives up only if the goroutine that has the turn waits for another process.
func (l *Lock) takeTurn(patience <-chan time.Time) bool {
	l.once.Do(func() { l.turn = make(chan struct{}, 1) })
	for {
		select {
		case l.turn <- struct{}{}:
			return true
		case <-patience:
			if l.blocked.Load() {
				return false
			}
		}
	}
}

// startWaiting waits for the lock of a file in a goroutine. The channel gets the result.
func (l *Lock) startWaiting(f files.File) <-chan error {
	got := make(chan error, 1)
	l.blocked.Store(true)
	go func() {
		err := filelock.Lock(f)
		l.blocked.Store(false)
		got <- err
	}()
	return got
}
