package push

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/internal/tracecontext"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/sidecar/backend"
)

const (
	// While pushing is paused, the time between attempts to resume doubles from the first to the last.
	firstPause = 100 * time.Millisecond
	lastPause  = 5 * time.Second
	// While a webhook is overloaded, the time that a handler waits after each answer doubles in the same way.
	firstThrottle = 10 * time.Millisecond
	lastThrottle  = time.Second
	// unreadableDelay postpones a large message whose body the cluster cannot supply at present.
	unreadableDelay = 10 * time.Second
)

// errRelease returns a message as if it had not been delivered.
var errRelease = client.NackWith(nil, client.Release())

// errInterrupted returns a message that the endpoint may have seen, without a failure.
var errInterrupted = client.NackWith(nil, client.Interrupted())

// errSilent is the reason for a pause while the breaker is open.
var errSilent = errors.New("different messages in a row got no answer")

// A webhook pushes the messages of one mailbox or pattern to one endpoint.
type webhook struct {
	name        string // for errors, as in "webhook 2"
	mailbox     string
	concurrency int
	maxBody     int64
	expired     bool

	backend  *backend.Backend
	secrets  *secretFile
	endpoint *endpoint
	metrics  *metrics
	warnings *throttle.Log

	overloads atomic.Int32 // consecutive results that suggest an overloaded webhook
	breaker   breaker
	recovered atomic.Bool // the breaker has closed since the last pause
	// After a pause, a worker finishes its requests beside the next one. All share one slot for each request.
	workers sync.WaitGroup
	slots   chan struct{}
}

// run is [Pusher.Run] for one webhook.
//
// It takes messages only while the webhook accepts connections. A paused sidecar therefore holds no leases, and the
// other replicas of its service get all messages.
func (w *webhook) run(ctx, finishing context.Context) {
	defer w.endpoint.transport.CloseIdleConnections()
	defer w.workers.Wait()
	for pauses := 1; ; pauses++ {
		began := time.Now()
		err := w.endpoint.probe(ctx)
		if err != nil {
			err = fmt.Errorf("%w: %v", errUnreachable, err)
		} else {
			err = w.work(ctx, finishing)
		}
		if ctx.Err() != nil {
			return
		}
		w.metrics.paused.Set(1)
		if w.recovered.Swap(false) || time.Since(began) > 2*lastPause {
			pauses = 1
		}
		w.warn(err)
		if beat.Sleep(ctx, doubled(firstPause, lastPause, pauses)) != nil {
			return
		}
	}
}

// warn logs why pushing is paused.
func (w *webhook) warn(err error) {
	e, ofCluster := errors.AsType[*client.Error](err)
	switch {
	case errors.Is(err, errSilent):
		w.warnings.Warn("pushing is paused until the webhook answers", "error", err)
	case !ofCluster:
		w.warnings.Warn("pushing is paused until the webhook accepts connections", "error", err)
	case e.Code == client.CodeNotFound || e.Code == client.CodeMailboxGone:
		w.warnings.Warn("pushing is paused until the mailbox exists: create it with sealmq mailbox create")
	default: // the error's text may name the mailbox
		w.warnings.Warn("pushing is paused because the mailbox cannot be used; sealmq mailbox explain shows why",
			"code", e.Code)
	}
}

// work pushes until ctx is done or pushing must pause, and returns the reason. It does not wait for the requests that
// are under way.
func (w *webhook) work(ctx, finishing context.Context) error {
	taking, pause := context.WithCancelCause(ctx)
	handle := func(handling context.Context, m *client.Message) error {
		select {
		case w.slots <- struct{}{}:
			defer func() { <-w.slots }()
		case <-taking.Done():
			return errRelease
		}
		handling, cancel := context.WithCancel(handling)
		defer cancel()
		defer context.AfterFunc(finishing, cancel)()
		request, began := w.breaker.beginRequest(), time.Now()
		a, err := w.push(handling, m)
		switch {
		case err == nil && !a.isFromProxy():
			if w.breaker.noteAnswer(request, webhookID(m)) {
				w.recovered.Store(true)
			}
		case handling.Err() != nil:
			return errInterrupted
		case errors.Is(err, errUnreachable):
			pause(err)
			return errRelease
		case ctx.Err() != nil && !errors.Is(err, errTimeout): // the webhook was probably stopped with the sidecar
			return errInterrupted
		case err == nil, errors.Is(err, errTimeout), errors.Is(err, errClosed):
			if w.breaker.noteSilence(webhookID(m)) {
				pause(errSilent)
				delay := w.breaker.chooseDelay(m.Attempt, time.Since(began))
				return client.NackWith(nil, client.Delay(delay), client.Cause(w.resultOf(m, a, err)))
			}
		}
		w.slowDown(taking, a, err)
		return w.resultOf(m, a, err)
	}
	options := []client.SubscribeOption{
		client.Concurrency(w.concurrency), client.Large(), client.Observe(w.metrics.hooks()),
		client.PerKey(1),              // a crash then repeats only the last message of a key
		client.Grace(client.MaxLease), // a pause aborts no request; the timeout and finishing do
	}
	if w.expired {
		options = append(options, client.Expired())
	}
	w.workers.Go(func() { pause(w.backend.Client().Work(taking, w.mailbox, handle, options...)) })
	if w.awaitRecovery(taking) {
		w.metrics.paused.Set(0)
	}
	<-taking.Done()
	return context.Cause(taking)
}

