package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/wire"
)

const (
	defaultSenderBytes = 8 << 20
	// defaultInFlight is how many batches of a sender are under way at once. Meanwhile new messages gather in the next
	// batch: few, full batches cost the client and the node least.
	defaultInFlight = 8
)

// SenderOption configures a [Sender].
type SenderOption func(*Sender)

// BufferBytes limits the memory that a sender uses for messages without a result. The default is 8 MiB. Each message
// counts as twice its length plus 512 bytes. [Sender.Send] blocks while the buffer is full. An empty buffer accepts one
// message of any size.
func BufferBytes(n int) SenderOption { return func(s *Sender) { s.maxBytes = max(n, 1) } }

// InFlight sets the maximum number of batches that a sender has in flight. The default is 8. With 1, messages are
// always stored in the order in which they were sent; see [Sender].
func InFlight(batches int) SenderOption { return func(s *Sender) { s.window = max(batches, 1) } }

// Sender sends messages to one mailbox asynchronously, in batches. It is safe for concurrent use. Reuse it for as long
// as the program sends to the mailbox. It does not need to be closed: [Client.Close] waits for its messages.
//
// Messages are stored in the order of the calls to Send, with one exception. A node may reject a batch, because it
// lacks capacity or is not the leader, and then accept the next batch that was already in flight. The rejected batch is
// retried and is stored after the accepted one. [InFlight](1) prevents this. A message that fails permanently does not
// stop later messages. Neither applies to messages with the same [OrderKey], which never overtake each other.
type Sender struct {
	// The fields that every message needs come first, together, because with many senders that have few messages each,
	// little of a sender is in the processor's caches.
	c             *Client
	box           *mailbox
	err           error // set if the mailbox's name is not valid
	window        int
	carriesCopies bool                        // all its messages are copies of fan-outs
	isProgramsOwn bool                        // it comes from Client.Sender
	traced        bool                        // each message has a span; those of Client.Send have one already
	last          atomic.Pointer[sendSession] // the session used last; kept here to save a memory access to the mailbox

	sendBuffer // room for messages, with a lock of its own

	// sealing is held from giving a message its id until the message is in its batch.
	sealing sync.Mutex

	mu           sync.Mutex
	calls        uint64          // the number of the newest message
	issued       uint64          // the highest counter in a batch
	batches      []*batch        // those that still lack results, oldest first
	few          [2]*batch       // memory for batches while there are few
	inFlight     int             // batches under way
	allowed      int             // how many may be under way: window, or 1 on a connection until a batch has succeeded
	conn         *transport.Conn // where batches go, nil before the first and after a failure
	queuedOn     *transport.Conn // the connection that has the sender in its ready list
	known        *sendSession    // nodes have its header: frames leave it out until a node says that it lacks it
	group        uint16          // of the mailbox; repair sets it, while nothing leaves
	halted       bool            // nothing leaves until repair has finished
	repairing    bool            // repair is running
	timerAt      time.Time
	pendingThens thenList // results that Then functions must still be told
	timer        *time.Timer
	failed       error // the first failure since Flush returned
	unreported   int64 // the failures since the program last learned of one
	why          trouble
	held         *Error // why the last message was not stored, nil if it was: those behind it wait for the same
	attempts     pace.Backoff
	order        senderOrder
	gaps         senderGaps

	refusedBytes atomic.Int64 // the size of the smallest copy that has not fitted since one was stored, or 0

	sealer sealer // guarded by sealing
}

// How a sender keeps the order: messages get ascending ids in the order of the calls of Send, and are sealed and sent
// in that order, on one connection. A node takes the batches of a connection in order. The first batch on a connection
// is sent alone: a node that is only about to become the leader could otherwise refuse it and accept the second.
//
// When a batch fails in a way that another attempt may fix, the sender sends nothing new and waits for the answers to
// all batches under way. Then it resends, under the same ids, the messages that have no place in the mailbox yet: the
// oldest first, and one batch at a time until the first succeeds. A message that was stored after all keeps its place
// and is not stored twice. No later batch of the same connection can overtake one whose outcome is unknown, because a
// log that keeps an entry also keeps all entries before it.

