package backend

import (
	"context"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
)

const (
	// The sealed size of the messages of one receive is limited to a value in this range; see allowance.
	receiveBytes      = 4 << 20
	receiveBytesLeast = 64 << 10
	// mailboxTurns and patternTurns are how many receives from one mailbox or pattern wait at the nodes at a time. The
	// others wait here. A pattern gets few, because each is a subscription that uses much of the principal's quota.
	mailboxTurns = 64
	patternTurns = 4
)

// Poll describes a receive.
type Poll struct {
	Max     int           // 0 for one message
	Wait    time.Duration // how long to wait for the first message
	Lease   time.Duration // 0 for the mailbox's setting
	PerKey  int           // see [client.PerKey]; 0 for one message
	NoLarge bool          // refuse large messages; see [client.Large]
	Expired bool          // accept requeued messages whose TTL has passed; see [client.Expired]

	SQSRules  bool   // see [client.SQSRules]
	AttemptID string // see [client.AttemptID]
}

func (p *Poll) options(wait time.Duration, bytes int, why *client.Empty) []client.ReceiveOption {
	opts := append(make([]client.ReceiveOption, 0, 10), client.Max(p.Max), client.MaxBytes(bytes),
		client.Wait(wait), client.Lease(p.Lease), client.WhyEmpty(why))
	if p.PerKey > 1 {
		opts = append(opts, client.PerKey(p.PerKey))
	}
	if p.AttemptID != "" {
		opts = append(opts, client.AttemptID(p.AttemptID))
	} else if p.SQSRules {
		opts = append(opts, client.SQSRules())
	}
	if p.Expired {
		opts = append(opts, client.Expired())
	}
	if !p.NoLarge {
		opts = append(opts, client.Large())
	}
	return opts
}

// Delivery is the result of a receive. Call [Delivery.Done] when the caller has it, or cannot get it.
type Delivery struct {
	Messages []*client.Message
	Handles  []string     // of Messages
	Empty    client.Empty // why there are no messages, if the nodes say so

	b      *Backend
	leased []*client.Message // Messages and Handles, which the caller may change
	given  []string
	cost   int64
	named  bool // the caller can repeat the receive, here or at another sidecar
}

// Receive leases messages from a mailbox or a pattern. If none arrives in time, or if the backend begins to drain, the
// delivery has no messages.
func (b *Backend) Receive(ctx context.Context, mailbox string, p Poll) (*Delivery, error) {
	if b.serving.Err() != nil {
		return nil, errDraining()
	}
	b.metrics.polls.Inc()
	defer b.metrics.polls.Dec()
	until := time.Now().Add(max(p.Wait, 0))
	ctx, cancel := context.WithDeadline(ctx, until.Add(b.pollTimeout(p.Wait)))
	defer cancel()
	d, err := b.receive(ctx, mailbox, &p, until)
	if err != nil && b.serving.Err() != nil {
		return &Delivery{}, nil
	}
	return d, err
}

// receive leases messages that fit into the memory budget.
//
// It cannot reserve memory while it waits, because a thousand requests may wait at once. If there is none when the
// messages arrive, it releases them, waits for as much as they need, and asks for them again.
func (b *Backend) receive(ctx context.Context, mailbox string, p *Poll, until time.Time) (*Delivery, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(b.serving, cancel)()
	for reserved := int64(0); ; {
		d, waitUntil := &Delivery{b: b}, until
		if reserved > 0 {
			waitUntil = time.Time{}
		}
		err := b.pull(ctx, d, mailbox, p, waitUntil, reserved)
		if err == nil && ctx.Err() != nil {
			err = errCancelled(ctx)
		}
		if err == nil && len(d.Messages) == 0 && reserved > 0 && time.Now().Before(until) {
			b.memory.give(reserved) // another receiver has got the messages
			reserved = 0
			continue
		}
		if err == nil && b.memory.tryTake(max(d.cost-reserved, 0)) {
			b.memory.give(max(reserved-d.cost, 0))
			d.remember()
			return d, nil
		}
		d.Messages = nil
		b.memory.give(reserved)
		d.release(d.Handles)
		if err != nil {
			return nil, err
		}
		if reserved = d.cost; b.memory.take(ctx, reserved) != nil {
			return nil, errNoMemory()
		}
	}
}

// pull waits for a turn, and then fills d. ctx has a deadline.
func (b *Backend) pull(ctx context.Context, d *Delivery, mailbox string, p *Poll, until time.Time, reserved int64,
) error {
	leave, err := b.turns.enter(ctx, mailbox, until)
	if err != nil {
		return err
	}
	if client.IsPattern(mailbox) || !time.Now().Before(until) {
		defer leave()
		return b.ask(ctx, d, mailbox, p, until, reserved)
	}
	// If the caller goes, the poll keeps its turn until the node has answered. Otherwise impatient callers could use
	// up the requests of the connection.
	deadline, _ := ctx.Deadline()
	answered, gone := make(chan error), make(chan struct{})
	own := &Delivery{b: b}
	go func() {
		asking, cancel := context.WithDeadline(b.serving, deadline)
		err := b.ask(asking, own, mailbox, p, until, reserved, client.StopWaiting(ctx.Done()))
		cancel()
		leave()
		select {
		case answered <- err:
		case <-gone:
			own.Messages = nil
			own.release(own.Handles)
		}
	}()
	select {
	case err = <-answered:
	case <-ctx.Done():
		if ctx.Err() == context.Canceled && b.serving.Err() == nil {
			close(gone)
			return errCancelled(ctx)
		}
		err = <-answered // the poll is ending too, and its error has the cause
	}
	*d = *own
	return err
}

