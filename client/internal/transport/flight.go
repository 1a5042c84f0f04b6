package transport

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
)

// Runner runs work in the background until its context ends, as a [Transport] does.
type Runner interface {
	Context() context.Context
	Go(work func()) (started bool)
}

// Flight does work once for all callers that want it at the same time. The work continues if a caller stops waiting.
type Flight[T any] struct {
	timeout time.Duration // replaces FlightTimeout unless it is zero

	mu  sync.Mutex
	now *flightCall[T]
}

// flightCall is one run of a flight's work, with its result.
type flightCall[T any] struct {
	done  chan struct{}
	value T
	err   error
}

// Do returns the result of the work that is under way, or begins it. The work ends when the client is closed, or after
// FlightTimeout. If work that was under way finds no mailbox or no key, Do repeats it: the caller may know that they
// have been created since.
func (f *Flight[T]) Do(ctx context.Context, t Runner, work func(context.Context) (T, error)) (T, error) {
	w, joined := f.join(t, work)
	value, err := w.wait(ctx)
	if joined && (errs.Is(err, errs.CodeNotFound) || errs.Is(err, errs.CodeNoKey)) {
		w, _ = f.join(t, work)
		return w.wait(ctx)
	}
	return value, err
}

// Fresh is like Do, but returns only the result of work that begins after the call. That result reflects all changes
// that the caller has made or seen.
func (f *Flight[T]) Fresh(ctx context.Context, t Runner, work func(context.Context) (T, error)) (T, error) {
	w, joined := f.join(t, work)
	if value, err := w.wait(ctx); !joined || ctx.Err() != nil {
		return value, err
	}
	w, _ = f.join(t, work)
	return w.wait(ctx)
}

// join returns the work that is under way, or begins it.
func (f *Flight[T]) join(t Runner, work func(context.Context) (T, error)) (w *flightCall[T], joined bool) {
	f.mu.Lock()
	w = f.now
	joined = w != nil
	if !joined {
		w = &flightCall[T]{done: make(chan struct{})}
		f.now = w
		f.mu.Unlock()
		if !t.Go(func() { f.run(t, w, work) }) {
			w.err = errs.New(errs.CodeClosed, errs.ErrClosed, "")
			f.finish(w)
		}
	} else {
		f.mu.Unlock()
	}
	return w, joined
}

// wait returns the result of the work, or an error if ctx ends first.
func (w *flightCall[T]) wait(ctx context.Context) (T, error) {
	select {
	case <-w.done:
		return w.value, w.err
	case <-ctx.Done():
		var none T
		return none, errs.Ended(context.Cause(ctx), nil, false)
	}
}

// FlightTimeout limits how long shared work runs, because all its callers may have stopped waiting.
const FlightTimeout = 15 * time.Second

// run does the work with a timeout, and gives its result to all callers that wait for it.
func (f *Flight[T]) run(t Runner, w *flightCall[T], work func(context.Context) (T, error)) {
	ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(f.timeout, FlightTimeout))
	defer cancel()
	w.value, w.err = work(ctx)
	f.finish(w)
}

// finish wakes the callers that wait for the work, and lets the next caller begin it again.
func (f *Flight[T]) finish(w *flightCall[T]) {
	f.mu.Lock()
	f.now = nil
	f.mu.Unlock()
	close(w.done)
}

// Flights has a [Flight] for each key that a caller waits for. The zero value is ready for use.
type Flights[K comparable, T any] struct {
	mu    sync.Mutex
	byKey map[K]*keyedFlight[T]
}

type keyedFlight[T any] struct {
	Flight[T]
	callers int
}

// Fresh is [Flight.Fresh] among the callers with the same key.
func (f *Flights[K, T]) Fresh(ctx context.Context, t Runner, key K, work func(context.Context) (T, error)) (T, error) {
	flight := f.countCallers(key, 1)
	defer f.countCallers(key, -1)
	return flight.Fresh(ctx, t, work)
}

// countCallers changes the number of callers that wait for a key, and returns its flight.
func (f *Flights[K, T]) countCallers(key K, change int) *keyedFlight[T] {
	f.mu.Lock()
	defer f.mu.Unlock()
	flight := f.byKey[key]
	if flight == nil {
		if f.byKey == nil {
			f.byKey = map[K]*keyedFlight[T]{}
		}
		flight = new(keyedFlight[T])
		f.byKey[key] = flight
	}
	flight.callers += change
	if flight.callers == 0 {
		delete(f.byKey, key)
	}
	return flight
}
