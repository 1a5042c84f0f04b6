package client

import (
	"context"

	"github.com/sealmq/sealmq/wire"
)

// stayByPattern is stay for a subscription with a pattern, which has a feed in place of a stream.
func (s *subscription) stayByPattern(ctx context.Context) error {
	first := wire.PatternSubscribe{Pattern: s.pattern, Receiver: s.receiver, LeaseMillis: leaseMillis(s.opts.lease)}
	first.SetWorkers(s.opts.atOnce())
	first.SetIsolates()
	for ; ctx.Err() == nil; first.Resumes = true {
		f := &feed{
			c: s.c, first: first, expired: s.opts.expired, large: s.opts.large, sink: s, onError: s.onError,
			mu: &s.mu, window: &s.window, atOnce: s.opts.atOnce(),
		}
		s.mu.Lock()
		s.feed = f
		s.mu.Unlock()
		f.start(ctx)
		if err := s.awaitFeed(ctx, f); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// awaitFeed waits until the feed ends. It returns nil if the subscription has yielded.
func (s *subscription) awaitFeed(ctx context.Context, f *feed) error {
	for {
		select {
		case <-f.ctx.Done():
			return context.Cause(f.ctx)
		case <-s.stuck:
			if s.yield(ctx) {
				return nil
			}
		}
	}
}

// holds reports whether a message has come under a lease, and is not done with. The caller holds the lock.
func (s *subscription) holds(message heldKey, lease [8]byte) bool {
	in := s.held.Get(message.id())
	return in != nil && in.lease.id == lease
}
