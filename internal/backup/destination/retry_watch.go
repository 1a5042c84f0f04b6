package destination

import (
	"context"
	"slices"
	"sync"
)

// Retries knows why calls are being retried, or that they make no progress. It is safe for concurrent use.
type Retries struct {
	mu    sync.Mutex
	calls []*error // the last error of each such call
}

type retriesKey struct{}

// Watch returns a context whose calls report to r.
func (r *Retries) Watch(ctx context.Context) context.Context {
	return context.WithValue(ctx, retriesKey{}, r)
}

// Err returns the last error of the call that has been failing for longest, or nil.
func (r *Retries) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.calls) == 0 {
		return nil
	}
	return *r.calls[0]
}

// reportRetry stores the last error of a call in *call. A nil error says that the call has ended.
func reportRetry(ctx context.Context, call *error, err error) {
	r, watched := ctx.Value(retriesKey{}).(*Retries)
	if !watched {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	*call = err
	if err == nil {
		r.calls = slices.DeleteFunc(r.calls, func(other *error) bool { return other == call })
	} else if !slices.Contains(r.calls, call) {
		r.calls = append(r.calls, call)
	}
}
