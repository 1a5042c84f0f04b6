package destination

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

var errStalled = errors.New("the destination is not responding")

type progressKey struct{}

// slowAfter is how long a call may make no progress before [Retries] tells of it.
const slowAfter = 20 * time.Second

// untilStalled returns a context that ends when progress has not been called with it for limit. So a slow destination
// may take as long as it needs, and one that hangs is found out.
func untilStalled(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { cancel(fmt.Errorf("%w: no progress for %v", errStalled, limit)) })
	var reported error
	slow := time.AfterFunc(slowAfter, func() {
		reportRetry(ctx, &reported, errStalled)
		if ctx.Err() != nil { // The call has ended meanwhile.
			reportRetry(ctx, &reported, nil)
		}
	})
	moved := func() {
		timer.Reset(limit)
		if !slow.Reset(slowAfter) {
			reportRetry(ctx, &reported, nil)
		}
	}
	return context.WithValue(ctx, progressKey{}, moved), func() {
		timer.Stop()
		slow.Stop()
		cancel(nil)
		reportRetry(ctx, &reported, nil)
	}
}

func progress(ctx context.Context) {
	if moved, ok := ctx.Value(progressKey{}).(func()); ok && ctx.Err() == nil {
		moved()
	}
}

// aside runs what cannot be interrupted on a goroutine of its own, which holds one of places. After an error fn may
// still be running, so the caller must not look at what it sets.
func aside(ctx context.Context, places chan struct{}, fn func() error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	done := make(chan error, 1)
	select {
	case places <- struct{}{}:
		go func() {
			defer func() { <-places }()
			done <- fn()
		}()
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// piece is the most that is read or written between two reports of progress.
const piece = 256 << 10

// A watched reader reports progress, and ends with its context.
type watched struct {
	ctx context.Context
	io.ReadCloser
}

func (w watched) Read(p []byte) (int, error) {
	if w.ctx.Err() != nil {
		return 0, context.Cause(w.ctx)
	}
	n, err := w.ReadCloser.Read(p[:min(len(p), piece)])
	progress(w.ctx)
	return n, err
}

// A loan is a caller's bytes in the hands of a write that may outlive the call.
type loan struct {
	mu    sync.Mutex
	data  []byte
	ended bool
}

func (l *loan) ReadAt(p []byte, offset int64) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return 0, context.Canceled
	}
	return copy(p, l.data[offset:]), nil
}

// lend returns a reader of data, and a function after which the reader fails and does not touch data any more.
func lend(data []byte) (r *io.SectionReader, end func()) {
	l := &loan{data: data}
	return io.NewSectionReader(l, 0, int64(len(data))), func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.data, l.ended = nil, true
	}
}
