package client

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/wire"
)

// subscription is a running call of Subscribe, Work or WorkBatch. Only its stream knows what was subscribed to: all
// else finds the mailbox through the message.
type subscription struct {
	c           *Client
	box         *mailbox // nil with a pattern
	pattern     string
	handle      Handler
	handleBatch BatchHandler // instead of handle
	opts        subscribeOptions
	reporter    *reporter // nil if the program learns of failures in another way
	receiver    [16]byte  // its own id, so that after a reconnect it gets back its own leases only

	running   context.Context // ends when it takes no more messages
	stop      context.CancelFunc
	handling  context.Context // the context of the handlers
	interrupt context.CancelFunc
	abandoned atomic.Bool // it has stopped waiting for them

	active       atomic.Int32    // see countActiveWorkers
	inactive     <-chan struct{} // closed once no worker is active, or the call has returned
	noteInactive context.CancelFunc

	workers    sync.WaitGroup
	terminated chan error    // the first reason to end that is not the context
	shorter    chan struct{} // gets a signal when a lease is well below shortest
	stuck      chan struct{} // gets a signal when it is time to yield
	gathering  chan struct{} // full while a worker gathers a batch

	mu        sync.Mutex
	wake      sync.Cond             // wakes the workers
	settled   sync.Cond             // no verdict is on its way any more
	verdicts  int                   // number of verdicts on their way
	queue     []*incoming           // delivered, waiting for a worker, oldest first
	held      map[heldKey]*incoming // waiting, handled, or with a verdict on its way
	handled   []*incoming           // have come again, and only need another ack
	shortest  time.Duration         // the lease that keepLeases is prepared for
	window    window
	lanes     lanes
	isolation isolation
	begun     int  // messages that workers have taken from the queue and are not done with
	isolating bool // one of them is a suspect, and workers take no others
	closing   bool
	resumed   chan struct{} // nil unless it is paused; closed at the end of the pause
	drained   bool          // what is delivered from now on goes back at once
	stream    *stream       // nil while there is none
	feed      *feed         // in place of stream, with a pattern
}

// run starts the workers and keeps the subscription connected until ctx ends or it fails. It then drains it.
func (s *subscription) run(ctx context.Context) error {
	s.running, s.stop = context.WithCancel(ctx)
	if s.opts.graceful {
		ctx = context.WithoutCancel(ctx)
	}
	s.handling, s.interrupt = context.WithCancel(ctx)
	defer s.interrupt()
	defer context.AfterFunc(s.c.ctx, s.interrupt)() // a closed client can acknowledge nothing
	if s.c.opts.reporter != nil {
		s.reporter = s.c.opts.reporter
		defer s.c.transport.OnLostCluster(s.reporter.reportOutage)()
	}
	work := s.work
	if s.handleBatch != nil {
		work = s.workBatches
	}
	inactive, noteInactive := context.WithCancel(context.Background())
	s.inactive, s.noteInactive = inactive.Done(), noteInactive
	defer noteInactive()
	s.countActiveWorkers(int32(s.opts.concurrency))
	for range s.opts.concurrency {
		s.workers.Go(func() {
			defer s.countActiveWorkers(-1)
			work()
		})
	}
	leases := make(chan struct{})
	var keeping sync.WaitGroup
	keeping.Go(func() { s.keepLeases(leases) })
	if s.opts.pauses != nil {
		keeping.Go(s.followPauses)
	}
	if err := s.keepSubscribed(s.running); err != nil {
		s.terminate(err)
	}
	err := s.drain()
	select {
	case err = <-s.terminated:
	default:
	}
	close(leases)
	keeping.Wait()
	return err
}

// errYielded ends a stream that is to be opened again at once; see yieldIfStuck.
var errYielded = errors.New("the subscription has given back what waited")

// keepSubscribed keeps the subscription on a connection until ctx ends or the subscription fails for good.
func (s *subscription) keepSubscribed(ctx context.Context) error {
	if s.box == nil {
		return s.keepFeed(ctx)
	}
	return s.c.keepSubscribed(ctx, func() (bool, error) {
		a, err := s.openStream(ctx)
		if err != nil {
			return false, err
		}
		return s.awaitStream(ctx, a)
	})
}

