package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/wire"
)

// patternStream is the part of a feed that one connection has for one mail group.
type patternStream struct {
	f       *feed
	conn    *transport.Conn
	first   wire.PatternSubscribe
	request uint32          // only the connection's writer uses it
	ctx     context.Context // ends with the stream or the feed
	ended   chan error      // one error, when it is over

	// The feed's lock guards these.
	over            bool
	credit          credit             // what the node has, or is about to get
	next            wire.PatternCredit // to be sent
	creditScheduled bool               // next waits for the connection's writer
	waiting         int                // mailboxes that have messages for more credit
	answered        uint32             // the last probe
	members         map[[16]byte]*member
	strays          map[[16]byte][]stray // of mailboxes that are about to join
	joining         []*member
	joiners         int
	joins           sync.WaitGroup
}

// end ends the stream. Its credit goes to the others.
func (a *patternStream) end(err error) {
	f := a.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if a.over {
		return
	}
	a.over, f.streams[a.first.Group-1] = true, nil
	f.giveCredit()
	a.ended <- err
}

func (a *patternStream) Frame(dst []byte, _ *transport.Conn, request uint32) ([]byte, transport.Waiter, bool) {
	a.request = request
	return wire.AppendFrame(dst, request, &a.first), a, false
}

func (a *patternStream) Dropped(_ *transport.Conn, err error) {
	a.end(errs.Unreachable(err, "the connection to node %s was closed", a.conn.Node))
}

func (a *patternStream) Subscribed() bool { return true }

func (a *patternStream) Answer(_ *transport.Conn, t wire.Type, payload []byte, lost error) {
	var err error
	switch {
	case lost != nil:
		a.end(errs.Unreachable(errs.ErrConnLost, "%v", lost))
	case t == wire.TypeDeliverMany:
		err = a.deliver(payload)
	case t == wire.TypePatternMatches:
		err = a.handleMatches(payload)
	case t == wire.TypeSubscriptionEnd, t == wire.TypeFailure:
		a.end(streamEndError(t, payload))
	}
	if err != nil {
		a.conn.Enqueue((*patternLeave)(a))
		a.end(&Error{Code: CodeInternal, Outcome: Definite, Err: err, Retryable: err == errNotJoined})
	}
}

// errNotJoined can be nobody's fault: a mailbox may leave and be found again while its join is on the way.
var errNotJoined = errors.New("the node delivered from a mailbox that the subscription has not joined")

// manyDeliveries is a frame with deliveries of many mailboxes, which share its memory.
type manyDeliveries struct {
	wire.DeliverMany
	payload []byte
	parts   []delivery
	left    atomic.Int32 // parts that still need the payload, and one while they are dealt out
}

var manyPool = sync.Pool{New: func() any { return new(manyDeliveries) }}

// release drops one reference to the frame, and returns it to the pool after the last.
func (m *manyDeliveries) release() {
	if m.left.Add(-1) == 0 && cap(m.payload) <= maxKeptPayload {
		manyPool.Put(m)
	}
}

// deliver hands the messages of a frame to the sink.
func (a *patternStream) deliver(payload []byte) error {
	m := manyPool.Get().(*manyDeliveries)
	m.prefetchMemory()
	m.payload = append(m.payload[:0], payload...)
	if err := m.Decode(m.payload); err != nil {
		return err
	}
	n, now := len(m.Deliveries), a.f.c.now().UnixNano()
	if len(m.parts) < n {
		m.parts = make([]delivery, n+n/2)
	}
	m.left.Store(int32(n) + 1)
	defer m.release()
	leases, messages := make([]lease, n), 0
	for i := range n {
		d, l := &m.parts[i], &leases[i]
		d.Deliver, d.lease, d.of = m.Deliveries[i], l, m
		d.left.Store(int32(len(d.Items)))
		l.mailbox, l.id, l.incarnation, l.rig = d.Mailbox, d.Lease, a.conn.Hello.Incarnation, a.conn.Rig
		left := int64(d.LeaseMillis) * int64(time.Millisecond)
		l.length.Store(left)
		l.endsAt.Store(now + left)
		a.f.c.learnSessions(d)
		messages += len(d.Items)
	}
	f, all := a.f, make([]incoming, messages)
	defer f.sink.handleChanges()
	f.mu.Lock()
	defer f.mu.Unlock()
	if a.over {
		return nil // the next stream hears of these messages, and gives them back
	}
	for i := range n {
		prefetch.Value(a.members[m.parts[i].Mailbox.ID])
	}
	for i := range n {
		d := &m.parts[i]
		from := a.members[d.Mailbox.ID]
		if from == nil || !from.hasJoined() {
			return errNotJoined
		}
		if from.reader.Load() == nil && !from.busy { // Otherwise its dropped keys would be fetched only in its turn.
			from.busy = true
			a.queueJoin(from)
		}
		a.credit = a.credit.minus(d.cost())
		f.sink.addDelivery(&from.inbox, d, all[:len(d.Items)])
		all = all[len(d.Items):]
	}
	a.credit.messages -= int(m.Returned)
	a.waiting, a.answered = int(min(m.Waiting, wire.CreditMessages)), m.Probe
	f.giveCredit()
	return nil
}

