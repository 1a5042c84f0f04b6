package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// sharedSender returns the sender that all calls of Client.Send to the mailbox share.
func (b *mailbox) sharedSender() *Sender {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.sender == nil {
		b.sender = newSender(b.c, b)
		b.sender.order.concurrent = true
	}
	return b.sender
}

// takeSealer returns a sealer that no message is using. A new one for each would have nodes remember as many producers.
func (b *mailbox) takeSealer() (s *sealer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := len(b.sealers); n > 0 {
		s, b.sealers = b.sealers[n-1], b.sealers[:n-1]
		return s
	}
	s = &sealer{c: b.c}
	rand.Read(s.producer[:])
	return s
}

func (b *mailbox) returnSealer(s *sealer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sealers = append(b.sealers, s)
}

// noteTimes completes the result of a stored message that has options, and warns if it expires sooner than its sender
// is likely to expect.
func (b *mailbox) noteTimes(p *Pending) {
	o := p.extra
	if o.piece || p.sent.Duplicate || o.life == 0 && o.due == 0 {
		return
	}
	ttl := p.session.storedTTL
	if o.life > ttl {
		b.c.warn(b.name, "the message expires after the mailbox's TTL of %s, not after the requested %s. Ask the "+
			"mailbox owner to set a longer TTL", formatDuration(ttl), formatDuration(o.life))
	} else if o.life > 0 {
		ttl = o.life
	}
	if o.due == 0 {
		return
	}
	p.sent.Due = transport.TimeOf(o.due)
	left := ttl - o.dueIn
	p.sent.ExpiresSoon = left < min(littleTTL, ttl/littleTTLPart)
	if p.sent.ExpiresSoon {
		b.c.warn(b.name, "the message expires %s after it is due, because its TTL of %s counts from the send. "+
			"If receivers may need longer, choose a shorter delay or a longer TTL",
			formatDuration(left), formatDuration(ttl))
	}
}

// A delay leaves little of a TTL if it leaves less than a day, and also less than a quarter.
const (
	littleTTL     = 24 * time.Hour
	littleTTLPart = 4
)

// formatDuration writes a time to the minute, and in days if it is a whole number of them.
func formatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	d = d.Round(time.Minute)
	switch {
	case d < time.Minute:
		return "less than a minute"
	case d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d < time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
}

// pull makes one request, which waits for messages until the given time at most. no says why messages that arrived are
// not shown.
func (b *mailbox) pull(ctx context.Context, o *receiveOptions, until time.Time,
) (ms []*Message, no *Error, err error) {
	var parts []*delivery
	var r *reader
	var why Empty
	attempt, tried := newID(), false
	inParts := !o.sqs && o.max > 1 && b.isPulledQuickly()
	err = b.c.retry(ctx, func(ctx context.Context) (err error) {
		if r, err = b.readerForReceive(ctx); err != nil {
			return err
		}
		stop := o.stop
		if o.isStopped() {
			if !tried || o.attemptID != "" {
				return nil
			}
			// The lost reply may have had messages, and nobody else can repeat this attempt to get them.
			stop, until = nil, time.Now()
		}
		tried = true
		r.expired, r.large, r.receipts = o.expired, o.large, o.receipts
		low, high, _ := r.keys.Epochs()
		m := &wire.Pull{
			Mailbox: r.known.Ref, Attempt: attempt, Receiver: b.c.receiver, EpochLow: low, EpochHigh: high,
			LeaseMillis: leaseMillis(o.lease),
			MaxMessages: uint32(min(max(o.max, 1), wire.BatchItems)),
			MaxBytes:    uint32(min(max(o.bytes, 1), wire.CreditBytes)),
			WaitMillis:  uint32(min(waitMillis(time.Until(until)), int64(b.c.limits().WaitMillis))),
		}
		if o.sqs {
			o.addSQSRules(m)
		} else if o.perKey > 1 {
			m.SetPerKey(o.perKey)
		}
		if o.receipts {
			m.SetReceipts()
		}
		if o.route != (wire.ReplyRoute{}) {
			m.SetReplyRoute(o.route)
		}
		if inParts {
			m.SetParts()
		}
		parts, why, err = b.pullOnce(ctx, r.known, m, stop)
		return b.retryIfGone(err, r.known.Ref)
	})
	if o.why != nil {
		*o.why = why
	}
	if err != nil {
		return nil, nil, err
	}
	ms, no = r.openPulled(ctx, parts, o.sqs)
	if len(ms) > 0 {
		b.pulledAt.Store(time.Now().UnixNano())
	}
	return ms, no, nil
}

