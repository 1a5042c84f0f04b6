package stalls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/world"
)

// A queue is a mailbox with the history of its jobs.
type queue struct {
	*scene
	mailbox string
	from    string // what the workers subscribe to: the mailbox, or a pattern

	mu   sync.Mutex // guards the jobs and the workers' records
	jobs []*job     // the body of a job is its index
	runs []*run     // in the order of their starts
}

// A job is one message. A bad job never completes.
type job struct {
	index           int
	bad             bool
	key             string
	delay           time.Duration
	runs            int
	sent, completed time.Time
}

// A run is one call of a handler.
type run struct {
	job          *job
	worker       *worker
	attempt      int
	began, ended time.Time
}

// A worker is a process on a host of its own that calls Work.
type worker struct {
	name    string
	from    string // replaces that of the queue, if it is set
	handle  handler
	options []client.SubscribeOption
	// restartAfter is how soon a supervisor restarts the worker after a time limit has stopped it. If it is 0, the
	// worker must not stop.
	restartAfter time.Duration

	restarts  int
	completed []time.Time
}

// A handler completes a job by returning nil.
type handler func(context.Context, *job) error

// newQueue creates a mailbox. In a quarter of the scenes, all its workers have wildcard subscriptions.
func (s *scene) newQueue(settings ...client.Setting) *queue {
	q := &queue{scene: s, mailbox: s.createMailbox(settings...)}
	q.from = q.mailbox
	if s.rng.IntN(4) == 0 {
		q.from = s.prefix + "*"
	}
	s.world.Logf("the workers of %s subscribe to %s", q.mailbox, q.from)
	return q
}

// sendJobs stores n jobs like the given one. It ends the scene if it fails.
func (q *queue) sendJobs(n int, like job) (sent []*job) {
	sender := q.client.Sender(q.mailbox, client.InFlight(1))
	var options []client.SendOption
	if like.key != "" {
		options = append(options, client.OrderKey(like.key))
	}
	if like.delay != 0 {
		options = append(options, client.After(like.delay))
	}
	for range n {
		j := q.addJob(like)
		sent = append(sent, j)
		sender.Send(q.ctx, []byte(strconv.Itoa(j.index)), options...)
	}
	if err := sender.Flush(q.ctx); err != nil {
		q.fail(fmt.Errorf("sending jobs: %w", err))
	}
	return sent
}

func (q *queue) addJob(j job) *job {
	q.mu.Lock()
	defer q.mu.Unlock()
	j.index, j.sent = len(q.jobs), time.Now()
	q.jobs = append(q.jobs, &j)
	return &j
}

// trickleJobs sends n good jobs, with a pause after each.
func (q *queue) trickleJobs(n int, pause time.Duration) (sent []*job) {
	for range n {
		sent = append(sent, q.sendJobs(1, job{})...)
		q.sleep(pause)
	}
	return sent
}

// startWorker runs a worker until the scene ends.
func (q *queue) startWorker(name string, handlers int, handle handler, options ...client.SubscribeOption) *worker {
	w := &worker{name: name, handle: handle, options: append(options, client.Concurrency(handlers))}
	q.start(w)
	return w
}

func (q *queue) start(w *worker) { q.running.Go(func() { q.supervise(w) }) }

func (q *queue) supervise(w *worker) {
	for {
		err := q.work(w)
		if w.restartAfter == 0 || !errors.Is(err, client.CodeTimeout) {
			q.fail(fmt.Errorf("%s has stopped: %v", w.name, err))
		}
		if !q.sleep(w.restartAfter) {
			return
		}
		q.world.Logf("%s starts again after: %v", w.name, err)
		q.mu.Lock()
		w.restarts++
		q.mu.Unlock()
	}
}

