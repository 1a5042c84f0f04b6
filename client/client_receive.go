package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/wire"
)

const defaultReceiveBytes = 8 << 20

// Receive leases messages from a mailbox and returns them. Call [Message.Ack] after processing each message. A message
// that is not acknowledged before its lease (visibility timeout) expires is redelivered; see [Message.LeaseEnds].
//
// If the mailbox is empty, Receive waits for the time set by [Wait] (long polling), and then returns no messages and no
// error. To receive continuously, use [Client.Work] or [Client.Subscribe].
//
// Receive returns at most one message of each [OrderKey], unless [PerKey] allows more. The next one becomes available
// when that one is acknowledged.
//
// A message whose lease has expired repeatedly may be a poison message. The nodes and the client deliver such messages
// apart from each other, which can delay them, so that only the culprit becomes a dead letter. To retry a message after
// an error, call [Message.Nack] with [Fail] instead of letting its lease expire.
//
// Receive refuses a message if its sender does not match the pins ([KeyChangedError], [NameError]), if the client has
// no key to open it, or if its seal does not verify. It returns refused messages to the mailbox and looks for others.
// If it finds no others, the error explains the refusal. If it goes on waiting, it first emits an [EventError].
//
// mailbox may be a wildcard pattern; see [IsPattern]. With a pattern, refused messages are reported as [EventError]
// events instead of as an error.
func (c *Client) Receive(ctx context.Context, mailbox string, opts ...ReceiveOption) ([]*Message, error) {
	if err := c.checkUsable(ctx); err != nil {
		return nil, err
	}
	return c.traceReceive(ctx, mailbox, func() ([]*Message, error) { return c.receive(ctx, mailbox, opts...) })
}

// receive implements Receive, without tracing. It pulls until it has messages or its wait is over.
func (c *Client) receive(ctx context.Context, mailbox string, opts ...ReceiveOption) ([]*Message, error) {
	o := receiveOptions{max: 1, bytes: defaultReceiveBytes}
	for _, option := range opts {
		if option != nil {
			option.receive(&o)
		}
	}
	// The default deadline must leave room for the wait.
	if _, ok := ctx.Deadline(); !ok {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, pace.DefaultTimeout+max(o.wait, 0))
		defer stop()
	}
	if IsPattern(mailbox) {
		return c.receiveByPattern(ctx, mailbox, &o)
	}
	box, err := c.mailbox(mailbox)
	if err != nil {
		return nil, err
	}
	until := time.Now().Add(o.wait)
	var refused error
	var pause pace.Backoff
	for {
		messages, no, err := box.pull(ctx, &o, until)
		switch {
		case err != nil:
			return nil, err
		case len(messages) > 0:
			return messages, nil
		case no != nil:
			if refused == nil && time.Now().Before(until) { // The error itself comes only after the wait.
				c.emit(Event{Kind: EventError, Mailbox: mailbox, Err: no})
			}
			refused = no
		}
		if !time.Now().Before(until) || o.isStopped() {
			return nil, refused
		}
		// A message that was just given back may come again at once.
		if no != nil && beat.Sleep(ctx, min(pause.Next(0), time.Until(until))) != nil {
			return nil, refused
		}
	}
}

// receiveByPattern is Receive for a pattern. ctx has a deadline.
func (c *Client) receiveByPattern(ctx context.Context, pattern string, o *receiveOptions) ([]*Message, error) {
	if err := c.checkPattern(pattern); err != nil {
		return nil, err
	}
	if o.sqs {
		return nil, errs.New(CodeConfig, nil, "SQSRules and AttemptID cannot be used with a wildcard pattern")
	}
	if o.stop != nil {
		return nil, errs.New(CodeConfig, nil, "StopWaiting cannot be used with a wildcard pattern")
	}
	if o.why != nil {
		*o.why = wire.EmptyNotSaid
	}
	p := c.takePull(pullKind{
		pattern, leaseMillis(o.lease), min(max(o.bytes, 1), wire.CreditBytes), o.perKey, o.expired, o.large, o.receipts,
	})
	defer c.putPull(p)
	for until := time.Now().Add(o.wait); ; {
		got, err := p.leaseMessages(ctx, min(max(o.max, 1), wire.BatchItems), until)
		if len(got) == 0 {
			return nil, err
		}
		messages, again := p.openMessages(ctx, got)
		if len(messages) > 0 || again && (!time.Now().Before(until) || beat.Sleep(ctx, releasePause) != nil) {
			return messages, nil
		}
	}
}

