package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// inbox is a mailbox that a stream delivers from.
type inbox struct {
	name   string
	reader atomic.Pointer[reader] // replaced when there are new keys

	// A feed's inbox has no reader while the client has dropped the mailbox's keys; see [mailboxCache.lendReader].
	feed *feed
	id   [16]byte
}

// heldKey names a message among those of all mailboxes.
type heldKey struct {
	mailbox [16]byte
	seq     uint64
}

// sentAs is what a sender has named a message. Unlike its number, opening the message verifies it.
type sentAs struct{ session, id [16]byte }

// incoming is a message that was delivered to a subscription.
type incoming struct {
	heldKey
	sentAs sentAs
	from   *inbox
	d      *delivery // not to be used once the message is opened
	i      int
	bytes  int
	period int   // of the window, when it came
	round  int   // of the isolation, when a worker took it
	lane   *lane // nil unless the message is ordered

	// The subscription's lock guards these.
	lease   *lease                  // the newest lease
	message *Message                // once it is opened
	cancel  context.CancelCauseFunc // of its handler
	decided bool                    // its verdict is on its way
	acked   bool                    // the verdict is an ack
	lost    bool                    // another receiver has it, or will
	skipped bool                    // it is ordered, and goes back without a result
	lastTry bool                    // see mayRepeat
	overdue bool                    // its handler is past the time limit

	suspect bool // see isolate
}

// open is [reader.open] for the message. It fetches the keys of the mailbox if the client has dropped them.
func (in *incoming) open(ctx context.Context) (*Message, *refusal) {
	if r := in.from.reader.Load(); r != nil {
		return r.open(ctx, in.d, in.i)
	}
	r, err := in.from.feed.loadReader(ctx, in.from, false)
	if err == nil {
		return r.open(ctx, in.d, in.i)
	}
	in.d.releaseItem()
	e := errs.As(err)
	if e.Retryable || ctx.Err() != nil {
		return nil, newRefusal(e, wire.NackRelease, 0)
	}
	return nil, newRefusal(e, wire.NackRelease, joinPauseMost)
}

// isUnsettled reports whether the message is still the subscription's to settle.
func (in *incoming) isUnsettled() bool {
	return !in.decided && !in.lost && (in.message == nil || !in.message.decided.Load())
}

// ownLease returns the lease as the handler may have extended it.
func (in *incoming) ownLease() *lease {
	if in.message != nil {
		return in.message.lease.Load()
	}
	return in.lease
}

// wasNacked reports whether the subscription or the handler has nacked the message.
func (in *incoming) wasNacked() bool {
	return in.decided && !in.acked || in.message != nil && in.message.nacked.Load() != nil
}

// deliver queues the messages of a delivery for the workers. It is called by the connection's reader.
func (s *subscription) deliver(a *stream, from *inbox, d *delivery) {
	s.c.learnSessions(d)
	s.mu.Lock()
	a.credit = a.credit.minus(d.cost())
	s.addDelivery(from, d, make([]incoming, len(d.Items)))
	s.mu.Unlock()
	s.handleChanges()
}

// addDelivery queues the new messages of a delivery for the workers, and updates the leases of those that it already
// holds. all is memory for the messages. The caller holds the lock.
func (s *subscription) addDelivery(from *inbox, d *delivery, all []incoming) {
	l, strict := d.lease, d.Strict()
	for i := range all {
		in, item := &all[i], &d.Items[i]
		history, _ := item.History()
		*in = incoming{
			heldKey: heldKey{l.mailbox.ID, item.Seq}, from: from, d: d, i: i, bytes: len(item.Sealed),
			period: s.window.period, lease: l, suspect: history.Suspect,
			sentAs: sentAs{item.Header.Session, item.Header.ID},
		}
		known := s.held[in.heldKey]
		if known != nil && known.sentAs != in.sentAs { // An import gives the numbers of a mailbox to other messages.
			known = nil
		}
		if strict || len(item.Header.Options) > 0 {
			in.lane = s.laneOf(d, i)
			if in.lane != nil && in.lane.supersedes(known) {
				known = nil
			}
		}
		switch {
		case known == nil || known.wasNacked() && known.lease.id != l.id:
			s.held[in.heldKey] = in
			s.window.taken = s.window.taken.plus(credit{1, in.bytes})
			if in.lane == nil || s.addToLane(in) {
				s.queue = append(s.queue, in)
				s.wake.Signal()
			}
			continue
		case known.acked && known.lease.id != l.id:
			// The message was handled, but its ack did not arrive under the previous lease. Ack it again.
			s.held[in.heldKey] = in
			s.handled = append(s.handled, in)
			if known.message.signedReceipt() != nil {
				in.message = known.message
			}
		default:
			// The message is already here: waiting, being handled, or being settled. At most its lease is new.
			known.lease, known.lost = l, false
			if known.message != nil {
				known.message.lease.Store(l)
			}
		}
		d.releaseItem()
	}
	if l.duration() < s.shortest*3/4 {
		notify(s.shorter)
	}
	s.startPeriod()
}

