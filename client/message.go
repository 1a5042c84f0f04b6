package client

import (
	"bytes"
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/wire"
)

// Values of [Message.Trust].
const (
	// TrustPinned means that the sender's key is the one that was pinned under its name before.
	TrustPinned = pinstore.TrustPinned
	// TrustNew means that the sender's name is not pinned yet. Acknowledging the message pins it.
	TrustNew = pinstore.TrustNew
	// TrustFormer means that the sender's key was valid when the message was stored, and has since been replaced, or
	// has lost the organisation's signature. If the key was stolen, the message may be forged.
	TrustFormer = pinstore.TrustFormer
)

// Message is a received and decrypted message.
type Message struct {
	// The following fields come from the sender and are authenticated end to end.
	Mailbox      string
	ID           MessageID // identical for one sender's sends with the same [Key]; the key is not revealed
	Sender       string    // the name of the sender's identity
	SenderKey    [32]byte
	Trust        string // how the sender was verified: TrustPinned, TrustNew or TrustFormer
	Signed       bool   // the sender's organisation signs its name at present, and it is not retired or blocked
	SentAt       time.Time
	Body         []byte // nil for a large message; see [Large]
	ContentType  string
	ReplyTo      string
	Correlation  []byte
	TraceContext []byte    // the envelope's trace field, if the sender has set it; this client uses Headers
	Headers      Headers   // nil if there are none
	Expires      time.Time // the sealed expiry time, or the nodes' earlier one; it can have passed after a requeue

	// The following fields are reported by the nodes, and the client cannot verify them.
	Seq     uint64 // sequence number in the mailbox
	Attempt int    // number of deliveries, this one included
	// Failures is the number of earlier failures of this message. It excludes deliveries that ended with [NotNow] and
	// crashes that another message may have caused. LastTry reports that one more failure moves the message to the
	// dead-letter queue.
	Failures int
	LastTry  bool
	// AfterGap reports that the cluster has removed at least one message that preceded this one in its ordering key or
	// strict mailbox, and that nobody had acknowledged.
	AfterGap bool
	// Priority is the priority that the sender chose. Unlike the fields around it, it is authenticated end to end.
	Priority Priority
	StoredAt time.Time
	// FirstReceived is when a receiver with [SQSRules] first got the message. It is zero if none has.
	FirstReceived time.Time
	// Principal is the name in the sender's TLS certificate. It is empty if the message was imported, or was stored
	// without it.
	Principal string

	delays     failureDelays    // the backoff of its mailbox
	counted    bool             // the node has said Failures
	subscribed bool             // a subscription keeps the lease, even through an outage
	stranger   bool             // the sender is not pinned
	ordered    bool             // see OrderKeyHash
	orderHash  [8]byte          // likewise
	mark       sealMark         // see Digest
	session    *acceptedSession // nil unless the message was received
	replyKey   *[32]byte        // see ReplyToOther
	token      [16]byte         // see InboxToken
	inboxTag   [16]byte         // see InboxTag
	large      *largeBody
	owed       *owedReceipt // nil unless the sender has asked for a receipt
	receipt    *Receipt     // what the message stands for, if it was received as a receipt

	c          *Client
	lease      atomic.Pointer[lease]
	decided    atomic.Bool             // the program has acked or nacked it, or its handler has returned
	confirmed  atomic.Bool             // the program has acked it, and the cluster has confirmed that
	unanswered atomic.Bool             // the program's last ack or nack has failed in an outage
	nacked     atomic.Pointer[verdict] // how, if it was a nack

	steps atomic.Pointer[sync.Map] // see step.completed
}

// RetryDelay returns how long the message would wait if it failed now. That is its mailbox's backoff with a random
// jitter, so two calls may differ.
func (m *Message) RetryDelay() time.Duration { return m.delays.delayAfter(m.backoffCount()) }

// backoffCount returns what the delay after a failure goes by: the failures with this one, or else the deliveries.
func (m *Message) backoffCount() int {
	if m.counted {
		return m.Failures + 1
	}
	return m.Attempt
}

