package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/identity"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

// Handler processes one message. If it returns nil, the message is acknowledged and deleted. If it returns an error,
// the message is retried after a backoff; see [Client.Subscribe]. A handler can also return [NotNow] to postpone the
// message or [NeverAgain] to dead-letter it, or call [Message.Ack] or [Message.Nack] directly. These results keep
// their meaning if they are wrapped with %w.
//
// ctx is canceled at the [TimeLimit], when the message's lease is lost, and when the subscription stops and its [Grace]
// period is over.
type Handler func(ctx context.Context, m *Message) error

// Work runs a worker: it calls handle for each message of a mailbox until ctx is done. mailbox may be a wildcard
// pattern such as "billing.>"; see [IsPattern]. Work extends leases (visibility timeouts) automatically and continues
// after lost connections and failovers.
//
// A handler returns nil to acknowledge its message, an error to retry it with backoff, [NotNow] to postpone it, or
// [NeverAgain] to move it to the dead-letter queue. Failures, panics and dead letters are reported to [Options.OnEvent]
// and to the logger, or else on standard error; see [Options.Quiet]. Delivery is at least once, so handlers must be
// idempotent; see [Once]. Set a [TimeLimit], or a handler that hangs keeps its message for as long as the worker runs.
//
// Work takes the same options as [Client.Subscribe], but its defaults suit a pool of competing workers:
//
//   - It prefetches only as many messages as its handlers will start soon, and leaves the rest to other workers. See
//     [FairShare].
//   - When ctx is done, running handlers have 20 s to finish. Then their context is canceled, and the messages they
//     abandon are released without counting a failure. See [Grace].
//   - It returns at most 25 s after ctx is done. See [StopWithin].
//   - A panic counts as a failure of the message, and the worker continues. See [Recover].
//
// Messages with the same [OrderKey] are handled one after another, however many workers and handlers there are. A
// message that is retried holds up the later messages of its key, and no others.
//
// A message that was leased during two process crashes may be a poison message, so it is next handled alone, regardless
// of [Concurrency]. Only a crash while a message is handled alone counts as a failure. A poison message therefore does
// not cause other messages to be dead-lettered.
//
// Work returns nil if ctx is done and all messages were settled in time.
func (c *Client) Work(ctx context.Context, mailbox string, handle Handler, opts ...SubscribeOption) error {
	return c.subscribe(ctx, mailbox, handle, nil, workDefaults(), opts)
}

func workDefaults() subscribeOptions {
	return subscribeOptions{concurrency: 1, graceful: true, recover: true}
}

// Middleware wraps a [Handler] in another. See [Use].
type Middleware func(next Handler) Handler

// Hooks are called before and after a handler processes each message, for example to record metrics. Either hook may be
// nil. Hooks hold up the handler's next message, so they must be fast and safe for concurrent use. Panics in hooks are
// not recovered. See [Observe].
type Hooks struct {
	Begin func(*Message)
	End   func(Handled) // called once for each Begin, even after a panic
}

// Handled describes the result of handling one message. The cluster may not have confirmed the ack or nack yet.
type Handled struct {
	Message *Message
	Verdict Verdict
	Err     error         // the handler's error; matches [CodePanic] after a panic
	Took    time.Duration // time spent in the handler; for a batch, the time for the whole batch
}

// Subscribe calls handle for each message of a mailbox until ctx is done. mailbox may be a wildcard pattern such as
// "billing.>"; see [IsPattern]. Subscribe continues after lost connections and failovers, and extends the leases of
// messages that are prefetched or being handled. When ctx is done, it waits for running handlers, acknowledges the
// messages they completed, releases the other messages, and returns nil.
//
// If a handler returns an error, its message is retried with exponential backoff. By default, the delay starts at 1 s
// and doubles up to 5 minutes, and random jitter shortens it by up to a quarter. After 20 failures, the message moves
// to the dead-letter queue. [BackOffSetting] and [FailuresSetting] change these defaults. To choose the delay for one
// message, return an error from [NackWith] or call [Message.Nack].
//
// A panic in a handler counts as a failure of the message and stops the subscription with [CodePanic]. Messages that
// the client refuses are returned to the mailbox; see [Client.Receive] and [EventError].
//
// Prefer [Client.Work] for jobs and whenever several processes share a mailbox. The options [FairShare], [Grace],
// [StopWithin] and [Recover] enable its defaults individually.
func (c *Client) Subscribe(ctx context.Context, mailbox string, handle Handler, opts ...SubscribeOption) error {
	defaults := subscribeOptions{concurrency: 1, prefetch: credit{256, 8 << 20}}
	return c.subscribe(ctx, mailbox, handle, nil, defaults, opts)
}

// BatchHandler processes a batch of one or more messages. Its result has the same meaning as that of a [Handler] and
// applies to every message in the batch, unless it is a [BatchError]. ctx is also canceled if the lease of any message
// in the batch is lost.
type BatchHandler func(ctx context.Context, messages []*Message) error

// BatchError lets a [BatchHandler] return a separate result for each message. Messages that are missing from the map or
// that map to nil are acknowledged. An error that is combined with a BatchError by [errors.Join] applies to all
// messages.
type BatchError map[*Message]error

