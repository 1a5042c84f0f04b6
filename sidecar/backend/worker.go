package backend

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/sealmq/sealmq/client"
)

// maxWorkers limits the workers of one sidecar. Each has a prefetch, which is outside the memory budget.
const maxWorkers = 256

// A Worker is a call of [client.Client.Work] whose handlers run in the application. Each Go handler passes its message
// on as a job, and waits for the job's result. The client's rules for leases, retries, ordering keys and stopping
// therefore hold for the application too.
type Worker struct {
	ID string

	b       *Backend
	offers  chan Notice // has no buffer, so that a job which is not written to the stream can be taken back
	cancels chan Notice
	alive   chan struct{}      // holds one sign of life
	beats   atomic.Bool        // the application sends heartbeats
	stop    context.CancelFunc // starts no more jobs
	gone    <-chan struct{}    // closed when the application no longer listens
	ended   chan struct{}      // closed when err is set
	err     error
	stuck   bool // a job has ignored its time limit

	mu     sync.Mutex
	jobs   map[string]chan error // by handle; each channel takes the job's result
	silent chan struct{}         // see awaitSilence
}

// A Notice tells the application to start a job. If it has no message, it says that the job should give up, because it
// has exceeded its time limit, its lease is lost or the grace period is over.
type Notice struct {
	Handle  string
	Message *client.Message
	Overdue bool // the cause is the time limit
}

// workers has the workers that are running.
type workers struct {
	mu          sync.Mutex
	byID        map[string]*Worker
	interrupted bool // the sidecar is closing the connections of the applications
}

// StartWorker starts a worker with a number of handlers. The end of ctx means that the application has crashed.
func (b *Backend) StartWorker(ctx context.Context, mailbox string, concurrency int, opts ...client.SubscribeOption,
) (*Worker, error) {
	if b.serving.Err() != nil {
		return nil, errDraining()
	}
	w := &Worker{
		ID: rand.Text(), b: b, offers: make(chan Notice), cancels: make(chan Notice, 2*concurrency),
		alive: make(chan struct{}, 1), silent: make(chan struct{}), gone: ctx.Done(),
		ended: make(chan struct{}), jobs: map[string]chan error{},
	}
	taking, stop := context.WithCancel(ctx)
	w.stop = stop
	if err := b.workers.add(w); err != nil {
		stop()
		return nil, err
	}
	pauses := make(chan bool)
	go w.watchSilence(taking, pauses)
	go w.run(taking, mailbox, append(opts, client.Concurrency(concurrency), client.Large(), client.PauseOn(pauses)))
	return w, nil
}

func (w *Worker) run(taking context.Context, mailbox string, opts []client.SubscribeOption) {
	defer close(w.ended)
	defer w.b.workers.remove(w)
	defer w.stop()
	defer context.AfterFunc(w.b.serving, w.stop)()
	w.err = w.b.conn.Work(taking, mailbox, w.passJob, opts...)
	w.stuck = taking.Err() == nil && errors.Is(w.err, client.CodeTimeout) // Only a stop has other timeouts.
	if w.err == nil && w.b.serving.Err() != nil {
		w.err = errDraining()
	}
}

// passJob gives a message to the application, and returns the application's result.
func (w *Worker) passJob(ctx context.Context, m *client.Message) error {
	handle, err := m.HandleContext(ctx)
	if err != nil || w.isGone() {
		return client.NackWith(nil, client.Release())
	}
	result := w.addJob(handle, m)
	defer w.removeJob(handle)
	if !w.offerJob(ctx, Notice{Handle: handle, Message: m}) {
		return w.releaseUnwritten(ctx, m)
	}
	w.b.metrics.received.Inc()
	for cancelled := ctx.Done(); ; {
		select {
		case err := <-result:
			return w.noteResult(ctx, err)
		case <-cancelled:
			cancelled = nil
			w.cancelJob(Notice{Handle: handle, Overdue: errors.Is(ctx.Err(), context.DeadlineExceeded)})
		case <-w.gone:
			if len(result) == 0 {
				return w.b.workers.judgeLostJob()
			}
		}
	}
}

// noteResult counts the result of a job. A job that fails after it was told to give up has not failed by itself,
// unless it has exceeded its time limit.
func (w *Worker) noteResult(ctx context.Context, result error) error {
	if result == nil {
		w.b.metrics.acked.Inc()
		return nil
	}
	w.b.metrics.nacked.Inc()
	if errors.Is(ctx.Err(), context.Canceled) && client.VerdictOf(result) == client.VerdictFailed {
		return ctx.Err()
	}
	return result
}

