package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// JobTarget runs jobs that are added in one transaction of a database, and take effect in another.
type JobTarget interface {
	Target
	// Jobs creates a database and starts the handlers of its jobs. The name is new, as for a [CallTarget].
	Jobs(ctx context.Context, name string, s JobSettings) (JobQueue, error)
}

// JobSettings describe the producers and handlers of a [JobQueue].
type JobSettings struct {
	// Producers and Handlers are the numbers of transactions that may add and handle jobs at the same time.
	Producers, Handlers int
	// Waiting is the most jobs that have been added and have not taken effect.
	Waiting int
	// Poll is the pause between two searches for new jobs. Zero selects the target's default.
	Poll time.Duration
	// Done is called when the transaction of a handler has committed.
	Done func(Job)
	// Fail is called if a handler fails.
	Fail func(error)
}

// Job is the argument of a handler. Every target passes it as JSON.
type Job struct {
	ID   int64         `json:"id"`  // from 1, without gaps
	Due  time.Duration `json:"due"` // when its producer was to begin, counted from the start of the load
	Text string        `json:"text"`
}

// JobQueue has the calls of one database with jobs.
type JobQueue interface {
	// Add writes a row and adds the job, in one transaction. It is safe for concurrent use.
	Add(ctx context.Context, job Job) error
	// Stop ends the handlers, and returns the job's ID from each row that a handler has written.
	Stop(ctx context.Context) (effects []int64, err error)
}

const (
	// waitingJobs stops the producers when they outrun the handlers, so that the rate is one that can last.
	waitingJobs = 1000
	// jobRate is the number of jobs per second at which their latency is measured.
	jobRate = 100
	// shortPoll replaces the targets' default pause in the workloads that end in -5ms.
	shortPoll = 5 * time.Millisecond
)

// JobWorkloads returns the workloads for a [JobTarget].
func JobWorkloads() []Workload {
	return []Workload{
		newJobs("job-latency", jobRate, 0), newJobs("job-latency-5ms", jobRate, shortPoll),
		newJobs("job-rate", 0, 0), newJobs("job-rate-5ms", 0, shortPoll),
	}
}

func newJobs(name string, rate int, poll time.Duration) Workload {
	w := newCalls(name, func(ctx context.Context, t JobTarget, l *callLoad) (*Report, error) {
		jobs := &jobLoad{callLoad: l, waiting: make(chan struct{}, waitingJobs), text: randomText(l.o.Seed, l.o.Size)}
		return jobs.measureQueue(ctx, t, poll)
	})
	w.Rate = rate
	return w
}

// randomText returns letters, which JSON and a text column keep at their length.
func randomText(seed uint64, size int) string {
	text := randomBody(rand.New(rand.NewPCG(seed, 0)), size)
	for i := range text {
		text[i] = 'a' + text[i]%26
	}
	return string(text)
}

// jobLoad measures jobs from when their producer was to begin until their handler has committed.
type jobLoad struct {
	*callLoad
	text    string
	waiting chan struct{} // has an element for each job that has not taken effect
	done    atomic.Int64
	first   time.Duration // when the producers started, since begun
}

func (l *jobLoad) measureQueue(ctx context.Context, t JobTarget, poll time.Duration) (*Report, error) {
	q, err := t.Jobs(ctx, l.name, JobSettings{
		Producers: callers, Handlers: callers, Waiting: waitingJobs, Poll: poll, Done: l.noteDone, Fail: l.fail,
	})
	if err != nil {
		return nil, err
	}
	runs, failed := l.runJobs(ctx, q)
	effects, err := q.Stop(context.WithoutCancel(ctx))
	if err := errors.Join(failed, err); err != nil {
		return nil, err
	}
	l.o.InFlight = callers
	return l.finish(newReport(l.name, l.o), runs), checkEffects(effects, int64(l.last.Load()))
}

// runJobs returns when the last run has ended and all jobs have taken effect.
func (l *jobLoad) runJobs(ctx context.Context, q JobQueue) ([]stretch, error) {
	// The warm-up starts when the first job has come through.
	if err := l.addJob(ctx, q); err != nil {
		return nil, err
	}
	if err := awaitMessages(ctx, &l.done, 1); err != nil {
		return nil, err
	}
	l.first = time.Since(l.begun)
	for range callers {
		l.flowing.Go(func() {
			for ctx.Err() == nil && l.over.Load() == 0 {
				if err := l.addJob(ctx, q); err != nil {
					l.fail(err)
				}
			}
		})
	}
	runs, err := l.measure(ctx)
	if err != nil {
		l.fail(err)
	}
	if err := l.wait(ctx); err != nil {
		return nil, err
	}
	return runs, awaitMessages(ctx, &l.done, int64(l.last.Load()))
}

// addJob adds the next job when there is room for it and it is due.
func (l *jobLoad) addJob(ctx context.Context, q JobQueue) error {
	select {
	case l.waiting <- struct{}{}:
	case <-time.After(patience):
		return fmt.Errorf("no job took effect within %v", patience)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	job := Job{ID: int64(l.last.Add(1)), Due: time.Since(l.begun), Text: l.text}
	if l.o.Rate > 0 && job.ID > 1 {
		job.Due = l.first + time.Duration(job.ID)*time.Second/time.Duration(l.o.Rate)
		time.Sleep(time.Until(l.begun.Add(job.Due)))
	}
	return q.Add(ctx, job)
}

// noteDone is [JobSettings.Done].
func (l *jobLoad) noteDone(job Job) {
	l.meters[0].note(l.runOf(int64(job.Due)), time.Since(l.begun)-job.Due, nil)
	l.done.Add(1)
	select {
	case <-l.waiting:
	default: // The job was repeated, which checkEffects reports.
	}
}

// checkEffects returns an error unless each of the jobs has taken effect exactly once.
func checkEffects(effects []int64, jobs int64) error {
	times := make([]int, jobs)
	for _, id := range effects {
		if id < 1 || id > jobs {
			return fmt.Errorf("job %d took effect, but only %d were added", id, jobs)
		}
		times[id-1]++
	}
	for i, n := range times {
		if n != 1 {
			return fmt.Errorf("job %d took effect %d times", i+1, n)
		}
	}
	return nil
}
