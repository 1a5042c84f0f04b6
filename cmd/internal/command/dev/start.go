package dev

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/manage/fail"
)

const (
	// slowStartAfter is how long a start may take before the user is told where the logs are.
	slowStartAfter = 30 * time.Second
	// maxStart is longer than anybody waits. Without any deadline, each call of a client would set a short one.
	maxStart = 24 * time.Hour
)

// watchStart returns the context for a step of the start. A busy machine can need minutes, so the user decides when to
// give up, unless a node fails. Call finish once after the step: it returns that failure, or nil.
func (d *dev) watchStart(ctx context.Context, logs string) (_ context.Context, finish func() error) {
	ctx, cancel := context.WithTimeout(ctx, maxStart)
	failure := make(chan error, 1)
	go func() {
		defer close(failure)
		slow := time.After(slowStartAfter)
		for {
			select {
			case <-slow:
				d.Out.Say("still starting; see %s, or press Ctrl-C to stop", logs)
			case err := <-d.failed:
				failure <- fail.NodeEnded(err)
				cancel()
				return
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, func() error {
		cancel()
		return <-failure
	}
}