// addCredit gives the node credit. The caller holds the lock.
func (a *patternStream) addCredit(c credit) {
	c.bytes = min(c.bytes, wire.CreditBytes-int(a.next.Bytes))
	a.credit = a.credit.plus(c)
	a.next.Messages += uint32(c.messages)
	a.next.Bytes += uint32(c.bytes)
	a.scheduleCredit()
}

// scheduleCredit asks the connection to send a.next, including whatever is added before the writer gets to it. The
// caller holds the lock.
func (a *patternStream) scheduleCredit() {
	if !a.creditScheduled && a.ctx.Err() == nil {
		a.creditScheduled = true
		a.conn.Enqueue((*patternNote)(a))
	}
}

// patternNote is a patternStream in its role as the [transport.Source] of its credit frames.
type patternNote patternStream

func (n *patternNote) Frame(dst []byte, _ *transport.Conn, _ uint32) ([]byte, transport.Waiter, bool) {
	n.f.mu.Lock()
	m := n.next
	n.next, n.creditScheduled = wire.PatternCredit{Keep: m.Keep, Probe: m.Probe}, false
	before := n.answered
	n.f.mu.Unlock()
	for ; len(m.Joins) > wire.BatchItems; m.Joins = m.Joins[wire.BatchItems:] {
		part := wire.PatternCredit{Keep: m.Keep, Probe: before, Joins: m.Joins[:wire.BatchItems]}
		dst = wire.AppendFrame(dst, n.request, &part)
	}
	return wire.AppendFrame(dst, n.request, &m), nil, false
}

func (*patternNote) Dropped(*transport.Conn, error) {}

// patternLeave is a patternStream in its role as the [transport.Source] of its unsubscribe frame.
type patternLeave patternStream

func (n *patternLeave) Frame(dst []byte, _ *transport.Conn, _ uint32) ([]byte, transport.Waiter, bool) {
	return wire.AppendFrame(dst, n.request, &wire.Unsubscribe{}), nil, false
}

func (*patternLeave) Dropped(*transport.Conn, error) {}

const (
	// joinersMost is how many mailboxes of a stream have their keys fetched at once.
	joinersMost = 16
	// A mailbox that cannot be read is tried again after a pause that doubles.
	joinPauseFirst, joinPauseMost = time.Second, mailboxkeys.RetryAfter
)

// member is a mailbox that the node has found for a stream. The feed's lock guards all but inbox.
type member struct {
	inbox
	joined wire.Join     // what the node was told last
	lacks  bool          // the node has messages of other epochs
	busy   bool          // it is about to join, perhaps after a pause
	pause  time.Duration // since it last joined with new keys
}

func (b *member) hasJoined() bool { return b.joined != wire.Join{} }

// stray is a message that was leased for an earlier stream, and has not arrived.
type stray struct {
	key settleKey
	seq uint64
}