// lease is the right to the messages of one delivery until the lease ends.
type lease struct {
	mailbox wire.MailboxRef
	id      [8]byte
	length  atomic.Int64 // in nanoseconds, from when it was given or last extended
	endsAt  atomic.Int64 // unix nanoseconds, on this clock

	incarnation uint64   // of the node that gave it
	rig         *rig.Rig // that of the client
}

func (l *lease) deadline() time.Time { return time.Unix(0, l.endsAt.Load()) }

// duration returns the full length of the lease when it was given or last extended.
func (l *lease) duration() time.Duration { return time.Duration(l.length.Load()) }

// noteExtension notes that the lease lasts for left from now.
func (l *lease) noteExtension(left time.Duration) {
	l.length.Store(int64(left))
	l.endsAt.Store(l.rig.Now().Add(left).UnixNano())
}

// clone returns the lease for a message that will end at another time than the rest of its delivery.
func (l *lease) clone() *lease {
	own := &lease{mailbox: l.mailbox, id: l.id, incarnation: l.incarnation, rig: l.rig}
	own.length.Store(l.length.Load())
	own.endsAt.Store(l.endsAt.Load())
	return own
}

// Handle returns the message's handle, which is like a receipt handle in SQS. Another process of the same principal can
// use it to settle the message; see [Client.Handles]. If that process shares this client's pins, its ack also pins a
// new sender. For such a sender, Handle waits while another process has locked the pins, until the lease ends.
func (m *Message) Handle() string {
	if !m.hasLease() {
		return ""
	}
	handle := m.encodeHandle()
	m.holdSenderWhileLeased(handle)
	return handle
}

// HandleContext is like [Message.Handle], but fails if the pins are still locked when ctx ends. After it has succeeded,
// Handle does not wait.
func (m *Message) HandleContext(ctx context.Context) (string, error) {
	if err := m.checkUsable(ctx); err != nil {
		return "", err
	}
	handle := m.encodeHandle()
	if err := m.holdSender(ctx, handle); err != nil {
		return "", err
	}
	return handle, nil
}

func (m *Message) encodeHandle() string {
	l := m.lease.Load()
	handle := wire.EncodeHandle(wire.Handle{
		Incarnation: l.incarnation, Mailbox: l.mailbox, Lease: l.id, Seq: m.Seq,
	})
	return wire.JoinHandle(handle, m.Digest())
}

// LeaseEnds returns the time at which the message's lease (visibility timeout) expires. After that time, the message
// can be redelivered to another receiver, unless it was settled or its lease was extended.
func (m *Message) LeaseEnds() time.Time {
	if !m.hasLease() {
		return time.Time{}
	}
	return m.lease.Load().deadline()
}

// Ack acknowledges the message, which deletes it from the mailbox. [CodeLeaseLost] means that the lease had already
// expired and the message may be redelivered. Ack first pins a new sender, and fails if another process keeps the pins
// locked until ctx ends.
//
// If the sender has asked for a receipt and the mailbox has [SignedReceiptsSetting], Ack signs the receipt. For a large
// message, it does so only if the body was read to its end.
func (m *Message) Ack(ctx context.Context) error {
	if err := m.checkUsable(ctx); err != nil {
		return err
	}
	return m.traceSettling(ctx, OperationAck, func() error { return m.ack(ctx) })
}

// ack pins a new sender, signs the receipt if one is owed, and acknowledges the message.
func (m *Message) ack(ctx context.Context) error {
	if err := m.pinSender(ctx); err != nil {
		return err
	}
	m.signReceipt(ctx)
	m.decided.Store(true)
	return m.settle(ctx, verdict{kind: verdictAck}, nil)
}

// Nack returns the message to the mailbox. Without options, the message is available for redelivery immediately and no
// failure is counted. See [Delay], [Fail], [Final], [Release] and [Cause].
func (m *Message) Nack(ctx context.Context, opts ...NackOption) error {
	if err := m.checkUsable(ctx); err != nil {
		return err
	}
	v := nackOf(wire.NackRetry, opts).withBackoff(m.RetryDelay())
	return m.traceSettling(ctx, OperationNack, func() error { return m.nack(ctx, v, nil) })
}