// senderSource is a sender as a source of frames. It keeps these methods out of the public API.
type senderSource Sender

func (s *senderSource) Frame(dst []byte, c *transport.Conn, request uint32) ([]byte, transport.Waiter, bool) {
	return (*Sender)(s).nextFrame(dst, c, request)
}

func (s *senderSource) Dropped(c *transport.Conn, err error) { (*Sender)(s).handleDropped(c, err) }

func newSender(c *Client, box *mailbox, opts ...SenderOption) *Sender {
	s := &Sender{c: c, box: box, window: defaultInFlight}
	s.sealer.c, s.maxBytes = c, defaultSenderBytes
	for _, option := range opts {
		if option != nil {
			option(s)
		}
	}
	s.batches = s.few[:0]
	rand.Read(s.sealer.producer[:])
	return s
}

// Send queues a message and returns without waiting for the result. To get the result, use [Pending.Wait], [Then] or
// [Sender.Flush]. Send copies body. It blocks only while the sender's buffer is full or while the mailbox's keys are
// being fetched, and at most until ctx is done.
//
// The sender retries the message until the deadline of ctx, or for 30 seconds if ctx has no deadline. Cancelling ctx
// after Send has returned does not cancel the message. After an attempt with an unknown outcome, retries stop within 9
// minutes, because the cluster deduplicates message IDs only for a limited time. The message then fails with an unknown
// outcome.
func (s *Sender) Send(ctx context.Context, body []byte, opts ...SendOption) *Pending {
	prefetch.Value(s)
	now := time.Now()
	p := &Pending{body: body}
	if len(opts) > 0 {
		p.setOptions(opts)
	}
	if s.traced && !p.isPiece() {
		ctx = s.tracePending(ctx, p, opts)
	}
	if err := s.send(ctx, p, now); err != nil {
		p.err, p.body = err, nil
		s.mu.Lock()
		s.numberLocked(p)
		s.noteFailureLocked(p)
		s.mu.Unlock()
		if p.then != nil {
			p.callThen()
		}
	}
	return p
}

// send checks a message, waits for room in the buffer, seals the message and adds it to a batch. It does not wait for
// the result.
func (s *Sender) send(ctx context.Context, p *Pending, now time.Time) error {
	switch {
	case s.err != nil:
		return s.err
	case ctx == nil:
		return errs.NoContext()
	case s.c.ctx.Err() != nil:
		return errs.New(CodeClosed, errs.ErrClosed, "")
	}
	if err := p.checkOptions(); err != nil {
		return err
	}
	s.c.addTraceHeaders(ctx, p)
	var limited bool
	p.deadline, limited = ctx.Deadline()
	if !limited {
		p.deadline = now.Add(pace.DefaultTimeout)
	}
	prefetch.Value(s.last.Load())
	if limit := int(s.c.limits().BodyBytes); len(p.body) > limit {
		e := errs.New(CodeTooLarge, nil, "the body is %d bytes, but the cluster's limit is %d", len(p.body), limit)
		e.Hint = "Use Client.SendReader to send it as a large message"
		return e
	}
	cause := context.Cause(ctx)
	if cause == nil && !now.Before(p.deadline) {
		cause = context.DeadlineExceeded
	}
	if cause != nil {
		return errs.Ended(cause, nil, false)
	}
	if p.extra != nil && p.extra.correlation != nil {
		p.extra.caller = findCaller(p.extra.correlation, s.box.name, now.Add(s.c.transport.Skew()))
	}
	if p.extra != nil && (p.extra.replyTo != "" || p.extra.receipt != nil) {
		s.c.renewReturnMailboxes(ctx, p.extra)
		now = time.Now()
	}
	if p.extra != nil && p.extra.receipt != nil {
		if err := s.requestReceipt(ctx, p); err != nil {
			return err
		}
		now = time.Now()
	}
	if p.extra != nil && p.extra.compress {
		if err := s.compress(ctx, p); err != nil {
			return err
		}
		now = time.Now()
	}
	p.bytes = 2*len(p.body) + itemBytes
	waited, err := s.reserve(ctx, p.deadline, s.c.ctx.Done(), p.bytes)
	if err != nil {
		return s.bufferFullError(err)
	}
	if waited {
		now = time.Now()
	}
	if err = s.enqueue(ctx, p, s.c.rig.At(now)); err != nil {
		s.free(p.bytes)
	}
	return err
}

