package dev

import (
	"context"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/provision"
)

const (
	// clockCheckEvery is how often a running cluster is asked whether its clock has jumped.
	clockCheckEvery = time.Second
	// maxClockPause limits the growing pause after a confirmation that has failed.
	maxClockPause = time.Minute
	// failuresBeforeNote is how many confirmations must fail in a row before the user is told. The first ones can fail
	// because the nodes notice a jump one after another.
	failuresBeforeNote = 4
)

// startClockWatch ends each clock hold that begins while the cluster runs, as after the sleep of a laptop.
func (d *dev) startClockWatch(ctx context.Context, contextFile string) (stop func(), err error) {
	operator, err := client.Connect(ctx, client.FromContext(contextFile).As(provision.Admin.Name))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() {
		defer operator.Close()
		d.watchClock(ctx, func() (bool, error) { return provision.ConfirmJump(ctx, operator) })
	})
	return func() {
		cancel()
		done.Wait()
	}, nil
}

// watchClock calls confirmJump until ctx ends, and tells the user once about each jump and each series of failures.
func (d *dev) watchClock(ctx context.Context, confirmJump func() (confirmed bool, err error)) {
	pause, failures := clockCheckEvery, 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		confirmed, err := confirmJump()
		if confirmed {
			d.Out.Say("the clock has jumped, as it does after a sleep; the cluster now goes by the new time")
		}
		if err == nil {
			pause, failures = clockCheckEvery, 0
			continue
		}
		pause = min(2*pause, maxClockPause)
		failures++
		if failures == failuresBeforeNote && ctx.Err() == nil {
			d.Out.Say("delays and retries may wait after a jump of the clock: %v", err)
		}
	}
}