// handleMatches processes a frame in which the node names the mailboxes that it has found or dropped, and the messages
// that are still leased from an earlier stream.
func (a *patternStream) handleMatches(payload []byte) error {
	var m wire.PatternMatches
	if err := m.Decode(payload); err != nil {
		return err
	}
	a.f.mu.Lock()
	defer a.f.mu.Unlock()
	for _, id := range m.Left {
		delete(a.members, id)
		delete(a.strays, id)
	}
	for _, held := range m.Held {
		a.noteStrays(held)
	}
	for _, found := range m.Found {
		if !wire.Matches(a.first.Pattern, found.Name) {
			return errors.New("the node reported a mailbox that does not match the pattern")
		}
		b := a.members[found.ID]
		if b == nil {
			b = &member{inbox: inbox{name: found.Name, feed: a.f, id: found.ID}}
			if a.members == nil {
				a.members = map[[16]byte]*member{}
			}
			a.members[found.ID] = b
		}
		if !b.busy {
			b.lacks, b.busy = b.hasJoined(), true
			a.queueJoin(b)
		}
	}
	return nil
}

// noteStrays records for release the leased messages that the sink does not hold. The caller holds the lock.
func (a *patternStream) noteStrays(held wire.Leased) {
	id, key := held.Mailbox.ID, settleKey{held.Mailbox, held.Lease, released}
	for _, seqs := range held.Seqs {
		for i := range uint64(seqs.Count) {
			if seq := seqs.First + i; !a.f.sink.holds(heldKey{id, seq}, held.Lease) {
				a.strays[id] = append(a.strays[id], stray{key, seq})
			}
		}
	}
}

// queueJoin queues a mailbox for joinNext, and starts a goroutine for that unless enough are running. The caller holds
// the lock.
func (a *patternStream) queueJoin(b *member) {
	if a.over || a.members[b.id] != b {
		return
	}
	a.joining = append(a.joining, b)
	if a.joiners < joinersMost {
		a.joiners++
		a.joins.Go(func() {
			for a.joinNext() {
			}
			a.f.sink.handleChanges()
		})
	}
}

// joinNext gets the keys of a mailbox and tells the node of them. It returns false if none is left.
func (a *patternStream) joinNext() bool {
	f := a.f
	f.mu.Lock()
	if len(a.joining) == 0 || a.ctx.Err() != nil {
		a.joiners--
		a.joining = nil
		f.mu.Unlock()
		return false
	}
	b := a.joining[0]
	a.joining = a.joining[1:]
	strays, anew := a.strays[b.id], b.lacks || b.pause > 0
	delete(a.strays, b.id)
	f.mu.Unlock()

	f.c.releaseStrays(a.ctx, strays) // first, so that they come before the messages behind them
	r, err := f.loadReader(a.ctx, &b.inbox, anew)
	if err := a.finishJoin(b, r, err); err != nil && a.ctx.Err() == nil && !errs.Is(err, CodeNotFound) {
		f.reportError("cannot receive from a mailbox that matches the pattern", b.name, err)
	}
	return true
}

// finishJoin tells the node which key epochs of a mailbox the reader r opens, or schedules another attempt after an
// error. It returns an error if the program has not heard of trouble with this mailbox yet.
func (a *patternStream) finishJoin(b *member, r *reader, err error) error {
	a.f.mu.Lock()
	defer a.f.mu.Unlock()
	if a.members[b.id] != b {
		return nil
	}
	join := wire.Join{ID: b.id}
	if err == nil {
		join.EpochLow, join.EpochHigh, _ = r.keys.Epochs()
		if join != b.joined {
			b.pause = 0
		} else if b.lacks {
			err = errs.New(CodeNoKey, nil, "the mailbox has messages sealed to a key that is not in the key store")
		}
	}
	b.lacks = false
	if err == nil {
		b.joined, b.busy = join, false
		a.next.Joins = append(a.next.Joins, join)
		a.next.Probe++
		a.scheduleCredit()
		return nil
	}
	if b.pause > 0 {
		err = nil
	}
	b.pause = min(max(2*b.pause, joinPauseFirst), joinPauseMost)
	time.AfterFunc(b.pause, func() {
		a.f.mu.Lock()
		defer a.f.mu.Unlock()
		a.queueJoin(b)
	})
	return err
}

// warmAtOnce is how many messages have their memory prefetched together.
const warmAtOnce = 16

// prefetchMemory prefetches the memory that the next frame is decoded into, for as many deliveries as the last one had.
func (m *manyDeliveries) prefetchMemory() {
	prefetch.Slice(m.Deliveries)
	for i := range m.Deliveries {
		d := &m.Deliveries[i]
		prefetch.Slice(d.Sessions)
		prefetch.Slice(d.Producers)
		prefetch.Slice(d.Items)
	}
}
