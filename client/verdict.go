package client

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// verdict says what a receiver has decided about a leased message.
type verdict struct {
	kind        byte
	nack        wire.NackCode
	final       bool // with NackReject: the message is dead at once
	alone       bool // with verdictExtend: see isolate
	retake      bool // with verdictExtend: see Message.Retake
	interrupted bool // with NackRetry: see Interrupted
	shortened   bool // the delay that was asked for is above MaxDelay
	hasDelay    bool // with NackReject: it names a delay, which may be 0, and so takes no backoff
	appCode     uint32
	delayMillis uint32
	leaseMillis uint32
	cause       *nackCause // see Cause
}

// Verdict is the result of handling a message. The values are suitable as metric labels.
type Verdict string

// The handler results.
const (
	VerdictDone       Verdict = "done"        // acknowledged
	VerdictFailed     Verdict = "failed"      // retried with backoff, or dead-lettered after too many failures
	VerdictNotNow     Verdict = "not_now"     // redelivered without counting a failure
	VerdictNeverAgain Verdict = "never_again" // moved to the dead-letter queue
	VerdictReleased   Verdict = "released"    // returned unhandled; see [Release] and [Interrupted]
	VerdictLost       Verdict = "lost"        // not settled, because the lease expired
)

// VerdictOf returns the [Verdict] that corresponds to a [Handler]'s return value. It is useful in middleware and tests.
func VerdictOf(err error) Verdict {
	if err == nil {
		return VerdictDone
	}
	return nackFor(err, 1, defaultDelays).name()
}

// name returns the exported [Verdict] that stands for v.
func (v verdict) name() Verdict {
	switch {
	case v.kind == verdictAck:
		return VerdictDone
	case v.kind == verdictExtend:
		return VerdictLost
	case v.final, v.nack == wire.NackBadSeal:
		return VerdictNeverAgain
	case v.nack == wire.NackReject:
		return VerdictFailed
	case v.nack == wire.NackRelease, v.interrupted:
		return VerdictReleased
	}
	return VerdictNotNow
}

var (
	released    = verdict{kind: verdictNack, nack: wire.NackRelease}
	interrupted = verdict{kind: verdictNack, nack: wire.NackRetry, interrupted: true}
)

// isRelease reports whether the verdict makes a message that was not handled to its end available at once.
func (v verdict) isRelease() bool { return v == released || v == interrupted }

// NotNow returns an error that a [Handler] can return to have its message redelivered after d, without counting a
// failure. d is clamped to the range from 100 ms to [MaxDelay], and a longer value causes an [EventWarning].
//
// A message can be postponed any number of times, but it continues to age. After the mailbox's target age, monitoring
// reports [wire.TroubleHandedBack]. When the message expires, it moves to the dead-letter queue.
func NotNow(d time.Duration) error { return NackWith(nil, Delay(max(d, releasePause))) }

// NeverAgain returns an error that a [Handler] can return for a permanent failure. The message moves to the dead-letter
// queue immediately; see [Final]. err becomes the message's last error; see [Cause].
func NeverAgain(err error) error { return NackWith(err, Final()) }

// NackError is a [Handler] error with options that control how the message is nacked. Create one with [NackWith].
type NackError struct {
	Err     error
	Options []NackOption
}

func (e *NackError) Error() string {
	if e.Err == nil {
		return "handler result: " + string(VerdictOf(e))
	}
	return e.Err.Error()
}

func (e *NackError) Unwrap() error { return e.Err }

// NackWith wraps err with options that control how a [Handler]'s message is nacked. With no options, or with only
// [Fail], the message is retried with the usual backoff. If err is nil, the message is nacked but no error is reported.
func NackWith(err error, opts ...NackOption) error { return &NackError{err, opts} }

// NackOption controls how a message is returned to its mailbox. The order of the options does not matter. Without
// options, [Message.Nack] makes the message available for redelivery immediately.
type NackOption func(*verdict)

// MaxDelay is the maximum redelivery delay for [Delay] and [NotNow]: 12 hours. It limits only the delay of a nack,
// and does not apply to a message that is sent with [After].
const MaxDelay = wire.NackDelayMillis * time.Millisecond

