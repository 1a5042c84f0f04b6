package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/broker"
)

const (
	// stopWithin is how long a node may take to stop in order.
	stopWithin = 9 * time.Second
	// lastWords is how long the process may take after that to say so.
	lastWords = 500 * time.Millisecond
	// closeWithin is how long a node may take to close before this process opens it again.
	closeWithin = time.Minute
)

// exitIfStuck ends the process if it has not ended by itself in time after a signal, whatever it waits for: a disk, a
// key service, or a log that nobody reads. Nothing that was acknowledged depends on an orderly end.
func exitIfStuck() (cancel func()) {
	signals, done := make(chan os.Signal, 2), make(chan struct{})
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	go func() {
		defer signal.Stop(signals)
		var late <-chan time.Time
		for code := exitDone; ; {
			select {
			case <-signals:
				if late == nil {
					late = time.After(stopWithin + lastWords)
				} else if code == exitDone {
					late, code = time.After(lastWords), exitFailure
				}
			case <-late:
				os.Exit(code)
			case <-done:
				return
			}
		}
	}()
	return func() { close(done) }
}

// beginShutdown stops the node in order. The channel is closed when it has stopped.
func (s *server) beginShutdown(ctx context.Context) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopWithin)
		defer cancel()
		if err := s.broker.Shutdown(ctx); err != nil {
			s.log.Warn("stopped before everything was handed over", "error", err)
		}
	}()
	return done
}

// shutdown stops the node in order, but not the process.
func (s *server) shutdown(ctx context.Context) error {
	select {
	case <-s.beginShutdown(ctx):
		return nil
	case <-time.After(closeWithin):
		return withHint(errors.New("the node did not close"), "check its disk, and start it again")
	}
}

// stop stops the node in order for the end of the process.
func (s *server) stop(ctx context.Context, again <-chan os.Signal, failed <-chan error) error {
	select {
	case <-s.beginShutdown(ctx):
	case <-again:
		s.log.Warn("second signal: ended at once")
		return errAtOnce
	case <-time.After(stopWithin):
		s.log.Warn("stopped before everything was handed over", "error", context.DeadlineExceeded)
	}
	return failedMeanwhile(failed)
}

// failedMeanwhile returns the error of a node that has failed while it stopped.
func failedMeanwhile(failed <-chan error) error {
	select {
	case why := <-failed:
		if !errors.Is(why, broker.ErrNeedsSeed) {
			return ended(why)
		}
	default:
	}
	return nil
}
