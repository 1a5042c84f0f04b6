package stalls

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client"
)

// The scenarios of this file have bad workers (docs/reference/delivery.md, "Competing workers").

const (
	// backWithin is how soon after its recovery a worker must complete a job.
	backWithin = 10 * time.Second
	// quickJob is how long a good job takes, unless the scenario needs busy workers.
	quickJob = 10 * time.Millisecond
	// leastBackoff is the shortest backoff that a mailbox can have.
	leastBackoff = 100 * time.Millisecond
)

// withBackoff returns the settings of a mailbox whose retries wait from first to most.
func withBackoff(first, most time.Duration, others ...client.Setting) []client.Setting {
	return append(client.BackOffSetting(first, most), others...)
}

// An outage makes a fleet of two workers fail every job, beside a worker whose only handler hangs. The stuck worker has
// failed nothing, so it looks healthier than both. The outage lasts until all jobs are late tries.
type outage struct {
	*queue
	fleet    []*worker
	recovery time.Time
}

func (q *queue) beginOutage(handlers int, lasts time.Duration) *outage {
	q.startWorker("the stuck worker", 1, q.hangForGood)
	if err := q.requireRuns(q.sendJobs(1, job{bad: true}), 1); err != nil {
		q.fail(err)
	}
	o := &outage{queue: q, recovery: time.Now().Add(lasts)}
	o.fleet = []*worker{q.startWorker("worker 1", handlers, o.handle), q.startWorker("worker 2", handlers, o.handle)}
	q.sleep(time.Second)
	return o
}

func (o *outage) handle(ctx context.Context, j *job) error {
	if time.Now().Before(o.recovery) {
		return errBroken
	}
	return completeAfter(quickJob)(ctx, j)
}

// requireOldJobs returns an error unless the jobs of the outage complete soon after its end, and none has died.
func (o *outage) requireOldJobs(old []*job) error {
	o.sleep(time.Until(o.recovery))
	return errors.Join(o.requireCompletion(old, o.recovery, backWithin), o.requireDead(0, 0))
}

// requireNewJobs sends jobs from the end of the outage on, or from now if that is later. It returns an error unless
// they complete, and each worker of the fleet takes part.
func (o *outage) requireNewJobs() error {
	const jobs = 20
	o.sleep(time.Until(o.recovery))
	began := time.Now()
	fresh := o.trickleJobs(jobs, backWithin/jobs)
	return errors.Join(o.requireReturn(began, o.fleet...), o.requireCompletion(fresh, began, backWithin))
}

// recoverBesideStuckWorker sends no new job until the old ones are complete, so only a late try can show the recovery.
func recoverBesideStuckWorker(s *scene) error {
	q := s.newQueue(withBackoff(time.Second, 4*time.Second, client.FailuresSetting(5))...)
	o := q.beginOutage(4, time.Duration(s.between(20, 30))*time.Second)
	return errors.Join(o.requireOldJobs(q.sendJobs(s.between(5, 40), job{})), o.requireNewJobs())
}

// recoverBehindBacklog sends new jobs at once, but behind more late tries than one lease has.
func recoverBehindBacklog(s *scene) error {
	q := s.newQueue(withBackoff(time.Second, 4*time.Second, client.FailuresSetting(5))...)
	o := q.beginOutage(64, 45*time.Second)
	old := q.sendJobs(400, job{})
	return errors.Join(o.requireNewJobs(), o.requireOldJobs(old))
}

// recoverKeysBesideStuckWorker lets the fleet fail the first jobs of three ordering keys, which hold up all others.
func recoverKeysBesideStuckWorker(s *scene) error {
	q := s.newQueue(withBackoff(leastBackoff, 2*leastBackoff)...)
	o := q.beginOutage(1, time.Duration(s.between(7, 11))*time.Second)
	var old []*job
	for _, key := range []string{"a", "b", "c"} {
		old = append(old, q.sendJobs(6, job{key: key})...)
	}
	return errors.Join(o.requireOldJobs(old), o.requireNewJobs())
}

// requireReturn returns an error unless each worker has completed a job backWithin after the given time.
func (q *queue) requireReturn(since time.Time, fleet ...*worker) error {
	deadline := since.Add(backWithin)
	for _, w := range fleet {
		if !q.await(deadline, func() bool { return slices.ContainsFunc(w.completed, deadline.After) }) {
			return fmt.Errorf("%s was not back within %v", w.name, backWithin)
		}
	}
	return nil
}

// recoverBesidePostponer lets a worker fail the first of three ordered jobs until it is a late try, beside a worker
// that answers NotNow to everything.
func recoverBesidePostponer(s *scene) error {
	strict := s.rng.IntN(2) == 0
	q := s.newQueue(withBackoff(leastBackoff, 2*leastBackoff, client.StrictOrderSetting(strict))...)
	q.startWorker("the postponing worker", 1, func(context.Context, *job) error { return client.NotNow(leastBackoff) })
	const failures = 10 // half of the default limit
	var calls atomic.Int32
	recovering := q.startWorker("the failing worker", 1, func(context.Context, *job) error {
		if calls.Add(1) <= failures {
			return errBroken
		}
		return nil
	})
	jobs := q.sendJobs(3, job{key: "a"})
	if !q.await(time.Now().Add(time.Minute), func() bool { return calls.Load() >= failures }) {
		return fmt.Errorf("the failing worker has got only %d deliveries in a minute", calls.Load())
	}
	recovery := time.Now()
	return errors.Join(q.requireReturn(recovery, recovering), q.requireCompletion(jobs, recovery, backWithin),
		q.requireDead(0, 0))
}

// workBesideBrokenWorker gives a backlog to a busy worker, and to one that is always idle because it fails at once.
func workBesideBrokenWorker(s *scene) error {
	const jobs, handlers, takes = 40, 2, 500 * time.Millisecond
	q := s.newQueue(withBackoff(leastBackoff, time.Second, client.FailuresSetting(5))...)
	q.startWorker("the healthy worker", handlers, completeAfter(takes))
	q.startWorker("the broken worker", s.between(1, 12), failAtOnce)
	q.sleep(time.Second)
	backlog := q.sendJobs(jobs, job{})
	return errors.Join(q.requireCompletion(backlog, time.Now(), 2*jobs*takes/handlers+backWithin), q.requireDead(0, 0))
}
