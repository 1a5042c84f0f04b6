package client

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// SubscribeOption is an option of [Client.Subscribe].
type SubscribeOption interface{ subscribe(*subscribeOptions) }

type subscribeOptions struct {
	concurrency int
	messages    int
	bytes       int
	lease       time.Duration
	onError     func(error)
	expired     bool
}

type subscribeFunc func(*subscribeOptions)

func (f subscribeFunc) subscribe(o *subscribeOptions) { f(o) }

func (l LeaseOption) subscribe(o *subscribeOptions) { o.lease = time.Duration(l) }

func (ExpiredOption) subscribe(o *subscribeOptions) { o.expired = true }

// Concurrency sets how many handlers run at once, 1 unless set. With 1, messages are handled in the order of their
// delivery.
func Concurrency(n int) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.concurrency = max(n, 1) })
}

// Prefetch limits how many messages, and how many sealed bytes, are delivered before they are handled: 256 and 8 MiB
// unless set. Messages that wait here are leased, and no other receiver gets them.
func Prefetch(messages, bytes int) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.messages, o.bytes = max(messages, 1), max(bytes, 1) })
}

// OnError calls f for everything that goes wrong without ending the subscription: an error of a handler, a message that
// cannot be shown, a lost lease. f is called from several goroutines and must not block.
func OnError(f func(error)) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.onError = f })
}

// Handler handles one message. If it returns nil, the message is acked and gone; after an error it is delivered again
// later, see [Client.Subscribe]. The context ends with the subscription, or when the lease of the message is lost. A
// handler may also ack or nack the message itself.
type Handler func(ctx context.Context, m *Message) error

// Subscribe calls handle for each message of a mailbox until ctx ends. It survives lost connections and changes of
// leaders, and it extends the leases of messages that wait or are being handled. When ctx ends, it waits for running
// handlers, acks what they finished, gives back the rest, and returns nil.
//
// If a handler returns an error, its message comes again after 1 s, then 2 s, 4 s and so on up to 5 min, less up to a
// quarter at random. Each time counts as a failure, and after 20 failures, or as many as the mailbox is set to, the
// message is dead: nobody gets it any more. For another delay, return an error made by [NackWith] or call
// [Message.Nack].
//
// A handler that panics fails its message, too, and ends the subscription with [CodePanic]. Messages that cannot be
// shown go back to the mailbox; see [Client.Receive] and [OnError].
func (c *Client) Subscribe(ctx context.Context, mailbox string, handle Handler, opts ...SubscribeOption) error {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return err
	}
	s := newSubscription(c, box, handle)
	for _, option := range opts {
		option.subscribe(&s.opts)
	}
	return s.run(ctx)
}

// subscription is a running call of Subscribe.
type subscription struct {
	c        *Client
	box      *mailbox
	handle   Handler
	opts     subscribeOptions
	receiver [16]byte // its own id, so that after a reconnect it gets back its own leases only

	handling   context.Context // the context of the handlers
	stop       context.CancelFunc
	workers    sync.WaitGroup
	terminated chan error    // the first reason to end that is not the context
	leased     chan struct{} // gets a signal when something was delivered

	mu       sync.Mutex
	wake     *sync.Cond // wakes the workers, and drain when no verdict is on its way any more
	verdicts int        // number of verdicts on their way
	reader   *reader
	queue    []*incoming          // delivered, waiting for a worker, oldest first
	held     map[uint64]*incoming // by sequence number: waiting, handled, or with a verdict on its way
	closing  bool
	stream   *stream // nil while there is none
	credit   credit  // to give back to the node
	given    credit  // a full window
}

type credit struct{ messages, bytes uint32 }

// incoming is a message that was delivered.
type incoming struct {
	d       *delivery
	i       int
	seq     uint64
	bytes   uint32
	lease   *lease             // the newest lease
	message *Message           // once it is opened
	cancel  context.CancelFunc // of its handler
	decided bool               // its verdict is on its way
	acked   bool               // the verdict is an ack
	lost    bool               // another receiver has it, or will
}