// isPulledQuickly reports whether the program has come back for more messages so soon that it can handle a larger
// lease in time. A node knows only the speed of the whole connection.
func (b *mailbox) isPulledQuickly() bool {
	return time.Since(time.Unix(0, b.pulledAt.Load())).Abs() < quickPull
}

const quickPull = 250 * time.Millisecond

// retryIfGone makes err retryable if the mailbox was deleted and perhaps created again, so that the next attempt looks
// its name up again. The lookup checks that the owner is the same.
func (b *mailbox) retryIfGone(err error, ref wire.MailboxRef) error {
	if !errs.Is(err, CodeMailboxGone) || b.cachedView().Ref != ref {
		return err
	}
	b.markOutdated(ref)
	e := *errs.As(err)
	e.Retryable = true
	return &e
}

// pullOnce makes one pull on one connection. It returns a delivery for each frame that has messages. stop ends
// the pull's wait, and may be nil.
func (b *mailbox) pullOnce(ctx context.Context, known *resolved, m *wire.Pull, stop <-chan struct{},
) ([]*delivery, Empty, error) {
	c := b.c
	group := c.transport.KnownGroup(b.slot)
	conn, err := b.connectLeader(ctx, known)
	if err != nil {
		return nil, 0, err
	}
	rules, _ := m.SQSRules()
	p := &pullCall{
		Call: transport.NewCall(m), c: c, named: rules.NamedAttempt, inParts: m.Parts(), began: time.Now(),
		stop: stop, ended: ctx.Done(),
	}
	if !conn.Enqueue(p) {
		return nil, 0, errs.Unreachable(errs.ErrNotSent, "the connection to node %s was closed", conn.Node)
	}
	select {
	case <-p.Done:
	case <-stop:
		conn.Enqueue(endWaitNote{p})
	case <-ctx.Done():
		conn.Enqueue(endWaitNote{p})
	}
	select {
	case <-p.Done:
	case <-ctx.Done():
		p.abandon()
		return nil, 0, errs.Ended(context.Cause(ctx), nil, false)
	}
	if errors.Is(p.Err, errPullUnwanted) {
		if ctx.Err() != nil {
			return nil, 0, errs.Ended(context.Cause(ctx), nil, false)
		}
		return nil, 0, nil
	}
	if p.malformed != nil {
		return nil, 0, &Error{Code: CodeInternal, Outcome: Definite, Err: p.malformed}
	}
	if p.hasDelivered() {
		return p.parts, p.why, nil
	}
	err = p.Result(&wire.Deliver{})
	c.transport.NoteRoute(group, conn, err)
	return nil, 0, err
}

// waitMillis returns a duration in milliseconds, rounded up. If it rounded down, a wait of less than a millisecond
// would be 0, and Receive would ask again and again until its time is up.
func waitMillis(d time.Duration) int64 {
	return int64((max(d, 0) + time.Millisecond - 1) / time.Millisecond)
}

// reader returns the reader of the mailbox. The owner's key comes from the key record, which is checked against the
// pins.
func (b *mailbox) reader(ctx context.Context) (*reader, error) {
	for {
		id := b.c.identity()
		if r, err := b.prepareReader(ctx); id == b.c.identity() {
			return r, err
		}
	}
}

// prepareReader renews the mailbox's keys if they are due, checks that the client owns them, and returns a reader with
// the private keys.
func (b *mailbox) prepareReader(ctx context.Context) (*reader, error) {
	if err := b.c.checkCanReceive(); err != nil {
		return nil, err
	}
	known, err := b.keys.RenewIfDue(ctx)
	if err != nil {
		return nil, b.c.explainDenial(b.name, wire.ActionReceive, err)
	}
	if err := b.c.transport.RequireOrganisation(ctx); err != nil {
		return nil, err
	}
	if known.Behind && !known.Newest.SameOwner(known.Record) {
		b.markOutdated(known.Ref)
		return nil, known.Newest.AwaitsOwner()
	}
	if known.Record != nil && known.Owner == b.c.Principal() && !b.keys.Owns(known) {
		e := errs.New(CodeNoKey, nil, "the mailbox's keys were created by another identity with the same name")
		e.Hint = newestKeyHint
		if b.c.self.IsFormerKey(known.Record.Owner().Key) {
			e.Hint = reclaimHint
		}
		return nil, e
	}
	if b.c.self.IsNamesake(known.Signer) {
		return nil, known.Signer.Namesake()
	}
	keys, err := b.keys.CachedRing(known)
	if err != nil {
		return nil, errs.New(CodeConfig, err, "")
	}
	if _, _, ok := keys.Epochs(); !ok || known.Record == nil {
		e := missingKeysError(known)
		if b.keys.Owns(known) {
			e.Hint = "Copy the keyring directory from the host that has it. If no host has it, create new keys: " +
				"sealmq mailbox set " + b.name + " keys=cluster"
		}
		return nil, e
	}
	b.noteReceiving(known)
	return newReader(b, known, keys), nil
}