// Delay postpones the redelivery of a nacked message by d. It does not count as a failure unless it is combined with
// [Fail], whose backoff it replaces even if d is 0. A value above [MaxDelay] is reduced to MaxDelay and causes an
// [EventWarning].
//
// To delay a new message, use [After].
func Delay(d time.Duration) NackOption {
	return func(v *verdict) {
		v.nack = cmp.Or(v.nack, wire.NackRetryAfter)
		v.delayMillis = uint32(min(max(d.Milliseconds(), 0), wire.NackDelayMillis))
		v.shortened = d > MaxDelay
		v.hasDelay = true
	}
}

// Fail counts the delivery as a failure. The message is redelivered after its mailbox's backoff, or after a [Delay].
// After 20 failures, or the number set by [FailuresSetting], it moves to the dead-letter queue. code is an
// application-defined number. The nodes see it and store it, unless it is 0, in the message's [LastError].
func Fail(code uint32) NackOption {
	return func(v *verdict) { v.nack, v.appCode = wire.NackReject, code }
}

// Final moves the message to the dead-letter queue immediately, with the reason "verdict". [Client.Requeue] moves it
// back.
func Final() NackOption {
	return func(v *verdict) { v.nack, v.final = wire.NackReject, true }
}

// Release returns the message as if it had never been delivered. [Fail] and [Final] take precedence over it. A handler
// that releases a message without a [Delay] pauses for 100 ms, because it is likely to get the same message again.
func Release() NackOption {
	return func(v *verdict) {
		if v.nack != wire.NackReject {
			v.nack = wire.NackRelease
		}
	}
}

// Interrupted is like [Release] for a message whose handling has begun. The delivery counts as an attempt, so that the
// next handler can recognise the repetition, but not as a failure.
func Interrupted() NackOption { return func(v *verdict) { v.interrupted = true } }

// Crashed returns an error for a [Handler] that has passed its message to another process, which has died. The message
// is not settled. Its lease expires within a second, so that the cluster counts the crash and can isolate a poison
// message.
func Crashed() error {
	return NackWith(nil, func(v *verdict) { v.kind, v.leaseMillis = verdictExtend, leaseMillis(MinLease) })
}

const releasePause = 100 * time.Millisecond

// nackOf returns the verdict that options mean. plain is its code if they name none.
func nackOf(plain wire.NackCode, opts []NackOption) verdict {
	v := verdict{kind: verdictNack}
	for _, option := range opts {
		if option != nil {
			option(&v)
		}
	}
	if v.kind == verdictExtend {
		return v
	}
	if v.interrupted {
		plain = wire.NackRetry
	}
	v.nack = cmp.Or(v.nack, plain)
	v.hasDelay = v.hasDelay && v.nack == wire.NackReject
	return v
}

// needsBackoff reports whether the verdict is a reject whose delay the mailbox's backoff decides.
func (v verdict) needsBackoff() bool { return v.nack == wire.NackReject && !v.final && !v.hasDelay }

// withBackoff returns the verdict with a delay, if it needs one.
func (v verdict) withBackoff(d time.Duration) verdict {
	if v.needsBackoff() {
		v.delayMillis = uint32(min(d, MaxDelay).Milliseconds())
	}
	return v
}

// nackFor returns the verdict that a handler's error means.
func nackFor(err error, attempt int, delays failureDelays) verdict {
	var opts []NackOption
	if with, ok := errors.AsType[*NackError](err); ok {
		opts = with.Options
	}
	return nackOf(wire.NackReject, opts).withBackoff(delays.delayAfter(attempt))
}

// failureDelays says how long a message is put aside whose handler failed: first for a while, then for twice as long
// each time, and never for longer than most. A message that came again at once would use up its failures before anybody
// could mend anything.
type failureDelays struct{ first, most time.Duration }

// defaultDelays are those of mailboxes that are set to no others.
var defaultDelays = failureDelays{time.Second, 5 * time.Minute}

// delaysOf returns the backoff that a mailbox is set to, or else the default.
func delaysOf(known *resolved) failureDelays {
	return cmp.Or(failureDelays{known.BackoffFirst, known.BackoffMost}, defaultDelays)
}