// handleChanges does the work that was deferred under the lock. It acknowledges messages that came again after they
// were handled, releases unwanted ones, and gives the node credit.
func (s *subscription) handleChanges() {
	s.mu.Lock()
	handled, unwanted, late := s.handled, s.lanes.takeUnwanted(), s.drained
	s.handled = nil
	s.mu.Unlock()
	for _, in := range handled {
		s.settleOnce(in, verdict{kind: verdictAck}, nil)
	}
	if len(unwanted) > 0 {
		s.release(unwanted)
	}
	if late {
		s.releaseQueue()
	}
	s.giveCredit(false)
}

// finishHandling gives back the credit of messages that a worker is done with.
func (s *subscription) finishHandling(all ...*incoming) {
	s.mu.Lock()
	var unwanted []*incoming
	if s.lanes.byKey != nil {
		s.advanceLanes(all)
		unwanted = s.lanes.takeUnwanted()
	}
	for _, in := range all {
		s.window.finish(credit{1, in.bytes})
		s.isolation.noteFinished(in)
	}
	s.begun -= len(all)
	if s.isolating {
		s.wake.Broadcast()
	}
	s.startPeriod()
	note := s.takeDueCredit(false)
	s.mu.Unlock()
	note.send()
	if len(unwanted) > 0 {
		s.release(unwanted)
	}
}

// releaseQueue releases the messages that wait for a worker.
func (s *subscription) releaseQueue() (wait func()) {
	s.mu.Lock()
	unread := s.queue
	s.queue = nil
	for _, in := range unread {
		s.window.taken = s.window.taken.minus(credit{1, in.bytes})
	}
	unread = s.emptyLanes(unread)
	s.mu.Unlock()
	return s.release(unread)
}

// release gives back messages that were not opened. wait returns when all have their answers.
func (s *subscription) release(unread []*incoming) (wait func()) {
	var answers sync.WaitGroup
	for _, in := range unread {
		in.d.releaseItem()
		l := s.beginVerdict(in, released)
		if l == nil { // abandonHandlers has already settled it.
			continue
		}
		answers.Add(1)
		s.sendVerdict(in, l, released, nil, answers.Done)
	}
	return answers.Wait
}

// settleOnce sends the verdict on a message, unless it has one. cause is the error that has led to it, if one has.
func (s *subscription) settleOnce(in *incoming, v verdict, cause error) {
	if l := s.beginVerdict(in, v); l != nil {
		s.sendVerdict(in, l, v, cause, func() {})
	}
}

// sendVerdict sends a verdict until it has its answer, and then calls done.
func (s *subscription) sendVerdict(in *incoming, l *lease, v verdict, cause error, done func()) {
	op := settleOp{seq: in.seq, then: func(err error) {
		if err != nil && s.mayRepeat(in, err) {
			s.sendVerdict(in, l, v, cause, done)
			return
		}
		s.handleVerdictResult(in, err)
		done()
	}}
	if v.kind == verdictAck { // other verdicts can come while a worker is opening the message
		op.receipt = in.message.signedReceipt()
	}
	if cause != nil {
		op.died = func() {
			s.reporter.reportFailure("a message was moved to the dead-letter queue", in.message, CodeDead)
			s.c.reportDeadLetter(in.from.name, in.seq, in.message, cause)
		}
	}
	s.c.queueVerdict(settleKey{l.mailbox, l.id, v}, op)
}