func (e BatchError) Error() string {
	return fmt.Sprintf("separate results for %d messages of a batch", len(e))
}

// errorsFor returns the error of each message. If e has one for any other, all fail: nobody knows which one was meant.
func (e BatchError) errorsFor(messages []*Message) []error {
	each, others := make([]error, len(messages)), maps.Clone(e)
	for i, m := range messages {
		each[i] = e[m]
		delete(others, m)
	}
	for _, err := range others {
		if err != nil {
			wrong := errs.New(CodeConfig, nil, "the BatchError contains a message that is not in the batch")
			wrong.Hint = "Create a new BatchError for each batch, and use the message pointers that were passed " +
				"to the handler"
			return errorsOf(messages, wrong)
		}
	}
	return each
}

// errorsOf returns what the result of a [BatchHandler] means for each of its messages.
func errorsOf(messages []*Message, result error) []error {
	if _, separate := errors.AsType[BatchError](result); separate {
		switch e := result.(type) {
		case BatchError:
			return e.errorsFor(messages)
		case *NackError:
			each := errorsOf(messages, e.Err)
			for i, err := range each {
				if err != nil {
					each[i] = NackWith(err, e.Options...)
				}
			}
			return each
		case interface{ Unwrap() error }:
			return errorsOf(messages, e.Unwrap())
		case interface{ Unwrap() []error }:
			each := make([]error, len(messages))
			for _, part := range e.Unwrap() {
				for i, err := range errorsOf(messages, part) {
					each[i] = errors.Join(each[i], err)
				}
			}
			return each
		}
	}
	return slices.Repeat([]error{result}, len(messages))
}

// WorkBatch is like [Client.Work], but passes messages to the handler in batches, for example to write them to a
// database in one transaction. [Batch] sets the batch size.
//
// A batch contains at most one message of each [OrderKey], unless [PerKey] allows more.
//
// If the handler panics, WorkBatch calls it again with each message separately, so that only the message that causes
// the panic fails. Messages are also handled separately after the process has crashed twice while holding them.
func (c *Client) WorkBatch(ctx context.Context, mailbox string, handle BatchHandler, opts ...SubscribeOption) error {
	o := workDefaults()
	o.batch, o.batchWait = 100, 50*time.Millisecond
	return c.subscribe(ctx, mailbox, nil, handle, o, opts)
}

// subscribe runs a subscription with one of the two kinds of handlers. o has the defaults.
func (c *Client) subscribe(
	ctx context.Context, name string, one Handler, batch BatchHandler, o subscribeOptions, opts []SubscribeOption,
) error {
	var box *mailbox
	err := c.checkUsable(ctx)
	if err == nil && IsPattern(name) {
		err = c.checkPattern(name)
	} else if err == nil {
		box, err = c.mailbox(name)
	}
	if err != nil {
		return err
	}
	for _, option := range opts {
		if option != nil {
			option.subscribe(&o)
		}
	}
	for _, wrap := range slices.Backward(o.middleware) {
		if one != nil && wrap != nil {
			one = wrap(one)
		}
	}
	if ctx == nil || one == nil && batch == nil {
		return errs.New(CodeConfig, nil, "receiving requires a context and a handler")
	}
	one, batch = c.traceHandlers(name, one, batch)
	if err := o.check(batch != nil); err != nil {
		return err
	}
	s := &subscription{
		c: c, box: box, pattern: name, handle: one, handleBatch: batch, opts: o, receiver: newID(),
		terminated: make(chan error, 1), shorter: make(chan struct{}, 1), stuck: make(chan struct{}, 1),
		gathering: make(chan struct{}, 1), window: newWindow(&o), held: map[heldKey]*incoming{},
	}
	s.wake.L, s.settled.L = &s.mu, &s.mu
	return s.run(ctx)
}

// keepSubscribed calls follow again and again, with backoff, until it returns nil, fails permanently, or ctx ends.
// follow sets lasted if its stream worked for a while, which resets the backoff.
func (c *Client) keepSubscribed(ctx context.Context, follow func() (lasted bool, err error)) error {
	var wait pace.Backoff
	for {
		c.rig.AwaitResume()
		lasted, err := follow()
		if lasted {
			wait = pace.Backoff{}
		}
		if err == nil || ctx.Err() != nil {
			return nil
		}
		if err == errYielded {
			continue
		}
		e := errs.As(err)
		if errors.Is(e, identity.ErrOutdated) && c.self.FollowsFile() {
			c.warn("", "a subscription waits for new credentials: %w", e)
			c.opts.reporter.reportFailure("a subscription waits for new credentials", nil, e)
		} else if !e.Retryable {
			return e
		}
		c.log.Info("subscription interrupted", "error", pinstore.Nameless(e))
		hinted := errs.Failure(e) != nil && errs.Failure(e).Leader.Node != "" && wait.Attempts == 0
		if pause := wait.Next(e.RetryAfter); !hinted && beat.Sleep(ctx, pause) != nil {
			return nil
		}
		if c.ctx.Err() != nil {
			return errs.New(CodeClosed, errs.ErrClosed, "")
		}
	}
}