func (w *Worker) isGone() bool {
	select {
	case <-w.gone:
		return true
	default:
		return false
	}
}

// offerJob waits until the stream takes a job, and reports false if the job or the application gives up first.
func (w *Worker) offerJob(ctx context.Context, n Notice) bool {
	select {
	case w.offers <- n:
		return true
	case <-w.awaitSilence():
	case <-w.gone:
	case <-ctx.Done():
	}
	return false
}

// releaseUnwritten returns a message that the application has not seen. Unlike a handler's result, a nack does not
// become a failure after the time limit.
func (w *Worker) releaseUnwritten(ctx context.Context, m *client.Message) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		settling, cancel := w.b.limitSettling(context.WithoutCancel(ctx))
		defer cancel()
		_ = m.Nack(settling, client.Release()) // The client repeats a nack that has no answer.
	}
	return client.NackWith(nil, client.Release())
}

func (w *Worker) cancelJob(n Notice) {
	select {
	case w.cancels <- n:
	case <-w.gone:
	}
}

func (w *Worker) addJob(handle string, m *client.Message) (result chan error) {
	w.b.conn.leases.putJob(handle, m)
	result = make(chan error, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.jobs[handle] = result
	return result
}

func (w *Worker) removeJob(handle string) {
	w.b.conn.leases.removeJob(handle)
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.jobs, handle)
}

// Jobs returns the jobs for the application. A job counts as running once it is taken from the channel.
func (w *Worker) Jobs() <-chan Notice { return w.offers }

// Cancellations returns the notices for the jobs that should give up.
func (w *Worker) Cancellations() <-chan Notice { return w.cancels }

// Ended returns a channel that is closed when the worker has ended.
func (w *Worker) Ended() <-chan struct{} { return w.ended }

// Wait waits until the worker has ended. It returns nil if it was stopped, and has settled all its messages.
func (w *Worker) Wait() error {
	<-w.ended
	return w.err
}

// IsStuck reports whether a worker that has ended did so because a job ignored its time limit.
func (w *Worker) IsStuck() bool { return w.stuck }

// Stop begins a graceful stop; see [client.Grace].
func (w *Worker) Stop() { w.stop() }

// FinishJob ends a job with the result of a [client.Handler]. It reports whether the job was waiting for that.
func (w *Worker) FinishJob(handle string, result error) bool {
	w.noteSignOfLife()
	w.mu.Lock()
	defer w.mu.Unlock()
	waiting := w.jobs[handle]
	if waiting == nil {
		return false
	}
	delete(w.jobs, handle)
	waiting <- result
	return true
}

// FindWorker returns a worker that is running.
func (b *Backend) FindWorker(id string) (*Worker, error) {
	b.workers.mu.Lock()
	defer b.workers.mu.Unlock()
	if w := b.workers.byID[id]; w != nil {
		return w, nil
	}
	return nil, failure(client.CodeLeaseLost, nil, "the worker has ended, or belongs to another sidecar",
		"Start a new worker, and send its results to the same sidecar. Unfinished jobs are delivered again")
}

// InterruptWorkers says that the sidecar is about to close the connections of its workers, so that this does not count
// as a crash of the application.
func (b *Backend) InterruptWorkers() {
	b.workers.mu.Lock()
	defer b.workers.mu.Unlock()
	b.workers.interrupted = true
}

func (all *workers) add(w *Worker) error {
	all.mu.Lock()
	defer all.mu.Unlock()
	if len(all.byID) >= maxWorkers {
		return temporary(client.CodeOverloaded, fmt.Errorf("the sidecar already runs %d workers", maxWorkers), "",
			"Use fewer workers, each with a wildcard pattern or a higher concurrency")
	}
	if all.byID == nil {
		all.byID = map[string]*Worker{}
	}
	all.byID[w.ID] = w
	return nil
}

func (all *workers) remove(w *Worker) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.byID, w.ID)
}

// judgeLostJob returns the result of a job whose application has gone. The job may have made it crash.
func (all *workers) judgeLostJob() error {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.interrupted {
		return client.NackWith(nil, client.Interrupted())
	}
	return client.Crashed()
}

// ResultOf returns what a [client.Handler] returns for a verdict of the application. reason, unless it is empty, is
// sealed as the message's last error. It may be confidential, so it is not in the text of the result, which is logged.
func ResultOf(reason string, opts ...client.NackOption) error {
	if reason != "" {
		opts = append(opts, client.Cause(errors.New(reason)))
	}
	return client.NackWith(nil, opts...)
}