func newSubscription(c *Client, box *mailbox, handle Handler) *subscription {
	s := &subscription{
		c: c, box: box, handle: handle, receiver: newID(), held: map[uint64]*incoming{},
		terminated: make(chan error, 1), leased: make(chan struct{}, 1),
		opts: subscribeOptions{concurrency: 1, messages: 256, bytes: 8 << 20, onError: func(error) {}},
	}
	s.wake = sync.NewCond(&s.mu)
	return s
}

func (s *subscription) run(ctx context.Context) error {
	s.given = credit{
		messages: uint32(min(s.opts.messages, wire.CreditMessages)),
		bytes:    uint32(min(max(s.opts.bytes, wire.SealedBytes), wire.CreditBytes)),
	}
	s.handling, s.stop = context.WithCancel(ctx)
	defer s.stop()
	for range s.opts.concurrency {
		s.workers.Go(s.work)
	}
	leases := make(chan struct{})
	var keeping sync.WaitGroup
	keeping.Go(func() { s.keepLeases(leases) })
	err := s.stay(ctx)
	s.drain()
	close(leases)
	keeping.Wait()
	return err
}

// stay keeps the subscription on a connection until ctx ends or the subscription fails for good.
func (s *subscription) stay(ctx context.Context) error {
	var wait backoff
	for {
		select {
		case err := <-s.terminated:
			return err
		default:
		}
		a, err := s.openStream(ctx)
		if err == nil {
			var lasted bool
			if lasted, err = s.await(ctx, a); lasted {
				wait = backoff{}
			}
		}
		if err == nil || ctx.Err() != nil {
			return nil
		}
		e := asError(err)
		if !e.Retryable {
			return e
		}
		s.c.log.Info("subscription interrupted", "error", nameless(e))
		hinted := e.failure != nil && e.failure.Leader.Node != "" && wait.attempts == 0
		if pause := wait.next(e.RetryAfter); !hinted && !sleep(ctx, pause) {
			return nil
		}
		if s.c.ctx.Err() != nil {
			return definite(CodeClosed, errClosed, "")
		}
	}
}

// await waits until the stream ends. A nil error means that ctx ended. lasted says that it worked for a
// while.
func (s *subscription) await(ctx context.Context, a *stream) (lasted bool, err error) {
	began := time.Now()
	look := time.NewTicker(keysLookFor * 5)
	defer look.Stop()
	looked := make(chan struct{}, 1)
	looked <- struct{}{}
	for {
		select {
		case <-ctx.Done():
			return true, nil
		case err := <-s.terminated:
			return true, err
		case err := <-a.ended:
			s.dropStream(a)
			return time.Since(began) > 2*backoffMost, err
		case <-look.C:
			select {
			case <-looked:
				s.workers.Go(func() {
					s.look(a)
					looked <- struct{}{}
				})
			default: // the previous look is still running
			}
		}
	}
}

// look renews the mailbox's keys if they are due, and tells the node about new ones.
func (s *subscription) look(a *stream) {
	ctx, cancel := context.WithTimeout(s.handling, flightTimeout)
	defer cancel()
	if _, err := s.box.keep(ctx); err != nil && ctx.Err() == nil {
		s.opts.onError(err)
	}
	s.mu.Lock()
	r := s.reader
	s.mu.Unlock()
	next := r.refresh()
	if next == r {
		return
	}
	s.mu.Lock()
	s.reader = next
	s.mu.Unlock()
	s.giveCredit(a, true)
}

