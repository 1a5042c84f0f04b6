package backend

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client"
)

// These are the limits of a request after an outage has lasted for [Config.OutageTimeout].
const (
	// unreachableTimeout applies while no node is connected.
	unreachableTimeout = 10 * time.Millisecond
	// degradedTimeout applies otherwise, because the request's own group may have a leader.
	degradedTimeout = time.Second
)

// Timeout returns the limit for each request of an operation that begins now.
func (b *Backend) Timeout() time.Duration {
	if b.cfg.OutageTimeout == 0 {
		return b.cfg.Timeout
	}
	h := b.conn.Health()
	if h.Err == nil {
		return b.cfg.Timeout
	}
	if thawedAt := b.thaws.findLastThaw(); thawedAt.After(h.Since) { // The cluster may have been there all along.
		h.Since = thawedAt
	}
	return b.cfg.timeoutFor(h)
}

func (cfg *Config) timeoutFor(h client.Health) time.Duration {
	if h.Err == nil || !asError(h.Err).Retryable { // Requests report a permanent error themselves.
		return cfg.Timeout
	}
	least := degradedTimeout
	if len(h.Nodes) == 0 {
		least = unreachableTimeout
	}
	return min(cfg.Timeout, max(cfg.OutageTimeout-time.Since(h.Since), least))
}

// Request returns the context for one call of [Backend.Client].
func (b *Backend) Request(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, b.requestTimeout(ctx))
}

type ownTimeoutKey struct{}

// WithTimeout returns a context whose requests have their own timeout in place of [Config.Timeout], unless it is 0.
func WithTimeout(ctx context.Context, timeout time.Duration) context.Context {
	if timeout == 0 {
		return ctx
	}
	return context.WithValue(ctx, ownTimeoutKey{}, timeout)
}

// requestTimeout is like [Backend.Timeout] for a request that may have its own timeout. An outage shortens that too,
// except under [Config.OwnTimeoutsStay].
func (b *Backend) requestTimeout(ctx context.Context) time.Duration {
	own, hasOwn := ctx.Value(ownTimeoutKey{}).(time.Duration)
	switch limit := b.Timeout(); {
	case !hasOwn:
		return limit
	case limit < b.cfg.Timeout && !b.cfg.OwnTimeoutsStay:
		return min(own, limit)
	}
	return own
}

// limitSettling returns the context for a call that settles or extends a lease. An outage does not shorten it, because
// a job is repeated if that call fails.
func (b *Backend) limitSettling(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, b.cfg.Timeout)
}

// pollTimeout returns how long a receive may take beyond its wait. The cluster may return during a long poll, whose
// answer then needs time to arrive.
func (b *Backend) pollTimeout(wait time.Duration) time.Duration {
	return max(b.Timeout(), min(wait, degradedTimeout, b.cfg.Timeout))
}