// work is one life of a worker's process.
func (q *queue) work(w *worker) error {
	host := q.world.NewHost()
	c, err := q.world.Identity(serviceName).Connect(q.ctx, func(o *client.Options) { o.Dial = host.Dial })
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Work(q.ctx, cmp.Or(w.from, q.from), func(ctx context.Context, m *client.Message) error {
		index, _ := strconv.Atoi(string(m.Body))
		r := q.beginRun(w, index, m.Attempt)
		err := w.handle(ctx, r.job)
		q.endRun(r, err == nil)
		return err
	}, w.options...)
}

// beginRun records the start of a handler, and ends the scene if the job overtakes one with its ordering key.
func (q *queue) beginRun(w *worker, index, attempt int) *run {
	q.mu.Lock()
	defer q.mu.Unlock()
	j := q.jobs[index]
	for _, earlier := range q.jobs[:index] {
		if j.key != "" && earlier.key == j.key && earlier.completed.IsZero() {
			q.fail(fmt.Errorf("job %d has overtaken job %d of its key", index, earlier.index))
		}
	}
	j.runs++
	r := &run{job: j, worker: w, attempt: attempt, began: time.Now()}
	q.runs = append(q.runs, r)
	return r
}

func (q *queue) endRun(r *run, completed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	r.ended = time.Now()
	if completed && r.job.completed.IsZero() {
		r.job.completed = r.ended
		r.worker.completed = append(r.worker.completed, r.ended)
	}
}

// await reports whether a condition becomes true by a deadline. It holds the lock while it calls the condition.
func (q *queue) await(deadline time.Time, condition func() bool) bool {
	return world.Poll(q.ctx, time.Until(deadline), func() bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return condition()
	})
}

// requireRuns returns an error unless the workers begin so many runs of each job within a minute.
func (q *queue) requireRuns(jobs []*job, runs int) error {
	lacksRuns := func(j *job) bool { return j.runs < runs }
	if !q.await(time.Now().Add(time.Minute), func() bool { return !slices.ContainsFunc(jobs, lacksRuns) }) {
		return fmt.Errorf("some of %d jobs have not had %d runs after a minute", len(jobs), runs)
	}
	return nil
}

// requireCompletion returns an error unless each job completes within a bound. The bound counts from since, or from
// the job's send if that is later.
func (q *queue) requireCompletion(jobs []*job, since time.Time, bound time.Duration) error {
	q.await(time.Now().Add(bound), func() bool {
		return !slices.ContainsFunc(jobs, func(j *job) bool { return j.completed.IsZero() })
	})
	q.mu.Lock()
	defer q.mu.Unlock()
	punctual, longest := 0, time.Duration(0)
	for _, j := range jobs {
		took := min(j.completed.Sub(since), j.completed.Sub(j.sent))
		if !j.completed.IsZero() && took <= bound {
			punctual++
			longest = max(longest, took)
		}
	}
	if punctual < len(jobs) {
		return fmt.Errorf("only %d of %d good jobs were complete within %v", punctual, len(jobs), bound)
	}
	q.world.Logf("%d good jobs were complete within %v; the bound is %v", len(jobs), longest, bound)
	return nil
}

// requireDead returns an error unless the mailbox has exactly so many dead letters, now or within the given time.
func (q *queue) requireDead(want int, within time.Duration) (err error) {
	world.Poll(q.ctx, within, func() bool {
		var box client.Mailbox
		box, err = q.client.ShowMailbox(q.ctx, q.mailbox)
		if err == nil && int(box.Dead) != want {
			err = fmt.Errorf("the mailbox has %d dead letters instead of %d", box.Dead, want)
		}
		return err == nil
	})
	return err
}

// completeAfter returns a handler that needs so much time for each job.
func completeAfter(d time.Duration) handler {
	return func(ctx context.Context, _ *job) error {
		world.Sleep(ctx, d)
		return ctx.Err()
	}
}

var errBroken = errors.New("the worker cannot reach its database")

// failAtOnce is the handler of a broken worker.
func failAtOnce(context.Context, *job) error { return errBroken }

// hangForGood is a handler that ignores its context, and returns only when the scene ends.
func (s *scene) hangForGood(context.Context, *job) error {
	<-s.ctx.Done()
	return s.ctx.Err()
}
