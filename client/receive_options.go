package client

import (
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// ReceiveOption is an option of [Client.Receive].
type ReceiveOption interface{ receive(*receiveOptions) }

type receiveOptions struct {
	max   int
	bytes int
	wait  time.Duration
	lease time.Duration
	why   *Empty
	stop  <-chan struct{} // see StopWaiting

	perKey int // 0 unless PerKey was given

	expired, large, receipts bool

	route wire.ReplyRoute // of a receive for the replies to Request

	sqs       bool // see SQSRules
	attemptID string
}

type receiveFunc func(*receiveOptions)

func (f receiveFunc) receive(o *receiveOptions) { f(o) }

// Max sets the maximum number of messages that Receive returns. The default is 1. A node leases at most 256 messages at
// a time, with 512 KiB, or with up to 4 MiB for a fast receiver. A shorter result does not mean that the mailbox is
// empty.
func Max(n int) ReceiveOption { return receiveFunc(func(o *receiveOptions) { o.max = n }) }

// MaxBytes sets the maximum total size of the sealed messages that Receive returns. The default is 8 MiB. A single
// larger message is still returned. The node's own limit also applies; see [Max].
func MaxBytes(n int) ReceiveOption { return receiveFunc(func(o *receiveOptions) { o.bytes = n }) }

// StopWaiting ends the [Wait] when stop is closed. Unlike after the end of its context, Receive then returns only when
// the node has answered, and with the messages that were already leased. The option cannot be used with a wildcard
// pattern.
func StopWaiting(stop <-chan struct{}) ReceiveOption {
	return receiveFunc(func(o *receiveOptions) { o.stop = stop })
}

func (o *receiveOptions) isStopped() bool {
	select {
	case <-o.stop:
		return true
	default:
		return false
	}
}

// Wait enables long polling: Receive waits up to d for the first message. By default, Receive does not wait.
func Wait(d time.Duration) ReceiveOption {
	const century = 100 * 365 * 24 * time.Hour // adding to more could overflow
	return receiveFunc(func(o *receiveOptions) { o.wait = min(d, century) })
}

// Lease sets the lease, or visibility timeout: the time for which a delivered message is hidden from other receivers.
// The range is [MinLease] to [MaxLease]. The default is the mailbox's [LeaseSetting], which is 30 s unless changed.
func Lease(d time.Duration) LeaseOption { return LeaseOption(d) }

// LeaseOption is an option of both [Client.Receive] and [Client.Subscribe]; see [Lease].
type LeaseOption time.Duration

func (l LeaseOption) receive(o *receiveOptions) { o.lease = time.Duration(l) }

func (l LeaseOption) subscribe(o *subscribeOptions) { o.lease = time.Duration(l) }

// Expired makes the receiver accept messages however long ago they expired. Without it, a receiver returns a requeued
// dead letter to the mailbox if its sender chose a TTL below 14 days that has passed, or if it expired more than 14
// days ago. Use it when [Requeued.Expired] is not zero. It is both a [ReceiveOption] and a [SubscribeOption].
func Expired() ExpiredOption { return ExpiredOption{} }

// ExpiredOption is the type of the [Expired] option.
type ExpiredOption struct{}

func (ExpiredOption) receive(o *receiveOptions) { o.expired = true }

func (ExpiredOption) subscribe(o *subscribeOptions) { o.expired = true }

// Large makes the receiver accept large messages. Their Body is nil, so the program must read bodies with
// [Message.Open]. A receiver without this option returns a large message to the mailbox with a delay of one minute, and
// reports [CodeTooLarge].
func Large() LargeOption { return LargeOption{} }

// LargeOption is the type of the [Large] option. It is both a [ReceiveOption] and a [SubscribeOption].
type LargeOption struct{}

func (LargeOption) receive(o *receiveOptions)     { o.large = true }
func (LargeOption) subscribe(o *subscribeOptions) { o.large = true }

// Empty is the reason why Receive returned no messages; see [WhyEmpty]. Its String method returns "nothing" if the
// mailbox is empty. If the mailbox has messages that cannot be delivered, it returns "paused", "leased", "delayed",
// "dead", "no_key" or "limit".
type Empty = wire.Empty

// WhyEmpty makes Receive store in *why the reason that it returned no messages. No reason is reported if Receive
// returns messages, or if the mailbox is a wildcard pattern.
func WhyEmpty(why *Empty) ReceiveOption {
	return receiveFunc(func(o *receiveOptions) { o.why = why })
}

// SubscribeOption is an option of [Client.Work], [Client.WorkBatch] and [Client.Subscribe].
type SubscribeOption interface{ subscribe(*subscribeOptions) }

type subscribeOptions struct {
	concurrency int
	prefetch    credit // zero for a fair share
	lease       time.Duration
	expired     bool
	large       bool
	receipts    bool
	recover     bool
	middleware  []Middleware
	hooks       []Hooks
	batch       int // 0 unless handlers take batches
	batchWait   time.Duration
	perKey      int           // 0 unless PerKey was given
	timeLimit   time.Duration // 0 for none
	pauses      <-chan bool   // nil unless PauseOn was given

	graceful      bool // the handlers' context outlasts that of the call
	grace, within *time.Duration
}

type subscribeFunc func(*subscribeOptions)

func (f subscribeFunc) subscribe(o *subscribeOptions) { f(o) }

// Concurrency sets the number of handlers that run concurrently. The default is 1. Messages with the same [OrderKey]
// are never handled concurrently. Concurrency does not affect the prefetch of [Client.Subscribe], which is 256
// messages. Use [FairShare] to leave more messages to other receivers.
func Concurrency(n int) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.concurrency = max(n, 1) })
}