// awaitRecovery reports whether an attempt to resume has succeeded before ctx ends: it has not failed at once, and the
// breaker is closed or has long had no message to try.
func (w *webhook) awaitRecovery(ctx context.Context) bool {
	for began := time.Now(); beat.Sleep(ctx, firstPause) == nil; {
		if !w.breaker.isOpen() || len(w.slots) == 0 && time.Since(began) > maxOutageDelay {
			return true
		}
	}
	return false
}

// errTooLarge means that a message exceeds --push-max-body.
var errTooLarge = errors.New("the body is too large to push")

// push signs a message and posts it.
func (w *webhook) push(ctx context.Context, m *client.Message) (*answer, error) {
	if m.Size() > w.maxBody {
		return nil, sourceError{errTooLarge}
	}
	p := payloadOf(m)
	s := newSigner(*w.secrets.keys.Load(), webhookID(m), time.Now())
	if !m.IsLarge() {
		// The concurrency bounds these payloads. They take nothing from the budget, because the webhook may need that
		// to send or reply through the sidecar before it answers.
		whole := p.with(m.Body)
		s.Write(whole)
		return w.endpoint.post(ctx, requestHeader(s, m), whole)
	}
	// The signature precedes the payload, so a body that is not kept in memory must be read twice.
	write := func(ctx context.Context, to io.Writer) error {
		body, err := w.backend.Stream(ctx, m)
		if err != nil {
			return err
		}
		defer body.Close()
		return p.stream(to, body)
	}
	if err := write(ctx, s); err != nil {
		return nil, sourceError{err}
	}
	return w.endpoint.postStream(ctx, requestHeader(s, m), p.size(), write)
}

// requestHeader returns the signature of a push, with the trace of its message.
func requestHeader(s *signer, m *client.Message) http.Header {
	header := s.header()
	tracecontext.FromMessage(m.Headers).Inject(header.Set)
	return header
}

// slowDown holds up a handler while the webhook is overloaded or does not answer. Otherwise a backlog would be offered
// to it at full speed, and would use up its failures.
func (w *webhook) slowDown(ctx context.Context, a *answer, err error) {
	if _, own := errors.AsType[sourceError](err); own {
		return
	}
	if err == nil && !a.overloaded() {
		w.overloads.Store(0)
		return
	}
	beat.Sleep(ctx, doubled(firstThrottle, lastThrottle, int(w.overloads.Add(1))))
}

// resultOf returns the handler's result for the outcome of a push. The handler's error is logged, so anything that the
// webhook has sent appears only in the cause, which is sealed.
func (w *webhook) resultOf(m *client.Message, a *answer, err error) error {
	_, own := errors.AsType[sourceError](err)
	switch {
	case errors.Is(err, errTooLarge):
		return client.NeverAgain(fmt.Errorf("the body of %s exceeds --push-max-body (%s) of %s: raise that limit, "+
			"and requeue the message", human.Bytes(m.Size()), human.Bytes(w.maxBody), w.name))
	case own && fail.Temporary(err):
		return client.NackWith(fmt.Errorf("the body cannot be read at present: %w", err), client.Delay(unreadableDelay))
	case own:
		return fmt.Errorf("the body cannot be read: %w", err)
	case errors.Is(err, errTimeout):
		return fmt.Errorf("%s did not answer within %v (--push-timeout)", w.name, w.endpoint.timeout)
	case errors.Is(err, errUnread):
		return fmt.Errorf("%s answered before it had read the whole request", w.name)
	case err != nil:
		broken := fmt.Errorf("%s closed the connection without a valid answer", w.name)
		return client.NackWith(broken, client.Cause(fmt.Errorf("%w: %v", broken, err)))
	case a.succeeded():
		return nil
	}
	refusal := fmt.Errorf("%s %s", w.name, a.summary())
	cause := client.Cause(refusal)
	if text := a.excerpt(); text != "" {
		cause = client.Cause(fmt.Errorf("%w: %s", refusal, text))
	}
	if a.postpones() {
		return client.NackWith(nil, client.Delay(a.delay(m.Attempt, time.Now())), cause)
	}
	return client.NackWith(refusal, client.Fail(uint32(a.status)), cause)
}