// takePull returns an idle pattern pull of a kind, or starts a new one.
func (c *Client) takePull(kind pullKind) *patternPull {
	fits := func(p *patternPull) bool { return p.pullKind == kind && p.feed.ctx.Err() == nil }
	if p := c.patterns.takeIdle(fits); p != nil {
		return p
	}
	p := &patternPull{pullKind: kind, signal: make(chan struct{}, 1)}
	p.window.size.bytes = max(kind.bytes, wire.SealedBytes)
	p.feed = feed{
		c: c, first: wire.PatternSubscribe{Pattern: kind.pattern, Receiver: newID(), LeaseMillis: kind.lease},
		expired: kind.expired, large: kind.large, sink: p, pulls: true,
		mu: &p.mu, window: &p.window, atOnce: wire.BatchItems,
	}
	if kind.perKey > 1 {
		p.feed.first.SetPerKey(kind.perKey)
	}
	if kind.receipts {
		p.feed.first.SetReceipts()
	}
	p.feed.start(context.Background())
	return p
}

// putPull keeps a pattern pull for the next call of Receive, and stops it if none comes within pullIdle.
func (c *Client) putPull(p *patternPull) {
	s := &c.patterns
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = append(s.idle, p)
	p.idle = time.AfterFunc(pullIdle, func() {
		if s.takeIdle(func(other *patternPull) bool { return other == p }) != nil {
			p.feed.stop(nil)
		}
	})
}

// checkPattern returns an error unless the client can receive by a pattern.
func (c *Client) checkPattern(pattern string) error {
	if wire.CheckPattern(pattern) != nil {
		return badPattern()
	}
	return c.checkCanReceive()
}

// learnSessions stores the session headers that came with a delivery.
func (c *Client) learnSessions(d *delivery) {
	for i := range d.Sessions {
		if s := &d.Sessions[i]; len(s.Init) > 0 {
			c.accepted.addHeader(sessionKey{d.Mailbox.ID, s.ID}, s.Init, d.Origin(i))
		}
	}
}

// checkCanReceive returns an error if the client has no identity.
func (c *Client) checkCanReceive() error {
	if c.identity() == nil {
		return errs.New(CodeConfig, nil, "receiving requires an identity")
	}
	return nil
}

// fetchSession asks a node for a session header that did not come with its message.
func (c *Client) fetchSession(ctx context.Context, mailbox wire.MailboxRef, key sessionKey) *Error {
	var reply wire.SessionGetReply
	err := c.callSlot(ctx, mailbox.Slot, &wire.SessionGet{Mailbox: mailbox, IDs: [][16]byte{key.id}}, &reply)
	if err != nil {
		return errs.As(err)
	}
	for i := range reply.Items {
		if s := &reply.Items[i]; s.ID == key.id && len(s.Init) > 0 {
			c.accepted.addHeader(key, s.Init, wire.OriginOf(reply.Options))
		}
	}
	return nil
}

// nackRefused logs, without names, why a message is withheld from the program, and queues its nack. then gets the
// result.
func (c *Client) nackRefused(l *lease, seq uint64, no *refusal, then func(error)) {
	log := c.log.Warn
	if no.err.Code == CodeBadSeal {
		log = c.log.Error
	}
	log("refused a message and returned it to the mailbox", "code", no.err.Code, "seq", seq,
		"nack", no.verdict.nack.String(), "error", pinstore.Nameless(no.err))
	c.queueVerdict(settleKey{l.mailbox, l.id, no.verdict}, settleOp{seq: seq, then: then})
}

// releaseStrays gives messages back. If that fails, their leases end by themselves.
func (c *Client) releaseStrays(ctx context.Context, strays []stray) {
	c.startReleasing(strays).wait(ctx)
}

// startReleasing queues a release for each message, and returns the collector of the results.
func (c *Client) startReleasing(strays []stray) *verdictResults {
	v := newVerdictResults(len(strays))
	for i, s := range strays {
		c.queueVerdict(s.key, settleOp{seq: s.seq, then: func(err error) { v.setResult(i, err) }})
	}
	return v
}

// prefetchIncoming prefetches what it takes to open the first messages, one link of each chain at a time.
func (c *Client) prefetchIncoming(next []*incoming) {
	next = next[:min(len(next), warmAtOnce)]
	for _, in := range next {
		prefetch.Value(in.from)
		prefetch.Value(in.d)
		prefetch.Value(in.lease)
	}
	for _, in := range next {
		prefetch.Value(in.from.reader.Load())
		prefetch.Value(&in.d.Items[in.i])
	}
	var sessions [warmAtOnce]*acceptedSession
	c.accepted.mu.Lock()
	for i, in := range next {
		sessions[i] = c.accepted.young[sessionKey{in.d.Mailbox.ID, in.d.Items[in.i].Header.Session}]
		prefetch.Value(sessions[i])
	}
	c.accepted.mu.Unlock()
	for i, in := range next {
		if s := sessions[i]; s != nil && s.judged.Load() != nil { // so opened does not change any more
			prefetch.Value(s.opened)
			prefetch.Value(s.judged.Load())
		}
		prefetch.Start(in.d.Items[in.i].Sealed)
	}
}

