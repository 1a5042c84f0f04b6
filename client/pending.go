package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// MessageID identifies a message. Treat its 16 bytes as opaque.
type MessageID [16]byte

// String returns the ID in hexadecimal.
func (id MessageID) String() string { return hexString(id[:]) }

// Sent describes a stored message. A majority of replicas has written it to disk.
type Sent struct {
	ID MessageID
	// Seq is the sequence number of the message in its mailbox. It is 0 if the sender lacks permission to see it.
	Seq uint64
	// Duplicate is true if the message had already been stored, by an earlier attempt or with the same [Key].
	Duplicate bool
	// Differs is true for a duplicate of a step whose stored body is not this one; see [StepOf].
	Differs bool
	// ExpiresSoon is true if a message that was delayed with [After] or [At] expires soon after it is due: within a
	// day, and within a quarter of its TTL. An [EventWarning] reports the remaining time.
	ExpiresSoon bool
	// SealedBytes is the length of the sealed message.
	SealedBytes int
	// Due is when a message that was sent with [After] or [At] becomes available to receivers. It is zero if the
	// message is available immediately, and for a duplicate.
	Due time.Time
}

// Pending is a message that was passed to [Sender.Send]. [Pending.Wait] returns its result.
type Pending struct {
	// The fields that every message needs when its answer arrives come first, in as few cache lines as possible.
	batch *batch // nil if the message never got that far; set before Send returns

	// Owned by the sender.
	buf     *buffer
	session *sendSession
	bytes   int  // how much it takes of the sender's buffer
	ended   bool // it has its result
	unknown bool // an attempt may have stored it
	keyed   bool

	fixed     uint8 // how often a node rejected it for a reason that could be repaired
	rechecked bool  // sealing failed, and the mailbox or the clocks were checked again
	onlySpan  bool  // the program has no Then, so the function in then only ends the span

	// Owned by the sender until the message has ended, and never changed after that: Wait and Then read them without
	// the sender's lock.
	err  error
	sent Sent

	// Owned by the sender.
	body     []byte
	sealed   []byte
	header   wire.ClearHeader
	deadline time.Time
	key      string // the application's key, if keyed
	tag      [16]byte
	extra    *sendOptions // options inside the seal, nil if there are none
	copyOf   *recipient   // nil unless the message is a copy of a fan-out
	failedIn *Sender      // the program's own sender, once the message has failed there
	number   uint64       // its place among the calls of Send, from 1
	then     func(Sent, error)
	told     *Pending  // the next message in the sender's list of results
	since    time.Time // when the first attempt was sent that may have stored it
	last     *Error
}

// Wait blocks until the message has a result, and returns it. Errors are of type *[Error]. If ctx is done first, or
// after 30 seconds if ctx has no deadline, Wait fails with [CodeTimeout] or with the code of the last failed attempt.
// The sender keeps trying in that case, and Wait may be called again.
//
// The final outcome of a message is unknown if an attempt may have stored it and no later attempt confirmed that. This
// happens when its deadline passes, when it cannot be retried safely (see [Sender.Send]), when a retry fails
// permanently, or when the client is closed.
func (p *Pending) Wait(ctx context.Context) (Sent, error) {
	if p.batch != nil && !p.batch.isDone.Load() {
		if ctx == nil {
			return Sent{}, errs.WithOutcome(errs.NoContext(), true)
		}
		ctx, stop := pace.WithDeadline(ctx)
		defer stop()
		select {
		case <-p.batch.doneChannel():
		case <-ctx.Done():
			if sent, err := p.checkEnded(ctx); err != nil {
				return sent, err
			}
		}
	}
	p.noteReported()
	return p.sent, p.err
}

// noteReported notes that the program has got the result of the message. The caller must hold no lock.
func (p *Pending) noteReported() {
	s := p.failedIn
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gaps.close(p)
	s.noteFailuresReportedLocked()
}

// callThen calls the function of [Then]. The caller must hold no lock.
func (p *Pending) callThen() {
	p.then(p.sent, p.err)
	if !p.onlySpan {
		p.noteReported()
	}
}

// resultAtTimeout returns the result of the message, or else the error for a wait that ctx has ended.
func (p *Pending) resultAtTimeout(ctx context.Context) (Sent, error) {
	if sent, err := p.checkEnded(ctx); err != nil {
		return sent, err
	}
	return p.sent, p.err
}

// checkEnded returns the error for a wait that ctx has ended, unless the message has its result.
func (p *Pending) checkEnded(ctx context.Context) (Sent, error) {
	s := p.batch.sender
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.ended {
		return p.sent, nil
	}
	return p.sent, errs.Ended(context.Cause(ctx), cmp.Or(p.last, s.held), p.unknown || p.batch.inFlight)
}

// noteStored fills in the result of a message that the cluster has. It returns an error only for a step; see
// [Pending.completeStep].
func (p *Pending) noteStored(box *mailbox, seq uint64, duplicate bool) error {
	p.sent.Seq, p.sent.Duplicate = seq, duplicate || p.sent.Differs
	if p.extra == nil {
		return nil
	}
	box.noteTimes(p)
	return p.completeStep()
}

func (p *Pending) setOptions(opts []SendOption) {
	for _, option := range opts {
		if option != nil {
			option(p)
		}
	}
}

// options returns the message's rare options, and allocates them at first use.
func (p *Pending) options() *sendOptions {
	if p.extra == nil {
		p.extra = new(sendOptions)
	}
	return p.extra
}

func (p *Pending) headers() Headers {
	o := p.options()
	if o.headers == nil {
		o.headers = Headers{}
	}
	return o.headers
}

// givenBody returns the body as the program gave it. Two versions of zstd may compress the same body differently.
func (p *Pending) givenBody() []byte {
	if p.extra == nil || p.extra.compressedFrom == 0 {
		return p.body
	}
	body, _ := envelope.Decompress(p.body, p.extra.compressedFrom) // it comes from Compress
	return body
}

// mayBeForgotten reports whether the cluster may have stored a message and forgotten its id since. It goes by both the
// monotonic and the wall clock: the first may stand still while a machine sleeps, and the second may be set back.
func (p *Pending) mayBeForgotten(now time.Time) bool {
	return p.unknown && max(now.Sub(p.since), now.Round(0).Sub(p.since.Round(0))) >= resendFor
}

// setDueTime says in the header when the message is due. now is the cluster's time.
func (p *Pending) setDueTime(now time.Time) error {
	o := p.extra
	if o.due == 0 {
		due := o.at
		if o.delay > 0 {
			due = now.Add(o.delay)
		}
		if !due.After(now) {
			return nil
		}
		o.due = due.Add(time.Millisecond - 1).UnixMilli() // rounded up: a message is never early
		o.dueIn = due.Sub(now)
	}
	if ends := int64(p.header.NotAfterMinutes) * 60_000; o.due >= ends {
		e := errs.New(CodeBadRequest, expiresFirstError{transport.TimeOf(ends)}, "")
		e.Hint = "Choose a shorter delay, or ask the mailbox's owner to set a longer TTL"
		if o.life > 0 {
			e.Hint = "Choose a shorter delay, or a longer TTL"
		}
		return e
	}
	minutes := binary.BigEndian.AppendUint32(nil, uint32(o.due/60_000))
	p.header.Options = p.header.Options.Set(wire.HeaderNotBefore|wire.OptionCritical, minutes)
	return nil
}