// nack returns the message to its mailbox with the verdict v. cause, which may be nil, is sealed as its last error.
func (m *Message) nack(ctx context.Context, v verdict, cause error) error {
	v = m.sealCause(v, cause)
	m.nacked.Store(&v)
	m.decided.Store(true)
	return m.settle(ctx, v, cause)
}

// Extend sets the message's lease (visibility timeout) to expire d from now. d is clamped to the range from [MinLease]
// to [MaxLease], and 0 selects the mailbox's default. Other messages of the same delivery are not affected.
func (m *Message) Extend(ctx context.Context, d time.Duration) error {
	return m.extend(ctx, verdict{kind: verdictExtend, leaseMillis: leaseMillis(d)})
}

// extend extends the lease of this message alone, and waits for the answer.
func (m *Message) extend(ctx context.Context, v verdict) error {
	if err := m.checkUsable(ctx); err != nil {
		return err
	}
	shared := m.lease.Load()
	m.lease.CompareAndSwap(shared, shared.clone())
	return m.settle(ctx, v, nil)
}

// settle sends a verdict and waits for the answer. cause is the error that has led to it, if one has.
func (m *Message) settle(ctx context.Context, v verdict, cause error) error {
	if m.c.recorder != nil {
		return m.c.recorder.settle(m, v)
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	result := make(chan error, 1)
	l := m.lease.Load()
	op := settleOp{seq: m.Seq, lease: l, then: func(err error) {
		if v.kind == verdictAck {
			m.noteAckResult(err)
		}
		result <- err
	}}
	op.receipt = m.signedReceipt()
	if v.kind == verdictNack {
		op.died = func() { m.c.reportDeadLetter(m.Mailbox, m.Seq, m, cause) }
	}
	m.c.queueVerdict(settleKey{l.mailbox, l.id, v}, op)
	var err error
	select {
	case err = <-result:
	case <-ctx.Done():
		err = errs.Ended(context.Cause(ctx), nil, true)
	}
	if v.kind != verdictExtend {
		m.unanswered.Store(IsOutage(err))
	}
	return err
}

// noteAckResult records the result of an ack that the program has made itself.
func (m *Message) noteAckResult(err error) {
	if err == nil {
		m.confirmed.Store(true)
	} else if errs.Is(err, CodePredecessorFailed) {
		m.decided.Store(false) // it is still leased, so a handler's result must settle it
	}
}

// hasLease reports whether m, which may be nil, has a lease to settle.
func (m *Message) hasLease() bool { return m != nil && m.lease.Load() != nil }

// checkUsable returns an error if the message has no lease or ctx is nil.
func (m *Message) checkUsable(ctx context.Context) error {
	switch {
	case !m.hasLease() && m != nil && m.session != nil:
		return errs.New(CodeConfig, nil, "the message was read with Peek or Replay, and has no lease")
	case !m.hasLease():
		e := errs.New(CodeConfig, nil, "the message was not received from a mailbox")
		e.Hint = "To test a handler with a message that you created, call it through handlertest.Handle"
		return e
	case ctx == nil:
		return errs.NoContext()
	}
	return nil
}

// MinLease and MaxLease are the minimum and maximum lease, 1 s and 12 h. Other values are clamped to this range.
const (
	MinLease = wire.LeaseMinMillis * time.Millisecond
	MaxLease = wire.LeaseMaxMillis * time.Millisecond
)

// leaseMillis returns a lease as requests carry it.
func leaseMillis(d time.Duration) uint32 {
	if d <= 0 {
		return 0
	}
	return uint32(min(max(d.Milliseconds(), wire.LeaseMinMillis), wire.LeaseMaxMillis))
}

// Reply sends a reply to the mailbox in m.ReplyTo, using the [Answering] option. The reply's correlation ID is
// m.Correlation, or m.ID if m.Correlation is empty. The body is limited to 1 MiB.
func (m *Message) Reply(ctx context.Context, body []byte, opts ...SendOption) (Sent, error) {
	if err := m.checkUsable(ctx); err != nil {
		return Sent{}, err
	}
	if m.ReplyTo == "" {
		return Sent{}, errs.New(CodeBadRequest, nil, "cannot reply: the message has no reply-to mailbox")
	}
	correlation := m.Correlation
	if len(correlation) == 0 {
		correlation = m.ID[:]
	}
	opts = append([]SendOption{Answering(m), Correlation(correlation)}, opts...)
	if m.c.recorder != nil {
		return m.c.recorder.reply(m, body, opts)
	}
	sent, err := m.c.Send(ctx, m.ReplyTo, body, opts...)
	if limit := int(m.c.limits().BodyBytes); errs.Is(err, CodeTooLarge) && len(body) > limit {
		err = answerTooLarge(len(body), limit)
	}
	return sent, err
}

// ReplyKey returns the public identity key that must own the mailbox in ReplyTo. Pass it to [ReplyToOther] when you
// forward the message.
func (m *Message) ReplyKey() [32]byte {
	switch {
	case m == nil:
		return [32]byte{}
	case m.replyKey != nil:
		return *m.replyKey
	}
	return m.SenderKey
}

// replyOwner returns the identity that must own the mailbox to which a reply is sent.
func (m *Message) replyOwner() *pinstore.Expected {
	return &pinstore.Expected{Name: m.Sender, Key: new(m.ReplyKey())}
}

// askers remembers who was first to name a mailbox for answers, for programs that answer with a plain Send.
type askers struct {
	mu         sync.Mutex
	young, old map[string]*pinstore.Expected
}

// noteSender records the sender of m as the expected owner of its reply mailbox, unless another sender was first. It
// costs nothing while the messages of a session name the same mailbox.
func (a *askers) noteSender(m *Message, s *acceptedSession) {
	if last := s.replyTo.Load(); last != nil && *last == m.ReplyTo {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.young == nil || len(a.young) >= maxMailboxes/2 {
		a.young, a.old = map[string]*pinstore.Expected{}, a.young
	}
	if a.young[m.ReplyTo] == nil {
		a.young[m.ReplyTo] = m.replyOwner()
	}
	s.replyTo.Store(new(m.ReplyTo))
}

// findOwner returns the identity that first named a mailbox for replies, or nil.
func (a *askers) findOwner(mailbox string) *pinstore.Expected {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e := a.old[mailbox]; e != nil {
		return e
	}
	return a.young[mailbox]
}

// IsLarge reports whether this is a large message. If so, Body is nil and you must read the body with [Message.Open].
func (m *Message) IsLarge() bool { return m.large != nil }

// Size returns the length of the body in bytes, including for a large message. Check it before you read a body into
// memory.
func (m *Message) Size() int64 {
	if m.large != nil {
		return m.large.size
	}
	return int64(len(m.Body))
}

// Open returns a reader for the body of any message, large or not. Read the body before you acknowledge the message,
// and close the reader.
//
// A large body is streamed from the cluster, with only a few pieces in memory at a time. The lease is extended until
// the reader is closed or ctx is done. The body is complete only if the reader returns io.EOF. After any other error,
// discard what you have read.
//
// After [CodeBadSeal], the message moves to the dead-letter queue. The same happens after [CodeNoKey], unless another
// host may have the key. In that case, a failure is counted and the message is retried later.
//
// A message from [Client.Peek] or [Client.Replay] has no lease, and reading it changes nothing. If the message leaves
// its mailbox meanwhile, the reader fails with [CodePositionGone].
func (m *Message) Open(ctx context.Context) io.ReadCloser {
	if m.large == nil {
		return io.NopCloser(bytes.NewReader(m.Body))
	}
	if m.c.recorder != nil {
		return io.NopCloser(bytes.NewReader(m.c.recorder.large))
	}
	d := &download{m: m}
	if m.owed != nil {
		d.hash = envelope.NewBodyHash()
	}
	d.ctx, d.stop = context.WithCancel(ctx)
	d.pieces = m.large.newReader(d.nextPiece)
	d.pieces.newerKeys = func() (*keystore.Ring, error) {
		ctx, stop := pace.WithDeadline(d.ctx)
		defer stop()
		return m.large.reader.box.keys.LoadRecentRing(ctx)
	}
	if m.hasLease() {
		m.c.transport.Go(d.keepLease)
	}
	return d
}