// ask fills d with what the client receives.
func (b *Backend) ask(ctx context.Context, d *Delivery, mailbox string, p *Poll, until time.Time, reserved int64,
	more ...client.ReceiveOption,
) (err error) {
	opts := p.options(max(time.Until(until), 0), b.allowance(mailbox, reserved, b.pulls.Add(1)), &d.Empty)
	defer b.pulls.Add(-1)
	if d.Messages, err = d.b.conn.Receive(ctx, mailbox, append(opts, more...)...); err != nil {
		return err
	}
	var size int64
	d.named = p.AttemptID != ""
	d.Handles = make([]string, len(d.Messages))
	for i, m := range d.Messages {
		handle, err := m.HandleContext(ctx)
		if err != nil {
			d.Messages, d.Handles = nil, nil // Their leases expire.
			return err
		}
		d.Handles[i], size = handle, size+int64(len(m.Body))
	}
	d.cost = b.memory.cost(size)
	return nil
}

// allowance returns how many sealed bytes a receive asks for while a number of them are at the nodes. Messages are in
// memory before the budget can refuse them, so each receive gets a share of what is free. A pattern always asks for the
// most, because the client reuses a subscription only for the same value.
func (b *Backend) allowance(mailbox string, reserved, pulls int64) int {
	if client.IsPattern(mailbox) {
		return receiveBytes
	}
	share := reserved + (b.memory.size-b.memory.used.Load())/pulls
	return int(min(max(share/bodyCopies, receiveBytesLeast), receiveBytes))
}

// release returns messages as if they had never been delivered. If that fails, their leases expire. Those of a named
// attempt stay leased, because a repetition may have handed them out already.
func (d *Delivery) release(handles []string) {
	if len(handles) == 0 || d.named {
		return
	}
	ctx, cancel := d.b.limitSettling(d.b.open)
	defer cancel()
	count(d.b.metrics.released, d.b.conn.Handles(handles...).Nack(ctx, client.Release())...)
}

// remember makes the messages known by their handles. A caller may settle one before Done is called.
func (d *Delivery) remember() {
	d.leased, d.given = append(d.leased, d.Messages...), append(d.given, d.Handles...)
	for _, m := range d.leased {
		detach(m)
	}
	d.b.conn.leases.put(d.given, d.leased)
	d.b.metrics.received.Add(float64(len(d.leased)))
}

// Done frees the memory of the delivery, and removes the bodies and headers from its messages. err is the error of
// passing the messages to the caller. If it is not nil, Done releases the messages that are not settled yet.
func (d *Delivery) Done(err error) {
	if len(d.leased) == 0 {
		return
	}
	for _, m := range d.leased {
		dropBody(m)
	}
	d.leased = nil
	d.b.memory.give(d.cost)
	if err != nil {
		d.release(d.b.conn.leases.notSettled(d.given))
	}
}

// turnstiles limit how many receives from each mailbox or pattern run at a time. Receives that wait for messages have
// their own turns, because they keep them for long.
type turnstiles struct {
	mu  sync.Mutex
	all map[turnKey]*turnstile // only those that are in use
}

type turnKey struct {
	mailbox string
	waits   bool
}

type turnstile struct {
	turns chan struct{}
	users int
}

// enter waits for the turn of a receive that waits for messages until the given time.
func (t *turnstiles) enter(ctx context.Context, mailbox string, until time.Time) (leave func(), err error) {
	key := turnKey{mailbox, time.Now().Before(until)}
	s := t.use(key)
	leave = func() {
		<-s.turns
		t.unuse(key, s)
	}
	select {
	case s.turns <- struct{}{}:
		return leave, nil
	default:
	}
	var over <-chan time.Time
	if key.waits {
		over = time.After(time.Until(until))
	}
	select {
	case s.turns <- struct{}{}:
		return leave, nil
	case <-over: // the receive still looks once, and does not wait
		t.unuse(key, s)
		return t.enter(ctx, mailbox, time.Time{})
	case <-ctx.Done():
		t.unuse(key, s)
		return nil, temporary(client.CodeTimeout, context.Cause(ctx), "earlier receives have not ended",
			"Check the cluster with: sealmq status")
	}
}

func (t *turnstiles) use(key turnKey) *turnstile {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.all[key]
	if s == nil {
		turns := mailboxTurns
		if client.IsPattern(key.mailbox) {
			turns = patternTurns
		}
		if s = (&turnstile{turns: make(chan struct{}, turns)}); t.all == nil {
			t.all = map[turnKey]*turnstile{}
		}
		t.all[key] = s
	}
	s.users++
	return s
}

func (t *turnstiles) unuse(key turnKey, s *turnstile) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.users--; s.users == 0 {
		delete(t.all, key)
	}
}
