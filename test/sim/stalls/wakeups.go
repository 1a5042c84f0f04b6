package stalls

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/test/sim/world"
	"github.com/sealmq/sealmq/wire"
)

// A leader does not lease for a worker's credit while it knows that nothing is ready, so a missed wake-up would last
// until the next send. In the scenarios of this file, jobs become ready for idle workers, and no send follows.

const (
	// wakeWithin is how soon idle workers must complete jobs that have become ready.
	wakeWithin = 3 * time.Second
	// idleJobs is more than the idle workers have credit for.
	idleJobs = 12
	// waitsFor is how long jobs wait before they become ready.
	waitsFor = 2 * time.Second
)

// startIdleWorkers starts three workers with little credit, and lets them complete a few lone jobs. It returns how many
// of them have a wildcard subscription.
func (q *queue) startIdleWorkers(handle handler) (wildcards int) {
	wildcards = max(q.rng.IntN(4)-1, 0)
	for i := range 3 {
		w := &worker{name: fmt.Sprint("worker ", i+1), from: q.mailbox, handle: handle}
		w.options = []client.SubscribeOption{client.Concurrency(1), client.Prefetch(1+q.rng.IntN(2), 1<<20)}
		if i < wildcards {
			w.from = q.prefix + "*"
		}
		q.start(w)
	}
	q.sleep(time.Second)
	if err := q.requireWakeUp(q.trickleJobs(3, 100*time.Millisecond), time.Now()); err != nil {
		q.fail(err)
	}
	return wildcards
}

// requireWakeUp returns an error unless jobs that become ready at a time complete soon after it.
func (q *queue) requireWakeUp(jobs []*job, ready time.Time) error {
	q.sleep(time.Until(ready))
	return q.requireCompletion(jobs, ready, wakeWithin)
}

// set changes settings of the mailbox. It ends the scene if it fails.
func (q *queue) set(settings ...client.Setting) {
	if _, err := q.client.SetMailbox(q.ctx, q.mailbox, settings...); err != nil {
		q.fail(fmt.Errorf("changing the settings: %w", err))
	}
}

func wakeAfterPause(s *scene) error {
	q := s.newQueue()
	q.startIdleWorkers(completeAfter(quickJob))
	q.set(client.PauseSetting(false, true))
	jobs := q.sendJobs(idleJobs, job{})
	q.sleep(waitsFor)
	q.set(client.PauseSetting(false, false))
	return q.requireWakeUp(jobs, time.Now())
}

func wakeUnderLimits(s *scene) (err error) {
	q := s.newQueue()
	q.startIdleWorkers(completeAfter(quickJob))
	q.set(client.MaxLeasedSetting(1))
	err = q.requireWakeUp(q.sendJobs(idleJobs, job{}), time.Now())

	q.set(client.MaxLeasedSetting(0), client.DeliveryRateSetting(10, time.Second))
	err = errors.Join(err, q.requireWakeUp(q.sendJobs(idleJobs, job{}), time.Now()))

	q.set(client.DeliveryRateSetting(1, time.Hour))
	jobs := q.sendJobs(idleJobs, job{})
	q.sleep(waitsFor)
	q.set(client.DeliveryRateSetting(0, time.Second))
	return errors.Join(err, q.requireWakeUp(jobs, time.Now()))
}

func wakeAfterDelays(s *scene) error {
	q := s.newQueue()
	var postponeUntil atomic.Int64
	q.startIdleWorkers(func(context.Context, *job) error {
		if time.Now().UnixNano() < postponeUntil.Load() {
			return client.NotNow(waitsFor)
		}
		return nil
	})
	err := q.requireWakeUp(q.sendJobs(idleJobs, job{delay: waitsFor}), time.Now().Add(waitsFor))
	postponeUntil.Store(time.Now().Add(waitsFor / 2).UnixNano())
	return errors.Join(err, q.requireWakeUp(q.sendJobs(idleJobs, job{}), time.Now().Add(waitsFor)))
}

// wakeAfterExpiredLease lets a receiver take jobs and abandon them.
func wakeAfterExpiredLease(s *scene) error {
	const lease = 10 * time.Second
	q := s.newQueue(withBackoff(leastBackoff, leastBackoff)...)
	jobs := q.sendJobs(idleJobs, job{})
	taken, err := q.client.Receive(q.ctx, q.mailbox, client.Max(idleJobs), client.Lease(lease))
	if err != nil || len(taken) != idleJobs {
		return fmt.Errorf("a receiver has got %d of %d jobs: %v", len(taken), idleJobs, err)
	}
	expiry := time.Now().Add(lease)
	q.startIdleWorkers(completeAfter(quickJob))
	return q.requireWakeUp(jobs, expiry)
}

