package stalls

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/world"
)

// The scenarios of this file have one worker, and more bad jobs than it has handlers.

const (
	handlers = 4
	// A hanging job takes its handler for timeLimit. A postponed job takes it as long, and then waits for retryDelay.
	timeLimit, retryDelay = 2 * time.Second, 200 * time.Millisecond
	// slack is what a bound adds to the time that the handlers need.
	slack = 3 * time.Second
	// A failing job keeps its place for attemptsInPlace attempts, and a postponed job for one.
	// After that, one of them is delivered after every retryEvery other jobs.
	attemptsInPlace, retryEvery = 3, 10
)

// timeForRuns returns how long the handlers need for so many runs of bad jobs.
func timeForRuns(runs int) time.Duration {
	return time.Duration((runs+handlers-1)/handlers)*timeLimit + slack
}

// handleBadJobs returns a handler that completes good jobs quickly, and passes the others to handle.
func handleBadJobs(handle handler) handler {
	return func(ctx context.Context, j *job) error {
		if j.bad {
			return handle(ctx, j)
		}
		return completeAfter(quickJob)(ctx, j)
	}
}

func hangUntilCancelled(ctx context.Context, _ *job) error {
	<-ctx.Done()
	return ctx.Err()
}

func postponeAfterWaiting(ctx context.Context, _ *job) error {
	world.Sleep(ctx, timeLimit)
	return client.NotNow(retryDelay)
}

// hangUntilDead has jobs that die before they lose their places, so the good jobs may wait until then.
func hangUntilDead(s *scene) error {
	const failures = 2
	q := s.newQueue(withBackoff(retryDelay, retryDelay, client.FailuresSetting(failures))...)
	bad := q.sendJobs(s.between(handlers+1, 2*handlers), job{bad: true})
	good := q.sendJobs(20, job{})
	q.startWorker("the worker", handlers, handleBadJobs(hangUntilCancelled), client.TimeLimit(timeLimit))
	bound := timeForRuns(len(bad) * failures)
	return errors.Join(q.requireCompletion(good, time.Now(), bound), q.requireDead(len(bad), bound))
}

// hangBeyondLimit has handlers that never return, so the worker must stop and be restarted until their jobs are dead.
func hangBeyondLimit(s *scene) error {
	const failures, grace, stopWithin, restartAfter = 2, time.Second, 3 * time.Second, time.Second
	q := s.newQueue(withBackoff(retryDelay, retryDelay, client.FailuresSetting(failures))...)
	bad := q.sendJobs(s.between(handlers+1, 2*handlers), job{bad: true})
	good := q.sendJobs(20, job{})
	w := &worker{name: "the worker", handle: handleBadJobs(s.hangForGood), restartAfter: restartAfter}
	w.options = []client.SubscribeOption{
		client.Concurrency(handlers), client.TimeLimit(timeLimit), client.Grace(grace), client.StopWithin(stopWithin),
	}
	s.running.Go(func() { q.supervise(w) })
	// Each life of the worker fails a job for each handler, except that the last jobs may need lives of their own.
	lives := len(bad)*failures/handlers + failures
	bound := time.Duration(lives)*(timeLimit+grace+stopWithin+restartAfter) + slack
	if err := errors.Join(q.requireCompletion(good, time.Now(), bound), q.requireDead(len(bad), bound)); err != nil {
		return err
	}
	if !q.await(time.Now(), func() bool { return w.restarts > 0 }) {
		return errors.New("the worker has never stopped, although its handlers ignored the time limit")
	}
	return nil
}

// hangInTurns has hanging jobs that outlive the scene.
func hangInTurns(s *scene) error {
	q := s.newQueue(withBackoff(retryDelay, retryDelay, client.FailuresSetting(1000))...)
	bad := q.sendJobs(s.between(2*handlers, 3*handlers), job{bad: true})
	q.startWorker("the worker", handlers, handleBadJobs(hangUntilCancelled), client.TimeLimit(timeLimit))
	return q.requireTurns(bad, q.sendJobs(10, job{}), attemptsInPlace*len(bad))
}

func postponeInTurns(s *scene) error {
	q := s.newQueue()
	bad := q.sendJobs(s.between(2*handlers, 30), job{bad: true})
	q.startWorker("the worker", handlers, handleBadJobs(postponeAfterWaiting))
	return q.requireTurns(bad, q.sendJobs(10, job{}), len(bad))
}

// cureWithTurns changes the order of retries when postponed jobs have begun to starve the good ones.
func cureWithTurns(s *scene) error {
	q := s.newQueue(client.RetryInTurnsSetting(false))
	bad := q.sendJobs(s.between(4*handlers, 30), job{bad: true})
	good := q.sendJobs(10, job{})
	q.startWorker("the worker", handlers, handleBadJobs(postponeAfterWaiting))
	hasRun := func(j *job) bool { return j.runs > 0 }
	if q.await(time.Now().Add(timeForRuns(len(bad))), func() bool { return slices.ContainsFunc(good, hasRun) }) {
		return errors.New("the postponed jobs have not stalled the mailbox, although the oldest must go first")
	}
	if _, err := s.client.SetMailbox(s.ctx, q.mailbox, client.RetryInTurnsSetting(true)); err != nil {
		return fmt.Errorf("setting the order of retries: %w", err)
	}
	return q.requireTurns(bad, good, len(bad))
}

// requireTurns returns an error unless the good jobs complete, later ones do too, and the bad jobs keep getting their
// retries. ahead is how many runs of bad jobs may go before the good ones because they are older.
func (q *queue) requireTurns(bad, good []*job, ahead int) error {
	// The retries get their turns meanwhile, and each handler may have a running and a prefetched job.
	runs := ahead + (ahead+len(good))/retryEvery + 1 + 2*handlers
	if err := q.requireCompletion(good, time.Now(), timeForRuns(runs)); err != nil {
		return err
	}
	later := q.trickleJobs(5, timeLimit)
	if err := q.requireCompletion(later, time.Time{}, timeForRuns(2*handlers)); err != nil {
		return err
	}
	return errors.Join(q.requireRuns(bad, 2), q.requireDead(0, 0))
}