// Prefetch sets a fixed limit on the number and the total sealed size of messages that are delivered but not yet
// handled. Prefetched messages are leased, so other receivers cannot get them. Prefetch overrides [FairShare]. The
// default for [Client.Subscribe] is 256 messages and 8 MiB.
func Prefetch(messages, bytes int) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.prefetch = credit{max(messages, 1), max(bytes, 1)} })
}

// FairShare enables adaptive prefetch, which follows the speed of the handlers. With slow handlers, the client takes
// one message per handler. With fast handlers, it takes about 100 ms of work, up to 8,192 messages. Prefetched messages
// that wait too long for a slow handler are released to other receivers. FairShare overrides [Prefetch], and is the
// default for [Client.Work].
func FairShare() SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.prefetch = credit{} })
}

// Grace sets the grace period for shutdown. After the call's context is done, running handlers may continue for d
// before their own context is canceled. If a handler then abandons its message, the message is released without
// counting a failure. The default for [Client.Work] is 20 s, or four fifths of [StopWithin] if that is set. A handler
// also has this long to return after its [TimeLimit].
func Grace(d time.Duration) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.graceful, o.grace = true, new(min(max(d, 0), stopMost)) })
}

// StopWithin limits the duration of a shutdown. The call returns at most d after its context is done, even if a handler
// hangs or no node responds. In those cases, it returns [CodeTimeout]. d must be longer than [Grace], and defaults to
// the grace period plus 5 s.
//
// Up to 2 s before the limit, the client releases the messages of handlers that are still running. Go cannot stop these
// handlers, so the process should exit.
func StopWithin(d time.Duration) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.within = new(min(d, stopMost)) })
}

// Recover sets whether the call continues after a handler panics, or stops with [CodePanic]. By default, [Client.Work]
// continues and [Client.Subscribe] stops. In both cases, the panic counts as one failure of the message, and the error
// includes the stack trace.
func Recover(goOn bool) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.recover = goOn })
}

// Use wraps the handler in middleware. The first middleware is the outermost. The option can be repeated.
func Use(middleware ...Middleware) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.middleware = append(o.middleware, middleware...) })
}

// Observe registers hooks that are called for each message. The option can be repeated.
func Observe(hooks Hooks) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.hooks = append(o.hooks, hooks) })
}

// Batch sets the batch size for [Client.WorkBatch]. The handler is called when size messages are available, or when the
// first message has waited for wait. The defaults are 100 messages and 50 ms. The maximum size is 1,024.
func Batch(size int, wait time.Duration) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.batch, o.batchWait = min(max(size, 1), wire.BatchItems), wait })
}

// atOnce returns how many messages the handlers can have at one time.
func (o *subscribeOptions) atOnce() int { return o.concurrency * max(o.batch, 1) }

// check returns an error if the options do not go with each other, or with the kind of handler.
func (o *subscribeOptions) check(batches bool) error {
	switch grace, within := o.stopTimes(); {
	case o.batch > 0 && !batches:
		return errs.New(CodeConfig, nil, "the Batch option can only be used with WorkBatch")
	case batches && len(o.middleware) > 0:
		return errs.New(CodeConfig, nil, "middleware cannot be used with WorkBatch: wrap the batch handler directly")
	case o.prefetch.messages > 0 && o.prefetch.messages < o.batch:
		return errs.New(CodeConfig, nil,
			"Prefetch (%d) must not be smaller than Batch (%d)", o.prefetch.messages, o.batch)
	case o.timeLimit < 0:
		return errs.New(CodeConfig, nil, "TimeLimit (%v) must not be negative: use 0 for no limit", o.timeLimit)
	case within <= grace:
		return errs.New(CodeConfig, nil, "StopWithin (%v) must be longer than Grace (%v)", within, grace)
	}
	return nil
}

// stopTimes returns how long after the end of a subscription its handlers' context ends, and by when it must return.
func (o *subscribeOptions) stopTimes() (grace, within time.Duration) {
	switch {
	case o.grace != nil:
		grace = *o.grace
	case o.graceful && o.within != nil:
		grace = max(*o.within, 0) / 5 * 4
	case o.graceful:
		grace = defaultGrace
	}
	switch {
	case o.within != nil:
		return grace, *o.within
	case o.graceful:
		return grace, grace + afterGrace
	}
	return 0, stopMost
}