// readerForReceive is like reader, for a call that receives from the mailbox by its name. If the client lacks both the
// keys and the permission to receive, the error names the permission. A pull for an unused key epoch finds that out.
func (b *mailbox) readerForReceive(ctx context.Context) (*reader, error) {
	r, err := b.reader(ctx)
	known := b.cachedView()
	if !errs.Is(err, CodeNoKey) || known == nil || known.Owner == b.c.Principal() {
		return r, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	probe := &wire.Pull{
		Mailbox: known.Ref, Attempt: newID(), Receiver: newID(), EpochLow: math.MaxUint32, EpochHigh: math.MaxUint32,
		MaxMessages: 1, MaxBytes: 1,
	}
	if _, _, denied := b.pullOnce(ctx, known, probe, nil); errs.Is(denied, CodePermissionDenied) {
		e := *errs.As(b.c.explainDenial(b.name, wire.ActionReceive, denied))
		e.Hint = onlyOwnerHint(known.Owner) // a grant would not help
		return nil, &e
	}
	return nil, err
}

// replyWaiters holds the calls of Request that wait for replies in one mailbox.
type replyWaiters struct {
	mu       sync.Mutex
	waiting  map[string]chan *Message // by correlation; nil while nothing receives
	troubled error                    // what went wrong in receiving since the last answer
}

// removeWaiter ends the wait for a reply, and returns its channel. It returns nil if nobody waits for that correlation
// ID.
func (a *replyWaiters) removeWaiter(correlation []byte) chan<- *Message {
	a.mu.Lock()
	defer a.mu.Unlock()
	answer := a.waiting[string(correlation)]
	delete(a.waiting, string(correlation))
	return answer
}

// noteReceive notes how receiving went, and reports whether somebody still waits.
func (a *replyWaiters) noteReceive(received bool, err error) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if received || err != nil {
		a.troubled = err
	}
	if len(a.waiting) == 0 {
		a.waiting = nil
	}
	return a.waiting != nil
}

// timeoutError returns the error of a request whose time is up.
func (a *replyWaiters) timeoutError(cause error) error {
	e := errs.Ended(cause, nil, true)
	e.Detail = "the request was stored, but no reply arrived"
	e.Hint = "Check that the receiver is running and has permission to send to the reply mailbox"
	a.mu.Lock()
	defer a.mu.Unlock()
	if errs.Is(a.troubled, CodeTooLarge) {
		e.Hint = "A large message arrived in the reply mailbox. " + noLargeAnswers
	} else if a.troubled != nil {
		e.Hint = "Receiving replies failed with " + a.troubled.Error()
	}
	return e
}

// expectReply returns the channel on which the reply with a correlation ID will arrive. It starts to receive replies if
// no other call waits.
func (b *mailbox) expectReply(correlation []byte) <-chan *Message {
	a, answer := &b.answers, make(chan *Message, 1)
	a.mu.Lock()
	first := a.waiting == nil
	if first {
		a.waiting, a.troubled = map[string]chan *Message{}, nil
	}
	a.waiting[string(correlation)] = answer
	a.mu.Unlock()
	if first {
		b.c.transport.Go(b.receiveReplies)
	}
	return answer
}

// receiveReplies receives from the mailbox while calls of Request wait, and hands each its reply. No error ends it,
// because the error may be about a stranger's message.
func (b *mailbox) receiveReplies() {
	c := b.c
	routed := receiveFunc(func(o *receiveOptions) { o.route = c.replyRoute() })
	for c.ctx.Err() == nil {
		messages, err := c.receive(c.ctx, b.name, Max(256), Wait(2*time.Second), Lease(answerLease), routed)
		for _, m := range messages {
			if answer := b.answers.removeWaiter(m.Correlation); answer != nil {
				answer <- m
			} else {
				c.passOnReply(m)
			}
		}
		if !b.answers.noteReceive(len(messages) > 0, err) {
			return
		}
		if err != nil {
			beat.Sleep(c.ctx, pace.BackoffMost)
		}
	}
}