// itemBytes is how much memory a message takes besides its body and its sealed bytes.
const itemBytes = 512

// bufferFullError returns the error of a message that waited for room until cause ended the wait.
func (s *Sender) bufferFullError(cause error) error {
	if errors.Is(cause, errs.ErrClosed) {
		return errs.New(CodeClosed, errs.ErrClosed, "")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	e := errs.Ended(cause, s.why.err, false)
	if e.Detail == "" {
		e.Detail = "the sender's buffer was full"
	}
	return e
}

// enqueue seals the message and puts it into a batch.
func (s *Sender) enqueue(ctx context.Context, p *Pending, now time.Time) error {
	for {
		session := s.last.Load()
		if usable, renew := session.usable(now.UnixNano()); !usable || renew {
			var err error
			if session, err = s.newerSession(ctx, p, now); err != nil {
				return sealError(err)
			}
			now = s.c.now() // it may have waited for keys
		}
		if s.box.dropIfBlocked(session, now) {
			continue
		}
		s.sealing.Lock()
		if err := s.sealer.seal(p, session, now); err != nil {
			s.sealing.Unlock()
			d := p.classifyFailure(errs.As(sealError(err)), s.box, session)
			if d.retry != retryNow {
				return sealError(err)
			}
			d.repair.apply(s.box, session)
			now = s.c.now()
			continue
		}
		s.mu.Lock()
		s.addToBatchLocked(p, len(p.sealed), now)
		s.sealing.Unlock() // before unlockAndSend, which calls Then functions: no lock may be held then
		s.unlockAndSend()
		return nil
	}
}

// newerSession returns the session that the mailbox uses now. It blocks only if there is none yet.
func (s *Sender) newerSession(ctx context.Context, p *Pending, now time.Time) (*sendSession, error) {
	ctx, stop := context.WithDeadline(ctx, p.deadline)
	defer stop()
	defer s.box.requireOwner(p.extra.requiredOwner())()
	session, err := s.box.awaitSession(ctx, now.UnixNano())
	s.last.Store(session)
	return session, err
}

// addToBatchLocked puts a message of up to sealedBytes into the open batch.
func (s *Sender) addToBatchLocked(p *Pending, sealedBytes int, now time.Time) {
	limits := s.c.limits()
	size := sealedBytes + wire.ClearHeaderBytes + 64
	var b *batch
	if n := len(s.batches); n > 0 {
		b = s.batches[n-1]
	}
	if changed := p.session.strict != s.order.strict; b == nil || changed ||
		!b.hasRoom(size, p.session.mailbox, limits) {
		b = newBatch(s, p.session.mailbox, now)
		b.barrier, s.order.strict = changed, p.session.strict
		s.batches = append(s.batches, b)
		s.countOpenBatches(1)
	}
	b.add(p, size)
	s.numberLocked(p)
	if !p.session.strict {
		s.gaps.noteUnordered()
	}
	if !p.keyed {
		s.issued = p.header.Counter()
	} else if p.isPiece() {
		b.closed = true // a piece behind it would use up its attempts while this one waits for room
	}
	s.armTimerLocked(p.deadline)
	if p.isOrdered() {
		s.linkToKeyLocked(p)
	}
}

// unlock releases the lock, and then calls the Then functions of messages that got their result under it.
func (s *Sender) unlock() {
	came := s.pendingThens.take()
	s.mu.Unlock()
	came.callAll()
}

// unlockAndSend is unlock after a change that may allow something to be sent. If there is something to send, it gives
// the sender a turn on its connection, or starts repair if there is no connection to use.
func (s *Sender) unlockAndSend() {
	var next *transport.Conn
	mend := false
	switch {
	case len(s.batches) == 0 || s.repairing:
	case s.halted || s.conn == nil:
		mend = s.inFlight == 0
		s.repairing, s.halted = mend, true
	case s.queuedOn != s.conn && s.inFlight < s.allowed && s.nextBatchLocked() != nil:
		s.queuedOn = s.conn
		next = s.conn
	}
	came := s.pendingThens.take()
	s.mu.Unlock()
	if mend && !s.c.transport.Go(s.repair) {
		s.close()
	}
	if next != nil && !next.Enqueue((*senderSource)(s)) {
		s.handleDropped(next, errs.ErrNotSent)
	}
	came.callAll()
}

// nextFrame gives the connection the next batch.
func (s *Sender) nextFrame(dst []byte, c *transport.Conn, request uint32) ([]byte, transport.Waiter, bool) {
	s.mu.Lock()
	if s.queuedOn == c {
		s.queuedOn = nil
	}
	now := c.Gathering
	var b *batch
	if !s.halted && s.conn == c && s.inFlight < s.allowed {
		b = s.nextSafeBatchLocked(now)
	}
	if b == nil {
		s.unlock()
		return dst, nil, false
	}
	if !b.isSealedFor(c.Hello.Incarnation) {
		s.why.reseal = true
		s.haltLocked(c)
		s.unlockAndSend()
		return dst, nil, false
	}
	if s.carriesCopies {
		sealed := s.sealCopiesLocked(b)
		if sealed == nil {
			s.unlockAndSend()
			return dst, nil, false
		}
		defer func() { dropSealed(b.carried, sealed) }()
	}
	b.markInFlight()
	if s.carriesCopies && !b.sentAt.IsZero() {
		b.carried = sortCopies(b.carried)
	}
	b.sentAt, b.known, b.group = now, s.known, s.group
	s.inFlight++
	lowest := s.lowestUnansweredLocked()
	more := s.inFlight < s.allowed && s.nextBatchLocked() != nil
	if more {
		s.queuedOn = c
	}
	s.unlock()
	return b.appendFrame(dst, c, request, lowest), b, more
}

// nextSafeBatchLocked is like nextBatchLocked, but first ends the messages that must not be sent again.
func (s *Sender) nextSafeBatchLocked(now time.Time) *batch {
	for {
		b := s.nextBatchLocked()
		if b == nil || b.sentAt.IsZero() {
			return b
		}
		for _, p := range b.items {
			if !p.ended && p.mayBeForgotten(now) {
				s.giveUpLocked(p, errForgotten)
			}
		}
		if b.left > 0 {
			return b
		}
	}
}

// nextBatchLocked returns the oldest batch that is not under way. It returns nil if there is none, or if that batch
// must wait for the results of earlier ones.
func (s *Sender) nextBatchLocked() *batch {
	if s.carriesCopies {
		return s.nextCopiesLocked()
	}
	for _, b := range s.batches {
		if !b.inFlight {
			if b.waits > 0 || b.barrier && b != s.batches[0] {
				return nil
			}
			return b
		}
	}
	return nil
}

// lowestUnansweredLocked returns the lowest counter without an answer. The node may forget everything below it.
func (s *Sender) lowestUnansweredLocked() uint64 {
	for _, b := range s.batches {
		for _, p := range b.items {
			if !p.ended && !p.keyed {
				return p.header.Counter()
			}
		}
	}
	return s.issued + 1
}

// Flush waits until every message sent so far has a result. It returns the first error of any message since the last
// completed Flush. If ctx is done first, or after 30 seconds if ctx has no deadline, Flush fails with [CodeTimeout] and
// the messages remain queued. Otherwise it lets every failed [OrderKey] continue.
func (s *Sender) Flush(ctx context.Context) error {
	if ctx == nil {
		return errs.NoContext()
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	s.mu.Lock()
	waiting := append([]*batch(nil), s.batches...)
	for _, b := range waiting {
		b.closed = true
	}
	s.mu.Unlock()
	for _, b := range waiting {
		select {
		case <-b.doneChannel():
		case <-ctx.Done():
			return errs.Ended(context.Cause(ctx), nil, true)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.failed
	s.failed = nil
	s.gaps.closeAll()
	s.noteFailuresReportedLocked()
	return err
}

// numberLocked gives a message its place among the calls of Send.
func (s *Sender) numberLocked(p *Pending) {
	s.calls++
	p.number = s.calls
}

// noteFailureLocked remembers a failed message for the next Flush, for its ordering key, and for [Client.Close].
func (s *Sender) noteFailureLocked(p *Pending) {
	if s.failed == nil {
		s.failed = p.err
	}
	if !s.isProgramsOwn {
		return
	}
	p.failedIn = s
	s.gaps.open(p, errs.As(p.err).Code)
	s.unreported++
	s.c.unsent.noteFailure(errs.As(p.err))
}

// Buffered returns how many bytes of [BufferBytes] are in use by messages that have no result yet.
func (s *Sender) Buffered() (bytes int) {
	s.filling.Lock()
	defer s.filling.Unlock()
	return s.bytes
}

// requestReceipt is [mailbox.requestReceipt] until the deadline of the message.
func (s *Sender) requestReceipt(ctx context.Context, p *Pending) error {
	ctx, stop := context.WithDeadline(ctx, p.deadline)
	defer stop()
	return s.box.requestReceipt(ctx, p.extra)
}

// compress replaces the body of a message by its compressed form, if the mailbox opens that.
func (s *Sender) compress(ctx context.Context, p *Pending) error {
	ctx, stop := context.WithDeadline(ctx, p.deadline)
	defer stop()
	known, err := s.box.checkFormsFor(ctx, 0, p.extra.owner)
	if err != nil || known.Forms&OpensCompressed == 0 {
		return err
	}
	if packed := envelope.Compress(p.body); packed != nil {
		p.body, p.extra.compressedFrom = packed, uint64(len(p.body))
	}
	return nil
}

// resendFor is how long a message may be sent again after an attempt that may have stored it. Nodes remember an id for
// at least 10 minutes and would store the message again after that. The minute in between is for the time that the
// message takes to arrive.
const resendFor = 9 * time.Minute

// errForgotten ends messages that must not be sent again.
var errForgotten = errors.New("the message may have been stored, and its deduplication window may have passed: " +
	"a retry could store it twice")

// abandon ends a message whose caller has stopped waiting.
func (s *Sender) abandon(ctx context.Context, p *Pending) (Sent, error) {
	s.mu.Lock()
	defer s.unlock()
	if !p.ended {
		s.giveUpLocked(p, context.Cause(ctx))
	}
	return p.sent, p.err
}

// giveUpLocked ends a message that will not be sent again. Its outcome is definite if it was never sent.
func (s *Sender) giveUpLocked(p *Pending, cause error) {
	b := p.batch
	s.endMessageLocked(p, errs.Ended(cause, cmp.Or(p.last, s.held), p.unknown || b.inFlight))
	s.cleanUpBatchLocked(b)
}

// armTimerLocked makes sure that expireMessages runs when a deadline passes.
func (s *Sender) armTimerLocked(deadline time.Time) {
	if !s.timerAt.IsZero() && !deadline.Before(s.timerAt) {
		return
	}
	s.timerAt = deadline
	if s.timer == nil {
		s.timer = time.AfterFunc(time.Until(deadline), s.expireMessages)
	} else {
		s.timer.Reset(time.Until(deadline))
	}
}

// expireMessages ends the messages whose time is up, and those that wait for another attempt but must not be sent
// again.
func (s *Sender) expireMessages() {
	s.mu.Lock()
	defer s.unlock()
	now := time.Now()
	s.timerAt = time.Time{}
	var next time.Time
	for _, b := range slices.Clone(s.batches) {
		for _, p := range b.items {
			until := p.deadline
			if last := p.since.Add(resendFor); p.unknown && !b.inFlight && last.Before(until) {
				until = last
			}
			switch {
			case p.ended:
			case !p.deadline.After(now):
				s.giveUpLocked(p, context.DeadlineExceeded)
			case !b.inFlight && p.mayBeForgotten(now):
				s.giveUpLocked(p, errForgotten)
			case next.IsZero() || until.Before(next):
				next = until
			}
		}
	}
	if !next.IsZero() {
		s.armTimerLocked(next)
	}
}