// awaitStream waits until the stream ends. A nil error means that ctx ended. lasted says that it worked for a
// while.
func (s *subscription) awaitStream(ctx context.Context, a *stream) (lasted bool, err error) {
	began := time.Now()
	look := time.NewTicker(keystore.CacheFor * 5)
	defer look.Stop()
	looked := make(chan struct{}, 1)
	looked <- struct{}{}
	defer s.c.rig.Watch(rig.Clients, func(context.Context) bool {
		<-looked
		s.refreshKeys(a)
		looked <- struct{}{}
		return true
	})()
	for {
		select {
		case <-ctx.Done():
			return true, nil
		case <-s.c.ctx.Done():
			return true, errs.New(CodeClosed, errs.ErrClosed, "")
		case <-s.stuck:
			if s.yieldIfStuck(ctx) {
				return true, errYielded
			}
		case err := <-a.ended:
			s.dropStream(a)
			return time.Since(began) > 2*pace.BackoffMost, err
		case <-look.C:
			select {
			case <-looked:
				s.workers.Go(func() {
					s.refreshKeys(a)
					looked <- struct{}{}
				})
			default: // the previous look is still running
			}
		}
	}
}

// refreshKeys renews the mailbox's keys if they are due, and tells the node about new ones.
func (s *subscription) refreshKeys(a *stream) {
	ctx, cancel := context.WithTimeout(s.running, transport.FlightTimeout)
	defer cancel()
	if _, err := s.box.keys.RenewIfDue(ctx); err != nil && ctx.Err() == nil {
		s.reportError("cannot renew the keys of a mailbox", s.box.name, nil, err)
	}
	r := a.from.reader.Load()
	s.box.noteReceiving(r.known)
	if next := r.withCurrentKeys(); next != r {
		a.from.reader.Store(next)
		s.giveCredit(true)
	}
}

// logAndReport logs an error about a message, and tells the program. m is nil unless the message was opened.
func (s *subscription) logAndReport(what string, in *incoming, m *Message, err error) {
	s.c.log.Warn(what, "seq", in.seq, "error", pinstore.Nameless(err))
	s.reportError(what, in.from.name, m, err)
}

// reportError tells the program of an error that does not end the subscription. m may be nil.
func (s *subscription) reportError(what, mailbox string, m *Message, err error) {
	s.reporter.reportFailure(what, m, err)
	s.c.emit(Event{Kind: EventError, Mailbox: mailbox, Message: m, Err: err})
}

// terminate ends the subscription with an error. Only the first error counts. No handler is called for another message.
func (s *subscription) terminate(err error) {
	select {
	case s.terminated <- err:
	default:
	}
	s.stopDispatch()
}