// wakeForKeysAndRequeues frees ordering keys by acks, and then by removing or requeueing a dead letter.
func wakeForKeysAndRequeues(s *scene) error {
	q := s.newQueue()
	var broken atomic.Bool
	q.startIdleWorkers(func(ctx context.Context, j *job) error {
		if broken.Load() {
			return client.NeverAgain(errBroken)
		}
		return completeAfter(quickJob)(ctx, j)
	})
	err := q.requireWakeUp(q.sendJobs(idleJobs, job{key: "a"}), time.Now())

	for _, key := range []string{"", "b"} {
		broken.Store(true)
		jobs := q.sendJobs(idleJobs, job{key: key})
		q.sleep(waitsFor)
		broken.Store(false)
		_, failed := q.client.Requeue(q.ctx, q.mailbox, q.listDead()...)
		err = errors.Join(err, failed, q.requireWakeUp(jobs, time.Now()))
	}

	broken.Store(true)
	jobs := q.sendJobs(idleJobs, job{key: "c"})
	q.sleep(waitsFor)
	broken.Store(false)
	q.mu.Lock()
	jobs[0].key = "" // The others may now overtake it.
	q.mu.Unlock()
	_, failed := q.client.DiscardDead(q.ctx, q.mailbox, q.listDead()...)
	return errors.Join(err, failed, q.requireWakeUp(jobs[1:], time.Now()))
}

// listDead returns the numbers of the dead letters. It ends the scene if there is none.
func (q *queue) listDead() (seqs []uint64) {
	for dead, err := range q.client.DeadMessages(q.ctx, client.DeadFilter{Mailbox: q.mailbox}) {
		if err != nil {
			q.fail(fmt.Errorf("listing dead letters: %w", err))
		}
		seqs = append(seqs, dead.Seq)
	}
	if len(seqs) == 0 {
		q.fail(errors.New("no job has died"))
	}
	return seqs
}

// wakeAfterFailover lets delayed jobs become due before, while and after a new leader is elected.
func wakeAfterFailover(s *scene) error {
	q := s.newQueue()
	q.startIdleWorkers(completeAfter(quickJob))
	var jobs []*job
	for i := range idleJobs {
		jobs = append(jobs, q.sendJobs(1, job{delay: time.Duration(i+1) * failoverWithin / idleJobs})...)
	}
	leader := q.world.Leader(q.group())
	[]func(*world.Node){(*world.Node).Kill, (*world.Node).CutPower}[q.rng.IntN(2)](leader)
	defer leader.Start()
	return q.requireWakeUp(jobs, time.Now().Add(failoverWithin))
}

// wakeForNewEpoch sends jobs to a key epoch that another process has created, and then lets the workers load its key.
// They have started during a clock hold, in which the mailbox's old epochs were still valid.
func wakeForNewEpoch(s *scene) error {
	const twoEpochs, noticeWithin = 15 * 24 * time.Hour, 15 * time.Second
	q := s.newQueue()
	if err := s.hop(twoEpochs); err != nil {
		return err
	}
	clock := new(rig.Rig)
	remove := s.world.InstallClientRig(clock)
	wildcards := q.startIdleWorkers(completeAfter(quickJob))
	remove()
	if err := admin.New(s.world.Admin()).ConfirmClock(s.ctx); err != nil {
		return fmt.Errorf("confirming the clocks: %w", err)
	}
	if _, err := q.client.RenewKeys(q.ctx, q.mailbox); err != nil {
		return fmt.Errorf("renewing the keys: %w", err)
	}
	jobs := q.sendJobs(idleJobs, job{})
	q.sleep(waitsFor)
	box, err := q.client.ShowMailbox(q.ctx, q.mailbox)
	if err == nil && wildcards == 0 && box.Ready != idleJobs { // A wildcard subscription loads keys on demand.
		err = fmt.Errorf("%d of %d jobs have waited for their key", box.Ready, idleJobs)
	}
	clock.Move(time.Hour) // The workers look for new keys every hour.
	return errors.Join(err, q.requireCompletion(jobs, time.Now(), noticeWithin))
}

// countEntriesOfLoneJobs requires that a lone job takes one log entry for its send and lease, and one for its ack.
func countEntriesOfLoneJobs(s *scene) error {
	const jobs, mostPerJob = 100, 2.1
	q := s.newQueue()
	for i := range 3 {
		q.start(&worker{name: fmt.Sprint("worker ", i+1), from: q.mailbox, handle: completeAfter(quickJob)})
	}
	q.sleep(time.Second)
	q.trickleJobs(1, 100*time.Millisecond)
	countEntries := func() uint64 { return q.world.Leader(q.group()).Applied()[q.group()-1] }
	before := countEntries()
	err := q.requireWakeUp(q.trickleJobs(jobs, 5*quickJob), time.Now())
	entries := countEntries() - before
	q.world.Logf("%d lone jobs have taken %d log entries", jobs, entries)
	if entries > mostPerJob*jobs {
		err = errors.Join(err, fmt.Errorf("%d lone jobs have taken %d log entries", jobs, entries))
	}
	return err
}

// group returns the mail group of the mailbox.
func (q *queue) group() int { return 1 + int(wire.SlotOf(q.mailbox))*q.world.Groups()/wire.Slots }