// mayRepeat reports whether a verdict that has failed is sent again. A verdict must outlast an outage, or its message
// would be handled again. The ack of an ordered message is repeated whatever has delayed it, because the node would
// refuse the acks of its successors. A subscription that is stopping repeats only such an ack, and only once.
func (s *subscription) mayRepeat(in *incoming, err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if in.lastTry || s.c.ctx.Err() != nil {
		return false
	}
	in.lastTry = s.running.Err() != nil
	return IsOutage(err) && !in.lastTry || in.lane != nil && in.acked && errs.RanOut(errs.As(err))
}

// beginVerdict counts the verdict on a message and returns the message's lease, or nil if it has a verdict already.
func (s *subscription) beginVerdict(in *incoming, v verdict) *lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	if in.decided {
		return nil
	}
	s.verdicts++
	s.window.startTiming(in)
	in.decided, in.acked = true, v.kind == verdictAck
	if in.lane != nil && v.isRelease() {
		in.skipped = true
	}
	return in.lease
}

// handleVerdictResult forgets a message whose verdict has its result, and tells the program if the verdict has failed.
func (s *subscription) handleVerdictResult(in *incoming, err error) {
	if err != nil && (in.lane == nil || s.failOrderedVerdict(in, err)) && !s.isKnownLoss(in) {
		s.logAndReport("cannot settle a message", in, in.message, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget(in)
	s.window.stopTiming(in)
	s.verdicts--
	if s.verdicts == 0 || in.lane != nil {
		s.settled.Broadcast()
	}
}

// isKnownLoss reports whether a message was given back after the program had been told that its lease was lost.
func (s *subscription) isKnownLoss(in *incoming) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return in.lost && !in.acked
}

// forget forgets a message. The node may deliver it again. The caller holds the lock.
func (s *subscription) forget(in *incoming) {
	if s.held[in.heldKey] == in {
		delete(s.held, in.heldKey)
	}
}

// credit is an amount of messages and of their sealed bytes.
type credit struct{ messages, bytes int }

func (c credit) plus(d credit) credit  { return credit{c.messages + d.messages, c.bytes + d.bytes} }
func (c credit) minus(d credit) credit { return credit{c.messages - d.messages, c.bytes - d.bytes} }

const (
	// fairMessages and fairBytes bound a fair share, unless the handlers can have more at one time.
	fairMessages = 8192
	fairBytes    = 32 << 20
	// fastFrom is how many messages a period make a fast stream: see earnedSize.
	fastFrom = 1024
	// A period lasts for periodTrips round trips, within these bounds.
	periodTrips             = 8
	periodLeast, periodMost = 100 * time.Millisecond, 2 * time.Second
	// stuckPeriods is how long a message may wait for a handler before others should have it.
	stuckPeriods = 5
)

// window says how much a subscription may have delivered and not yet handled. The subscription's lock guards it.
//
// A fair window is as large as what the handlers finish in one period. While it is the window that holds them back,
// they finish it several times in a period, so it grows; after that, no message waits for much longer than a period.
// This takes no reading of the clock for each message.
type window struct {
	size  credit
	taken credit // delivered and not yet handled

	behind   int // the messages of taken that wait for a predecessor with their ordering key
	handlers int // how many messages the handlers can have at one time

	fair     bool
	least    int           // messages: what the handlers can have at one time
	finished int           // messages, in this period
	period   int           // its number
	pacing   bool          // periods are counted; they are not while nothing happens
	trip     time.Duration // how long verdicts take lately
	timed    *incoming     // the message whose verdict is being timed
	timedAt  time.Time
}

func newWindow(o *subscribeOptions) window {
	w := window{size: o.prefetch, handlers: min(o.atOnce(), wire.CreditMessages)}
	w.fair = o.prefetch == (credit{})
	if w.fair {
		w.least = w.handlers
		w.size = credit{w.least, max(fairBytes, min(o.concurrency, 1024)*wire.SealedBytes)}
	}
	w.size.messages = min(w.size.messages, wire.CreditMessages)
	w.size.bytes = min(max(w.size.bytes, wire.SealedBytes), wire.CreditBytes)
	return w
}

// availableCredit returns the credit that nodes may get beyond what they have.
func (w *window) availableCredit(have credit) credit {
	c := w.size.minus(w.taken).minus(have)
	if w.behind > 0 && w.fair {
		c.messages = max(c.messages, w.starvedHandlers(have))
	}
	return credit{max(c.messages, 0), max(c.bytes, 0)}
}

// starvedHandlers returns how many handlers could get no message, because ordered messages wait with their credit.
func (w *window) starvedHandlers(have credit) int {
	return min(w.behind, w.handlers-(w.taken.messages-w.behind)-have.messages)
}

// isWorthSending reports whether room is worth a frame: half of what is taken ahead is used, or no message waits and
// the rest may not be enough for the next one.
func (w *window) isWorthSending(room credit, idle bool) bool {
	return room.messages >= max((w.size.messages-w.least+1)/2, 1) || room.bytes >= w.size.bytes/2 ||
		idle && room.bytes > 0 && w.size.bytes-room.bytes < wire.SealedBytes
}

// finish notes that handlers are done with messages.
func (w *window) finish(c credit) {
	w.taken = w.taken.minus(c)
	if w.fair {
		w.finished = min(w.finished+c.messages, fairMessages)
		w.size.messages = max(w.size.messages, w.earnedSize())
	}
}

// earnedSize returns the size that the messages of this period justify. Those of a fast stream count twice, and so may
// wait for two periods: there, large deliveries save more than even shares would.
func (w *window) earnedSize() int { return min(w.finished+max(w.finished-fastFrom, 0), fairMessages) }

// startTiming starts to measure the round trip of a verdict, unless another one is being measured.
func (w *window) startTiming(in *incoming) {
	if w.fair && w.timed == nil {
		w.timed, w.timedAt = in, time.Now()
	}
}

// stopTiming adds the round trip of a message's verdict to the moving average, if it was being measured.
func (w *window) stopTiming(in *incoming) {
	if w.timed == in {
		w.timed = nil
		w.trip += (min(time.Since(w.timedAt), periodMost/periodTrips) - w.trip) / 4
	}
}

// startPeriod starts a period, unless one is running. The caller holds the lock.
func (s *subscription) startPeriod() {
	if w := &s.window; w.fair && !w.pacing {
		w.pacing = true
		time.AfterFunc(max(periodTrips*w.trip, periodLeast), s.endPeriod)
	}
}

// endPeriod shrinks the window to the handlers' pace, by half at most, and looks for messages that are stuck.
func (s *subscription) endPeriod() {
	s.mu.Lock()
	w := &s.window
	w.size.messages = max(w.least, w.earnedSize(), w.size.messages/2)
	w.finished, w.pacing = 0, false
	w.period++
	if s.isStuck() {
		notify(s.stuck)
	}
	if !s.closing && (len(s.queue) > 0 || w.size.messages > w.least) {
		s.startPeriod()
	}
	s.mu.Unlock()
	s.giveCredit(false)
}

// isStuck reports whether a message has waited too long for a handler. The caller holds the lock.
func (s *subscription) isStuck() bool {
	return len(s.queue) > 0 && s.window.period-s.queue[0].period > stuckPeriods
}

// yieldIfStuck gives back all that waits for a handler, if that is still stuck, and reports whether it did. It ends the
// stream first, because nothing else takes credit away from a node, which would deliver the same messages again. It
// returns when they are back in the mailbox, so that the next stream gets none that come after them. A paused
// subscription yields too, until it is resumed.
func (s *subscription) yieldIfStuck(ctx context.Context) bool {
	s.mu.Lock()
	stuck := s.isStuck() || s.isPaused()
	s.mu.Unlock()
	if !stuck {
		return false
	}
	s.unsubscribe(ctx)
	if ctx.Err() == nil {
		returnsBefore(ctx, s.releaseQueue())
	}
	s.awaitResume(ctx)
	s.mu.Lock()
	if s.window.fair {
		s.window.size.messages = s.window.least
	}
	s.mu.Unlock()
	return true
}

// notify wakes whoever waits on a channel that has room for one signal.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