// deliver queues the messages of a delivery for the workers. It is called by the connection's reader.
func (s *subscription) deliver(a *stream, d *delivery) {
	s.c.learnSessions(d)
	s.mu.Lock()
	if s.closing {
		s.mu.Unlock()
		s.giveBackAll(d)
		return
	}
	n := len(d.Items)
	var handled []*incoming
	for i := range n {
		in := &incoming{d: d, i: i, seq: d.Items[i].Seq, bytes: uint32(len(d.Items[i].Sealed)), lease: d.lease}
		known := s.held[in.seq]
		switch {
		case known == nil || known.decided && !known.acked:
			s.held[in.seq] = in
			s.queue = append(s.queue, in)
			s.wake.Signal()
			continue
		case known.decided:
			// The message was handled, but its ack did not arrive under the previous lease. Ack it again.
			s.held[in.seq] = in
			handled = append(handled, in)
		default:
			// The message is already here, waiting or being handled. Only its lease is new.
			known.lease = d.lease
			if known.message != nil {
				known.message.lease.Store(d.lease)
			}
		}
		s.credit.messages++
		s.credit.bytes += in.bytes
		d.opened()
	}
	s.mu.Unlock()
	for _, in := range handled {
		s.decide(in, verdict{kind: verdictAck})
	}
	select {
	case s.leased <- struct{}{}:
	default:
	}
	s.giveCredit(a, false)
}

// giveBackAll releases messages that no handler will get.
func (s *subscription) giveBackAll(d *delivery) {
	l, n := d.lease, len(d.Items)
	for i := range n {
		seq := d.Items[i].Seq
		d.opened()
		s.begin()
		s.c.settle(settleKey{l.mailbox, l.id, verdict{kind: verdictNack, nack: wire.NackRelease}},
			settleOp{seq: seq, then: func(error) { s.decided(nil) }})
	}
}

// begin counts a verdict that is on its way.
func (s *subscription) begin() {
	s.mu.Lock()
	s.verdicts++
	s.mu.Unlock()
}

// decided notes that a verdict has arrived. in is nil if the message was never queued.
func (s *subscription) decided(in *incoming) {
	s.mu.Lock()
	if in != nil && s.held[in.seq] == in {
		delete(s.held, in.seq)
	}
	if s.verdicts--; s.verdicts == 0 {
		s.wake.Broadcast()
	}
	s.mu.Unlock()
}

// done forgets a message. The node may deliver it again.
func (s *subscription) done(in *incoming) {
	s.mu.Lock()
	if s.held[in.seq] == in {
		delete(s.held, in.seq)
	}
	s.mu.Unlock()
}

// free gives back the credit of a message.
func (s *subscription) free(in *incoming) {
	s.mu.Lock()
	s.credit.messages++
	s.credit.bytes += in.bytes
	a := s.stream
	s.mu.Unlock()
	if a != nil {
		s.giveCredit(a, false)
	}
}

// drain ends the subscription: it stops deliveries, releases the messages that no handler has begun, and waits for
// running handlers and for verdicts on their way.
func (s *subscription) drain() {
	s.mu.Lock()
	s.closing = true
	a := s.stream
	unread := s.queue
	s.queue = nil
	s.wake.Broadcast()
	s.mu.Unlock()
	s.stop()
	if a != nil {
		s.unsubscribe(a)
	}
	for _, in := range unread {
		in.d.opened()
		s.decide(in, verdict{kind: verdictNack, nack: wire.NackRelease})
	}
	s.workers.Wait()
	s.mu.Lock()
	for s.verdicts > 0 {
		s.wake.Wait()
	}
	s.mu.Unlock()
}

// decide sends the verdict on a message.
func (s *subscription) decide(in *incoming, v verdict) {
	l := s.beginFor(in, v)
	s.c.settle(settleKey{l.mailbox, l.id, v}, settleOp{seq: in.seq, then: func(err error) {
		if err != nil {
			s.report("a message was not settled", in, err)
		}
		s.decided(in)
	}})
}

// beginFor counts the verdict on a message and returns the message's lease.
func (s *subscription) beginFor(in *incoming, v verdict) *lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.verdicts++
	in.decided, in.acked = true, v.kind == verdictAck
	return in.lease
}

// report logs an error that does not end the subscription, and passes it to OnError.
func (s *subscription) report(what string, in *incoming, err error) {
	s.c.log.Log(context.Background(), slog.LevelWarn, what, "seq", in.seq, "error", nameless(err))
	s.opts.onError(err)
}

// terminate ends the subscription with an error. Only the first error counts. No handler is called for another message.
func (s *subscription) terminate(err error) {
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()
	s.wake.Broadcast()
	select {
	case s.terminated <- err:
	default:
	}
}