// delayAfter returns the delay after a number of attempts. It is shortened at random by up to a quarter, so that
// messages that failed together do not come again together. There are only a few different times, so that nacks can
// still share frames.
func (f failureDelays) delayAfter(attempt int) time.Duration {
	d := min(f.first, f.most)
	for range min(max(attempt-1, 0), 64) {
		d = min(2*d, f.most)
	}
	return d - d/32*time.Duration(rand.N(9))
}

// OnceStore records which messages have been handled. See [Once].
type OnceStore interface {
	// Do returns nil immediately if key is already recorded. Otherwise it calls handle, records key if handle succeeds,
	// and returns handle's error, which it may wrap. Two calls with the same key must not run handle concurrently. The
	// second call should wait or return [NotNow].
	//
	// A store that is backed by a database can pass its transaction to handle in the context. The key and the handler's
	// writes are then committed atomically.
	Do(ctx context.Context, key string, handle func(context.Context) error) error
}

// Once returns middleware that makes a handler idempotent by skipping duplicates. If store has recorded a message as
// handled, Once acknowledges it without calling the handler. This covers redeliveries, and messages that the sender
// resent with the same idempotency [Key], even after the deduplication window. Side effects outside the store can still
// happen twice if the process crashes before the key is recorded.
//
// Once must not surround a send. A restore of the cluster can undo the send and redeliver the input, which the store
// would then skip. Send onward with [StepOf] outside Once, or through an outbox in the store's transaction.
//
// Once compares no bodies, so a sender must never reuse an idempotency key. Message IDs change some days after the
// sender's rekey, so record [Message.InboxKey] instead for steps and the rows of an outbox. Let the handler return nil
// instead of calling [Message.Ack], because the ack must come after the record. Keep each record for as long as senders
// may repeat a message, plus the mailbox's TTL and dead-keep.
//
// A store key consists of the mailbox name, the sender name and the message ID, separated by spaces. Senders choose
// their IDs, so a key of only the ID would let one sender suppress another sender's messages.
func Once(store OnceStore) Middleware {
	return func(next Handler) Handler {
		return func(ctx context.Context, m *Message) error {
			key := envelope.InboxKey(m.Mailbox, m.Sender, m.ID, [16]byte{}) // Released receivers know no tokens.
			return store.Do(ctx, key, func(ctx context.Context) error {
				err := next(ctx, m)
				if err == nil && m.nacked.Load() != nil {
					return errNacked
				}
				return err
			})
		}
	}
}

// errNacked keeps a store from recording a message that will come again.
var errNacked = errors.New("the handler nacked the message")

// MemoryOnce returns an in-memory [OnceStore] that remembers each key for the duration keep. It is not shared between
// processes and does not survive a restart.
func MemoryOnce(keep time.Duration) OnceStore {
	return &memoryOnce{keep: keep, keys: map[string]chan struct{}{}}
}

type memoryOnce struct {
	keep time.Duration

	mu       sync.Mutex
	keys     map[string]chan struct{} // nil if the key is recorded; else closed when its handler has ended
	recorded []recordedKey            // oldest first
}

type recordedKey struct {
	key string
	at  time.Time
}

func (s *memoryOnce) Do(ctx context.Context, key string, handle func(context.Context) error) error {
	for ended, known := s.claim(key); known; ended, known = s.claim(key) {
		if ended == nil {
			return nil
		}
		select {
		case <-ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	handled := false
	defer func() { s.end(key, handled) }() // also after a panic
	err := handle(ctx)
	handled = err == nil
	return err
}

// claim returns what is known of a key. If nothing is, the key is the caller's until it calls end.
func (s *memoryOnce) claim(key string) (ended chan struct{}, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.recorded) > 0 && time.Since(s.recorded[0].at) > s.keep {
		delete(s.keys, s.recorded[0].key)
		s.recorded = s.recorded[1:]
	}
	ended, known = s.keys[key]
	if !known {
		s.keys[key] = make(chan struct{})
	}
	return ended, known
}

// end gives up the claim on a key, wakes those who wait for it, and records the key if it was handled.
func (s *memoryOnce) end(key string, handled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.keys[key])
	delete(s.keys, key)
	if handled {
		s.keys[key], s.recorded = nil, append(s.recorded, recordedKey{key, time.Now()})
	}
}