// AckAll acknowledges several messages in a batch. It returns one error per message, in the same order. A nil error
// means that the message was acknowledged.
func (c *Client) AckAll(ctx context.Context, messages ...*Message) []error {
	op := Operation{Name: OperationAck, Messages: messages, BatchSize: len(messages)}
	return c.traceSettling(ctx, op, func() []error { return c.ackAll(ctx, messages) })
}

// ackAll implements AckAll, without tracing. It returns a result for each message.
func (c *Client) ackAll(ctx context.Context, messages []*Message) []error {
	if ctx == nil {
		return slices.Repeat([]error{errs.NoContext()}, len(messages))
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	v := newVerdictResults(len(messages))
	var locked error // Each further attempt to pin would wait again.
	for i, m := range messages {
		if err := m.checkUsable(ctx); err != nil {
			v.setResult(i, err)
			continue
		}
		if m.c.recorder != nil { // the test of a handler needs no client
			v.setResult(i, m.Ack(ctx))
			continue
		}
		if err := c.checkUsable(ctx); err != nil {
			v.setResult(i, err)
			continue
		}
		if locked == nil {
			locked = m.pinSender(ctx)
		}
		if locked != nil && m.stranger {
			v.setResult(i, locked)
			continue
		}
		m.signReceipt(ctx)
		m.decided.Store(true)
		l := m.lease.Load()
		c.queueVerdict(settleKey{l.mailbox, l.id, verdict{kind: verdictAck}},
			settleOp{seq: m.Seq, lease: l, receipt: m.signedReceipt(), then: func(err error) {
				m.noteAckResult(err)
				v.setResult(i, err)
			}})
	}
	return v.wait(ctx)
}

func newVerdictResults(n int) *verdictResults {
	v := &verdictResults{errs: make([]error, n), here: make([]bool, n), left: n, done: make(chan struct{})}
	if n == 0 {
		close(v.done)
	}
	return v
}

// verdictResults collects the results of verdicts on several messages, for one caller that waits for all of them.
type verdictResults struct {
	mu   sync.Mutex
	errs []error
	here []bool
	left int
	done chan struct{} // closed when all results have arrived
}

// setResult records the result of verdict i, and wakes the waiting caller after the last result.
func (v *verdictResults) setResult(i int, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.errs[i], v.here[i] = err, true
	v.left--
	if v.left == 0 {
		close(v.done)
	}
}

// wait returns all results. A verdict without a result when ctx ends has an unknown outcome.
func (v *verdictResults) wait(ctx context.Context) []error {
	select {
	case <-v.done:
		return v.errs
	case <-ctx.Done():
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	failures := slices.Clone(v.errs) // results that arrive later must not change what the caller gets
	for i, here := range v.here {
		if !here {
			failures[i] = errs.Ended(context.Cause(ctx), nil, true)
		}
	}
	return failures
}

// Handle identifies one leased message, like a receipt handle in SQS. Another process of the same principal can use its
// text form to settle the message; see [Message.Handle] and [Client.Handles].
//
// It has these fields:
//
//	Incarnation uint64          // see [Client.Incarnation]
//	Mailbox     wire.MailboxRef
//	Lease       [8]byte         // the lease ID
//	Seq         uint64          // the message's sequence number
type Handle = wire.Handle

// ParseHandle parses the text of [Message.Handle]. The result lacks the message's digest, so pass on the text itself.
func ParseHandle(text string) (Handle, error) {
	h, err := wire.ParseHandle(text)
	if err != nil {
		e := errs.New(CodeBadRequest, err, "invalid handle")
		e.Hint = "Copy the complete handle, which starts with h1., as printed by recv --ack=false"
		return h, e
	}
	return h, nil
}

// Handles is a list of leased messages, identified by the strings that [Message.Handle] returns. Each method returns
// one error per handle, in the same order.
type Handles struct {
	c     *Client
	texts []string
}

// Handles returns a value with which to ack, nack or extend the messages that have the given handles.
func (c *Client) Handles(texts ...string) Handles { return Handles{c, texts} }

// Ack acknowledges each message, like [Message.Ack]. It signs no receipts, because a handle does not identify a body.
func (h Handles) Ack(ctx context.Context) []error {
	return h.settleTraced(ctx, OperationAck, verdict{kind: verdictAck})
}

// Nack returns each message for redelivery, like [Message.Nack]. With [Fail] and no [Delay], it first asks the cluster
// for the mailbox's backoff and the failures of each message. A message that it cannot read gets the first backoff.
func (h Handles) Nack(ctx context.Context, opts ...NackOption) []error {
	v := nackOf(wire.NackRetry, opts)
	if v.cause != nil {
		err := errs.New(CodeConfig, nil, "the Cause option needs the message itself, not a handle: use Message.Nack")
		return slices.Repeat([]error{err}, len(h.texts))
	}
	return h.settleTraced(ctx, OperationNack, v)
}

// settleTraced sends a verdict for all handles in one span, and waits for the results.
func (h Handles) settleTraced(ctx context.Context, name OperationName, v verdict) []error {
	op := Operation{Name: name, BatchSize: len(h.texts)}
	return h.c.traceSettling(ctx, op, func() []error { return h.c.settleHandles(ctx, v, h.texts) })
}

// Extend extends the lease of each message, like [Message.Extend].
func (h Handles) Extend(ctx context.Context, d time.Duration) []error {
	return h.c.settleHandles(ctx, verdict{kind: verdictExtend, leaseMillis: leaseMillis(d)}, h.texts)
}

// settleHandles sends one verdict for the message of each handle, and waits for the results.
func (c *Client) settleHandles(ctx context.Context, what verdict, handles []string) []error {
	if err := c.awaitFirstNode(ctx); err != nil {
		return slices.Repeat([]error{err}, len(handles))
	}
	if what.kind == verdictAck {
		if err := c.checkPinned(c.opts.Pins.store.PinHeld(ctx, handles)); err != nil {
			return slices.Repeat([]error{err}, len(handles))
		}
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	v := newVerdictResults(len(handles))
	// Another process may have heard of a restore before this one.
	catchUp := sync.OnceValue(func() error { return c.retry(ctx, c.transport.Refresh) })
	var backoffs map[Handle]time.Duration
	if what.needsBackoff() {
		backoffs = c.findBackoffs(ctx, handles)
	}
	for i, text := range handles {
		h, err := ParseHandle(text)
		if err == nil && h.Incarnation > c.Incarnation() {
			err = catchUp()
		}
		switch {
		case err != nil:
			v.setResult(i, err)
		case h.Incarnation != c.Incarnation():
			v.setResult(i, errs.New(CodeLeaseLost, nil,
				"the cluster was restored from a backup after the message was leased"))
		default:
			c.queueVerdict(settleKey{h.Mailbox, h.Lease, what.withBackoff(backoffs[h])},
				settleOp{seq: h.Seq, then: func(err error) { v.setResult(i, err) }})
		}
	}
	return v.wait(ctx)
}

// queueVerdict queues a verdict for sending. It does not block.
func (c *Client) queueVerdict(key settleKey, op settleOp) {
	if key.verdict.shortened {
		c.warn("", "the redelivery delay was reduced to %s, the maximum for a nack. To wait longer, delay the "+
			"message again when it is redelivered, or send a new delayed message", formatDuration(MaxDelay))
	}
	if c.suspects.some.Load() {
		op = c.suspects.trackVerdict(key, op)
	}
	lane := laneOf(c.transport.KnownGroup(key.mailbox.Slot), key.mailbox)
	c.mu.Lock()
	s := c.settlers[lane]
	if s == nil {
		s = &settler{c: c, group: lane.group}
		c.settlers[lane] = s
	}
	c.mu.Unlock()
	s.mu.Lock()
	if key.verdict.kind == verdictAck {
		s.acks = append(s.acks, ack{key.lease, key.mailbox, op.seq, op.then})
		if op.receipt != nil {
			s.receipts = s.receipts.with(heldKey{key.mailbox.ID, op.seq}, op.receipt)
		}
	} else if s.open == nil {
		s.open = map[settleKey][]settleOp{key: {op}}
	} else {
		s.open[key] = append(s.open[key], op)
	}
	begin := !s.running
	s.running = true
	s.mu.Unlock()
	if begin && !c.transport.Go(s.run) {
		s.failWaiting()
	}
}

// reportDeadLetter logs that a message became a dead letter, and emits an [EventDead]. m and cause may be nil.
func (c *Client) reportDeadLetter(mailbox string, seq uint64, m *Message, cause error) {
	e := errs.New(CodeDead, cause, "message %d was moved to the dead-letter queue", seq)
	e.Hint = "To redeliver it, run: sealmq dead requeue MAILBOX NUMBER"
	c.log.Error("a message was moved to the dead-letter queue", "seq", seq)
	c.emit(Event{Kind: EventDead, Mailbox: mailbox, Message: m, Err: e})
}