// keepFeed is keepSubscribed for a subscription with a pattern, which has a feed in place of a stream.
func (s *subscription) keepFeed(ctx context.Context) error {
	first := wire.PatternSubscribe{Pattern: s.pattern, Receiver: s.receiver, LeaseMillis: leaseMillis(s.opts.lease)}
	first.SetWorkers(s.opts.atOnce())
	first.SetIsolates()
	first.SetPerKey(s.opts.leasedPerKey())
	if s.opts.receipts {
		first.SetReceipts()
	}
	for ; ctx.Err() == nil; first.Resumes = true {
		f := &feed{
			c: s.c, first: first, expired: s.opts.expired, large: s.opts.large, sink: s,
			mu: &s.mu, window: &s.window, atOnce: s.opts.atOnce(), reporter: s.reporter,
		}
		s.mu.Lock()
		s.feed = f
		s.mu.Unlock()
		f.start(ctx)
		if err := s.awaitFeed(ctx, f); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// awaitFeed waits until the feed ends. It returns nil if the subscription has yielded.
func (s *subscription) awaitFeed(ctx context.Context, f *feed) error {
	for {
		select {
		case <-f.ctx.Done():
			return context.Cause(f.ctx)
		case <-s.stuck:
			if s.yieldIfStuck(ctx) {
				return nil
			}
		}
	}
}

// holds reports whether a message has come under a lease, and is not done with. The caller holds the lock.
func (s *subscription) holds(message heldKey, lease [8]byte) bool {
	in := s.held[message]
	return in != nil && in.lease.id == lease
}

const (
	// defaultGrace and afterGrace together stay below the 30 s after which Kubernetes kills a process.
	defaultGrace = 20 * time.Second
	afterGrace   = 5 * time.Second
	// lastVerdicts is the part of a bounded stop that is kept for giving back the messages of handlers that hang.
	lastVerdicts = 2 * time.Second
	// stopMost is as good as for ever, and can be added to.
	stopMost = 100 * 365 * 24 * time.Hour
)

// drain ends the subscription: it stops deliveries, releases the messages that no handler has begun, and waits for
// running handlers and for verdicts on their way. It returns an error if time ran out first.
func (s *subscription) drain() error {
	grace, within := s.opts.stopTimes()
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	handlers, cancel := context.WithTimeout(ctx, within-min((within-grace)/2, lastVerdicts))
	defer cancel()
	defer time.AfterFunc(grace, s.interrupt).Stop()

	s.stopDispatch()
	s.unsubscribe(handlers)
	s.mu.Lock()
	s.drained = true
	s.mu.Unlock()
	s.releaseQueue()
	var hanging int
	if !returnsBefore(handlers, s.workers.Wait) {
		hanging = s.abandonHandlers()
	}
	if !returnsBefore(ctx, s.awaitVerdicts) {
		return &Error{
			Code: CodeTimeout, Outcome: Unknown, Err: context.DeadlineExceeded,
			Detail: "stopped before the cluster confirmed the last acks and nacks",
			Hint:   "Unsettled messages are redelivered when their leases expire",
		}
	}
	if hanging > 0 {
		e := errs.New(CodeTimeout, context.DeadlineExceeded,
			"stopped while handlers were still running, and returned their messages (%d)", hanging)
		e.Hint = "Make handlers return when their context is canceled"
		return e
	}
	return nil
}

// stopDispatch ensures that no handler is called for another message, and wakes the idle workers.
func (s *subscription) stopDispatch() {
	s.stop()
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()
	s.wake.Broadcast()
}

// abandonHandlers gives back the messages that workers still have, and returns how many of them are opened. A message
// fails if its handler is past the time limit, or a job that hangs would outlast every restart.
func (s *subscription) abandonHandlers() (begun int) {
	s.abandoned.Store(true)
	left := map[*incoming]verdict{}
	var overdue []*incoming
	s.mu.Lock()
	for _, in := range s.held {
		if !in.isUnsettled() {
			continue
		}
		switch {
		case in.message == nil:
			left[in] = released
			continue
		case in.overdue:
			overdue = append(overdue, in)
		default:
			left[in] = interrupted
		}
		begun++
	}
	s.mu.Unlock()
	for _, in := range overdue {
		err := s.judgeOverdue(errStillRunning)
		s.settleOnce(in, s.verdictForError(s.handling, in, false, err), err)
	}
	for in, v := range left {
		s.settleOnce(in, v, nil)
	}
	return begun
}

// awaitVerdicts waits until every verdict that the subscription has sent has its result.
func (s *subscription) awaitVerdicts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.verdicts > 0 {
		s.settled.Wait()
	}
}

// returnsBefore calls wait, and reports whether it has returned before ctx ended. Otherwise it is left running.
func returnsBefore(ctx context.Context, wait func()) bool {
	done := make(chan struct{})
	go func() {
		wait()
		close(done)
	}()
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// keepLeases extends the leases of messages that wait for a handler or are being handled.
func (s *subscription) keepLeases(stop <-chan struct{}) {
	defer s.c.rig.Watch(rig.Clients, func(context.Context) bool {
		s.extendAll().Wait()
		return true
	})()
	for {
		s.c.rig.AwaitResume()
		timer := time.NewTimer(s.untilExtension())
		select {
		case <-stop:
			timer.Stop()
			return
		case <-s.shorter:
			timer.Stop()
		case <-timer.C:
		}
		s.extendAll()
	}
}

// extendLooks is how many times during a lease the client checks how much of it is left.
const extendLooks = 6

// untilExtension returns how long to wait before looking at the leases again.
func (s *subscription) untilExtension() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	shortest := 30 * time.Second
	for _, in := range s.held {
		shortest = min(shortest, in.ownLease().duration())
	}
	if s.opts.lease > 0 {
		shortest = min(shortest, s.opts.lease)
	}
	s.shortest = shortest
	return max(shortest/extendLooks, 50*time.Millisecond)
}

// extendAll extends every lease of which less than two thirds are left. It does not wait for the answers.
func (s *subscription) extendAll() (answered *sync.WaitGroup) {
	now := s.c.now()
	var due []*incoming
	s.mu.Lock()
	s.sweepLanes(now)
	for _, in := range s.held {
		if l := in.ownLease(); in.isUnsettled() && l.deadline().Sub(now) < l.duration()*2/3 {
			due = append(due, in)
		}
	}
	s.mu.Unlock()
	v := verdict{kind: verdictExtend, leaseMillis: leaseMillis(s.opts.lease)}
	answered = new(sync.WaitGroup)
	answered.Add(len(due))
	for _, in := range due {
		s.mu.Lock()
		l := in.ownLease()
		s.mu.Unlock()
		s.c.queueVerdict(settleKey{l.mailbox, l.id, v}, settleOp{seq: in.seq, lease: l, then: func(err error) {
			defer answered.Done()
			if errs.Is(err, CodeLeaseLost) {
				s.handleLostLease(in, l)
			}
		}})
	}
	return answered
}

// handleLostLease ends the handling of a message whose lease is gone, unless the message has come again under another
// one.
func (s *subscription) handleLostLease(in *incoming, l *lease) {
	s.mu.Lock()
	if in.ownLease() != l || !in.isUnsettled() {
		s.mu.Unlock()
		return
	}
	in.lost = true
	m, cancel := in.message, in.cancel
	s.mu.Unlock()
	s.logAndReport("a lease was lost", in, m, errLeaseLost)
	if cancel != nil {
		cancel(errLeaseLost)
	}
}

// errLeaseLost ends the context of a handler whose message another receiver may get.
var errLeaseLost error = errs.New(CodeLeaseLost, nil, "the message's lease was lost")

// stream is a subscription's stream of messages on one connection.
type stream struct {
	s       *subscription
	conn    *transport.Conn
	first   *wire.Subscribe
	ended   chan error // one error, when it is over
	request atomic.Uint32
	over    atomic.Bool
	from    *inbox
	credit  credit // what the node has left; the subscription's lock guards it
}

var _ transport.Source = (*stream)(nil)
var _ transport.Waiter = (*stream)(nil)

// openStream subscribes on the node that leads the mailbox's group.
func (s *subscription) openStream(ctx context.Context) (*stream, error) {
	var r *reader
	var err error
	if !returnsBefore(ctx, func() { r, err = s.box.readerForReceive(ctx) }) { // a Storage does not end with ctx
		return nil, errs.Ended(context.Cause(ctx), nil, false)
	}
	if err != nil {
		return nil, err
	}
	conn, err := s.box.connectLeader(ctx, r.known)
	if err != nil {
		return nil, err
	}
	r.expired, r.large, r.receipts = s.opts.expired, s.opts.large, s.opts.receipts
	low, high, _ := r.keys.Epochs()
	s.mu.Lock()
	room := s.window.availableCredit(credit{})
	s.mu.Unlock()
	a := &stream{s: s, conn: conn, ended: make(chan error, 1), from: &inbox{name: s.box.name}, credit: room}
	a.from.reader.Store(r)
	a.first = &wire.Subscribe{
		Mailbox: r.known.Ref, Attempt: newID(), Receiver: s.receiver, EpochLow: low, EpochHigh: high,
		LeaseMillis: leaseMillis(s.opts.lease), CreditMessages: uint32(room.messages), CreditBytes: uint32(room.bytes),
	}
	a.first.SetWorkers(s.opts.atOnce())
	a.first.SetIsolates()
	a.first.SetPerKey(s.opts.leasedPerKey())
	if s.opts.receipts {
		a.first.SetReceipts()
	}
	if !conn.Enqueue(a) {
		return nil, errs.Unreachable(errs.ErrNotSent, "the connection to node %s was closed", conn.Node)
	}
	// Only now may credit follow: it needs the request that the stream begins with.
	s.mu.Lock()
	s.stream = a
	s.mu.Unlock()
	s.giveCredit(false)
	return a, nil
}

// dropStream notes that the subscription has no stream any more.
func (s *subscription) dropStream(a *stream) {
	s.mu.Lock()
	if s.stream == a {
		s.stream = nil
	}
	s.mu.Unlock()
}

func (a *stream) Frame(dst []byte, _ *transport.Conn, request uint32) ([]byte, transport.Waiter, bool) {
	a.request.Store(request)
	return wire.AppendFrame(dst, request, a.first), a, false
}

func (a *stream) Dropped(_ *transport.Conn, err error) {
	a.end(errs.Unreachable(err, "the connection to node %s was closed", a.conn.Node))
}

func (a *stream) Subscribed() bool { return true }

func (a *stream) Answer(_ *transport.Conn, t wire.Type, payload []byte, err error) {
	switch {
	case err != nil:
		a.end(errs.Unreachable(errs.ErrConnLost, "%v", err))
	case t == wire.TypeDeliver:
		d, _, err := decodeDelivery(a.conn, payload)
		if err != nil {
			a.end(&Error{Code: CodeInternal, Outcome: Definite, Err: err})
		} else if d != nil {
			a.s.deliver(a, a.from, d)
		}
	case t == wire.TypeSubscriptionEnd, t == wire.TypeFailure:
		a.end(a.s.box.retryIfGone(streamEndError(t, payload), a.first.Mailbox))
	}
}

// streamEndError returns the error for an answer with which the node ends a stream.
func streamEndError(t wire.Type, payload []byte) *Error {
	answer, err := wire.Decode(t, bytes.Clone(payload))
	if err != nil {
		return &Error{Code: CodeInternal, Outcome: Definite, Err: err}
	}
	f, _ := answer.(*wire.Failure)
	if m, ok := answer.(*wire.SubscriptionEnd); ok {
		f = &wire.Failure{Code: m.Code, RetryAfterMillis: m.RetryAfterMillis, Leader: m.Leader, Detail: m.Detail}
	}
	if f.Code == wire.CodeOK {
		return &Error{Code: "ended", Outcome: Definite, Retryable: true, Detail: "the node closed the subscription"}
	}
	e := errs.FromFailure(f)
	errs.SetFailure(e, f)
	// A subscription has no effect that the client would not see.
	e.Outcome = Definite
	return e
}

// end tells the subscription that the stream has ended.
func (a *stream) end(err error) {
	if a.over.Swap(true) {
		return
	}
	s := a.s
	s.c.transport.NoteRoute(s.c.transport.KnownGroup(s.box.slot), a.conn, err)
	a.ended <- err
}

// creditNote gives credit to the node. It has no answer.
type creditNote struct {
	a *stream
	m wire.Credit
}

func (n *creditNote) Frame(dst []byte, _ *transport.Conn, _ uint32) ([]byte, transport.Waiter, bool) {
	return wire.AppendFrame(dst, n.a.request.Load(), &n.m), nil, false
}

func (n *creditNote) Dropped(*transport.Conn, error) {}

// send sends the note, if there is one.
func (n *creditNote) send() {
	if n != nil {
		n.a.conn.Enqueue(n)
	}
}

// giveCredit gives the node credit once that is worth a frame. always sends the range of key epochs even if there is no
// credit.
func (s *subscription) giveCredit(always bool) {
	s.mu.Lock()
	note := s.takeDueCredit(always)
	s.mu.Unlock()
	note.send()
}

// takeDueCredit returns what giveCredit sends, or nil. The caller holds the lock.
func (s *subscription) takeDueCredit(always bool) *creditNote {
	if s.feed != nil && !s.closing {
		s.feed.giveCredit() // it sends its own notes
	}
	a := s.stream
	if a == nil || s.closing {
		return nil
	}
	c := s.window.availableCredit(a.credit)
	// A batch might not fill without the credit.
	needed := c.messages > 0 && (s.handleBatch != nil || s.window.starvedHandlers(a.credit) > 0)
	if !always && !needed && !s.window.isWorthSending(c, len(s.queue) == 0) {
		return nil
	}
	a.credit = a.credit.plus(c)
	low, high, _ := a.from.reader.Load().keys.Epochs()
	return &creditNote{a, wire.Credit{
		Messages: uint32(c.messages), Bytes: uint32(c.bytes), EpochLow: low, EpochHigh: high,
	}}
}

// leaveNote asks the node to end the stream.
type leaveNote struct{ a *stream }

func (n *leaveNote) Frame(dst []byte, _ *transport.Conn, _ uint32) ([]byte, transport.Waiter, bool) {
	return wire.AppendFrame(dst, n.a.request.Load(), &wire.Unsubscribe{}), nil, false
}

func (n *leaveNote) Dropped(*transport.Conn, error) {}

// unsubscribe asks the node to end the stream and waits for the end. Nothing is delivered after that. If ctx ends
// first, it may be called again.
func (s *subscription) unsubscribe(ctx context.Context) {
	s.mu.Lock()
	a, f := s.stream, s.feed
	s.mu.Unlock()
	if f != nil {
		f.stop(nil)
		returnsBefore(ctx, func() { <-f.ended })
	}
	if a != nil && a.conn.Enqueue(&leaveNote{a}) {
		select {
		case <-a.ended:
		case <-s.c.ctx.Done():
		case <-time.After(transport.AnswerTimeout):
		case <-ctx.Done():
			return
		}
	}
	s.dropStream(a)
}
