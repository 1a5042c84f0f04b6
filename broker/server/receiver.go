package server

import (
	"crypto/rand"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// receiver is a pull or a subscription. It works in rounds: it asks for one lease, delivers what the lease brings, and
// asks again while it has credit. So it delivers messages in the order of their leases. If something ends the receiver
// during a round, the answer that ends its request is sent after the round, because it must be the last.
type receiver struct {
	conn     *conn
	group    *mailGroup
	row      *storage.Mailbox // as it was when the receiver began; name and owner never change
	request  uint32
	mailbox  wire.MailboxRef
	id       [16]byte // the client's receiver id
	pull     bool
	inParts  bool             // the reply to a pull may have several frames
	receipts bool             // also gets the cluster's receipts
	attempt  [16]byte         // attempt id of a pull
	lease    uint32           // how long leases last, in ms; 0 for the mailbox's default
	workers  uint16           // how many messages the client handles at once; 0 if it has not said so
	perKey   uint16           // how many messages of one ordering key a lease may have
	isolates bool             // the client handles suspects alone
	places   []place          // its places in successions, guarded by the lock of the takeovers
	leasing  pending          // the lease command of the round that is on its way
	line     *line[*receiver] // which counts that command
	rules    machine.LeaseRules
	route    wire.ReplyRoute // of a pull that waits for replies
	// leasedMillis is the group's time at which a subscription began, or last got messages.
	leasedMillis atomic.Int64
	turnOwed     owedTurn

	mu          sync.Mutex
	messages    uint32 // credit left, in messages
	bytes       int64  // credit left, in bytes; below zero after a delivery that was larger
	epochs      []epochRange
	turn        int               // counts up to choose which range of epochs is asked for next
	misses      int               // ranges of epochs asked for in vain since something became ready
	emptyReason wire.Empty        // the last round brought no messages
	round       uint64            // the wait list's round in which it was last offered messages
	held        []*leasedMessages // what earlier connections had leased when it took over; delivered first
	busy        bool              // a round is on its way
	again       bool              // messages became ready during the round
	behind      bool              // at its last lease, ordered messages waited for others; a share does not count those
	expired     bool              // a pull's wait is over
	final       wire.Message      // the answer that ends it, once that is known
	ended       bool              // final was sent
	timer       *time.Timer       // ends the wait of a pull
}

// leasedMessages are messages to deliver to a receiver, with the lease that holds them.
type leasedMessages struct {
	*machine.Outcome
	// inherited says that the client may have these messages already, from an earlier connection. They are never given
	// back, because the client may be working on them. Those that it has settled by the time of their delivery are left
	// out.
	inherited bool
}

// start starts the first round of a new receiver. If no round can start, a pull without a wait is answered at once.
func (r *receiver) start() {
	r.tryStartRound()
	if r.conn.leaving.Load() {
		r.fail(errStopping) // it was added while the connection was ending all others
	}
	r.mu.Lock()
	r.setEmptyAnswerIfDue()
	r.mu.Unlock()
	r.closeIfDone()
}

// startWaitTimer starts the timer that ends a pull's wait after d, unless the pull has ended already.
func (r *receiver) startWaitTimer(d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		r.timer = time.AfterFunc(d, r.handleWaitTimeout)
	}
}

// tryStartRound starts a round if the receiver can take messages, without an offer from the wait list.
func (r *receiver) tryStartRound() { r.startRound(0, leaseMessages) }

// startRound proposes a lease command, or queues inherited messages for delivery, if the receiver can take messages.
// round is the round of the wait list that offers them, or 0 if the receiver starts by itself. It returns how many new
// messages the receiver has asked for.
func (r *receiver) startRound(round, share uint64) uint64 {
	if round != 0 && r.yieldsToPatterns() {
		return 0
	}
	command, held := r.prepareRound(round, share)
	if held != nil {
		r.enqueueDelivery(held)
		return 0
	}
	if command == nil {
		return 0
	}
	asked := uint64(command.MaxMessages)
	command.MaxBytes = min(command.MaxBytes, uint64(r.limitLease()))
	rand.Read(command.Lease[:])
	if !r.pull {
		rand.Read(command.Attempt[:])
	}
	if err := r.conn.mayReceive(r.row); err != nil {
		r.fail(err)
		r.endRound(false)
		return 0
	}
	if !r.conn.mayAck(r.row) {
		command.Workers = storage.NoneAtWork // or it could kill messages by letting leases end
	} else {
		command.Blame = storage.BlameShared
		if r.isolates {
			command.Blame = storage.BlameNone
		}
	}
	var ok bool
	r.leasing, ok = r.group.takeovers.beginLease(r)
	if !ok {
		r.fail(errTakenOver)
		r.endRound(false)
		return 0
	}
	r.line = r.group.waits.beginLease(r.mailbox.ID)
	if err := r.group.ProposeNow(node.NewCommand(r.encodeLease(command), (*leaseDone)(r))); err != nil {
		r.leasing.done()
		r.failLease(err)
		return 0
	}
	return asked
}

// failLease ends the receiver after its lease command has failed.
func (r *receiver) failLease(err error) {
	r.fail(err)
	r.group.waits.endLease(r.mailbox.ID, r.line, 0, readyUnknown)
	r.endRound(false)
}

// limitLease returns how many bytes the next lease may have, if the credit allows.
func (r *receiver) limitLease() int64 {
	readable := r.conn.out.meter.estimateShare()
	if readable <= leaseBytes || r.pull && !r.inParts {
		return leaseBytes
	}
	listed, readyBytes := r.group.waits.countTakers(r.mailbox.ID)
	return limitLease(readable, readyBytes, listed+r.group.patterns.countMatches(r.mailbox.ID))
}

// prepareRound marks the receiver as busy and returns what the round begins with: messages that the client held before
// it reconnected, or a command for a new lease. Both are nil if no round can begin.
func (r *receiver) prepareRound(round, share uint64) (command *machine.Lease, held *leasedMessages) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if round != 0 {
		if r.round == round {
			return nil, nil
		}
		r.round, r.misses = round, 0
	}
	if r.final != nil || r.messages == 0 || r.bytes <= 0 || len(r.epochs) == 0 || r.conn.isSilent() {
		return nil, nil
	}
	if r.busy {
		r.again = true
		return nil, nil
	}
	allowed := min(r.messages, leaseMessages)
	if !isPrefetching(r.messages, r.workers) && !r.behind {
		allowed = uint32(min(uint64(allowed), share))
	}
	if r.workers > 0 {
		allowed = r.asWorker().limitLease(allowed)
	}
	// A pull may repeat an attempt, and is told why it gets nothing.
	if allowed == 0 || !r.pull && len(r.held) == 0 && r.group.pacing.isExhausted(r.mailbox.ID) {
		return nil, nil
	}
	r.busy, r.again = true, false
	r.conn.out.meter.rounds.Add(1)
	if len(r.held) > 0 {
		return nil, r.takeHeldBatch()
	}
	epochs := r.epochs[r.turn%len(r.epochs)]
	return &machine.Lease{
		Mailbox: r.mailbox.ID, Principal: r.conn.principal, Receiver: r.id, Attempt: r.attempt,
		MaxMessages: allowed, MaxBytes: uint64(r.bytes),
		EpochLow: epochs.low, EpochHigh: epochs.high, LeaseMillis: r.lease, Workers: r.workers,
		PerKey: leasePerKey(r.perKey), Rules: r.rules,
	}, nil
}

func (r *receiver) asWorker() worker {
	return worker{workerKey{r.mailbox.ID, r.id}, r.conn, r.group, r.workers}
}

// covers reports whether the receiver is for a mailbox.
func (r *receiver) covers(mailbox [16]byte) bool { return mailbox == r.mailbox.ID }

// takeHeldBatch takes the next held messages, as many as the credit allows. The caller holds the lock.
func (r *receiver) takeHeldBatch() *leasedMessages {
	first := r.held[0]
	most, mostBytes := min(len(first.Deliveries), int(min(r.messages, leaseMessages))), min(r.bytes, leaseBytes)
	n, size := 0, int64(0)
	for n < most && (n == 0 || size < mostBytes) {
		size += int64(first.Deliveries[n].Length)
		n++
	}
	if n == len(first.Deliveries) {
		r.held = r.held[1:]
		return first
	}
	part := *first.Outcome
	part.Deliveries = first.Deliveries[:n:n]
	first.Deliveries = first.Deliveries[n:]
	return &leasedMessages{&part, true}
}

// leaseDone is the receiver as the completion of its lease command.
type leaseDone receiver

func (d *leaseDone) Done(o *machine.Outcome, err error) {
	r := (*receiver)(d)
	r.leasing.done()
	if err = outcomeError(o, err); err != nil {
		r.failLease(err)
		return
	}
	// The outcome tells how much was ready at its place in the log. Whatever woke the receiver before is included in
	// that.
	r.mu.Lock()
	r.again = false
	r.behind = o.Behind > 0
	r.mu.Unlock()
	// A receiver that cannot take the ready messages has had its turn too. A pull with messages leaves the line anyway.
	hadTurn := len(o.Deliveries) > 0 && !r.pull || len(o.Deliveries) == 0 && o.Ready > 0
	r.group.waits.noteLease(r.mailbox.ID, r, estimateReadyBytes(o), hadTurn)
	r.group.waits.endLease(r.mailbox.ID, r.line, len(o.Deliveries), o.Ready)
	// The pace timer may fire at once, and endLease must not mark the mailbox as drained after that.
	r.group.notePace(o)
	r.group.WakeReceivers(o) // The command may have removed expired messages that held up others.
	r.group.deadlines.notePostponed(o)
	if len(o.Deliveries) == 0 {
		r.handleEmptyLease(o)
		return
	}
	r.group.deadlines.push(o.Mailbox, o.Deadline)
	leased := &leasedMessages{Outcome: new(*o)}
	if r.workers > 0 {
		r.leasedMillis.Store(o.TimeMillis)
		r.turnOwed.noteLease(o)
		leased.Deliveries = r.asWorker().screenLease(o.Lease, o.Deliveries)
	}
	// Bodies may have to be read from the disk, and other commands must not wait for that.
	r.enqueueDelivery(leased)
}

// enqueueDelivery hands leased messages to the connection's delivery queue. If that is closed, it releases them and
// ends the round.
func (r *receiver) enqueueDelivery(c *leasedMessages) {
	if !r.conn.deliveries.enqueue(r, c) {
		r.releaseUndelivered(c, c.Deliveries)
		r.endRound(false)
	}
}

// handleEmptyLease ends a round that brought no messages. If some are ready all the same, they are of other key epochs,
// or the mailbox has as many under lease as it may. The receiver first tries its other ranges of epochs, and then lets
// other receivers have a turn.
func (r *receiver) handleEmptyLease(o *machine.Outcome) {
	ready := o.Ready
	r.mu.Lock()
	r.emptyReason = wire.Empty(o.Empty)
	r.misses++
	more := ready > 0 && r.misses < len(r.epochs)
	if more {
		r.turn++
	} else {
		r.misses = 0
	}
	r.mu.Unlock()
	r.endRound(more)
	if ready > 0 && !more {
		r.group.waits.passOn(r.mailbox.ID, ready)
	}
}

// endRound ends a round, and begins another one if more is true, if messages became ready meanwhile, or if there are
// held or reserved messages left. If the receiver has ended meanwhile, endRound closes it.
func (r *receiver) endRound(more bool) {
	r.conn.out.meter.rounds.Add(-1)
	r.mu.Lock()
	r.busy = false
	if !more {
		r.setEmptyAnswerIfDue()
	}
	again := r.final == nil && (more || r.again || len(r.held) > 0 || r.hasReserved())
	r.mu.Unlock()
	if again {
		if r.startRound(0, leaseMessages) > 0 || !r.pull {
			return
		}
		r.mu.Lock()
		r.setEmptyAnswerIfDue() // The connection may have fallen silent after the pull's wait had ended.
		r.mu.Unlock()
	}
	r.closeIfDone()
}

// deliverPull answers a pull with what its lease has brought. A client discards the parts of a reply that fails.
func (r *receiver) deliverPull(c *leasedMessages) {
	defer r.endRound(false)
	// Even without messages the pull must end, because its attempt id would bring the same lease again.
	last := &wire.Deliver{Mailbox: r.mailbox}
	rest, taken := c.Deliveries, 0
	for parts := 0; len(rest) > 0; {
		m, left, err := r.deliverNextFrame(c, rest)
		if err != nil {
			r.releaseUndelivered(c, c.Deliveries)
			r.fail(err)
			return
		}
		rest = left
		if m == nil {
			continue
		}
		taken += len(m.Items)
		if len(rest) == 0 || !r.inParts || parts == wire.PullParts {
			last = m
			break
		}
		// If this fails, the connection is ending, and the next turn of the loop notices that.
		r.conn.send(r.request, &wire.DeliverMany{Deliveries: []wire.Deliver{*m}})
		parts++
	}
	if taken == 0 {
		r.end(last)
		return
	}
	r.setAnswer(last)
	r.releaseUndelivered(c, rest)
	r.conn.server.metrics.deliveries.Add(float64(taken))
}

// deliver sends what a lease has brought, and takes it from the credit. The connection's delivery queue calls it.
func (r *receiver) deliver(c *leasedMessages) {
	if r.pull {
		r.deliverPull(c)
		return
	}
	taken, bytes := 0, int64(0)
	for rest := c.Deliveries; len(rest) > 0; {
		m, left, err := r.deliverNextFrame(c, rest)
		if err != nil {
			r.releaseUndelivered(c, rest)
			r.fail(err)
			break
		}
		rest = left
		if m == nil {
			continue
		}
		taken += len(m.Items)
		for i := range m.Items {
			bytes += int64(len(m.Items[i].Sealed))
		}
	}
	r.conn.server.metrics.deliveries.Add(float64(taken))
	r.mu.Lock()
	r.messages -= min(r.messages, uint32(taken))
	r.bytes -= bytes
	r.turn++
	r.misses = 0
	r.again = r.again || c.inherited || c.Ready > 0
	r.mu.Unlock()
	r.endRound(false)
}

var (
	errTakenOver   = refusal(wire.CodeUnavailable, "the receiver has reconnected on another connection")
	errConnClosing = refusal(wire.CodeShuttingDown, "the connection is closing")
)

// deliverNextFrame waits for room in the outbox, builds one frame from the messages at the front of rest, and returns
// the frame and the remaining messages. It sends the frame, unless the receiver is a pull. m is nil if there is nothing
// to deliver, or if the client has just settled some of the messages. The caller then continues with left.
func (r *receiver) deliverNextFrame(c *leasedMessages, rest []machine.Delivery) (
	m *wire.Deliver, left []machine.Delivery, err error) {
	if r.conn.out.awaitRoom() != nil {
		return nil, nil, errConnClosing
	}
	if err := r.mayDeliver(); err != nil {
		return nil, nil, err
	}
	o, front := c.Outcome, rest
	if c.inherited {
		if o, err = r.filterStillHeld(c.Lease, rest); o == nil || err != nil {
			return nil, nil, err
		}
		front = o.Deliveries
	}
	m, n, err := r.group.buildDelivery(r.conn, r.mailbox, o, front)
	if err != nil {
		return nil, nil, err
	}
	front, left = front[:n], rest[n:]
	if c.inherited {
		// The rows list held messages by number, and may lack some of rest.
		left = deliveriesAfter(rest, front)
	}
	if m == nil {
		return nil, left, nil
	}
	// Reading the bodies may have taken long, so check again.
	if err := r.mayDeliver(); err != nil {
		return nil, nil, err
	}
	switch {
	case r.pull: // deliverPull sends it.
	case c.inherited:
		if sent, err := r.sendHeld(m, front); !sent {
			return nil, rest, err
		}
	case r.conn.send(r.request, m) != nil:
		return nil, nil, errConnClosing
	}
	r.conn.window.recordDelivery(m)
	return m, left, nil
}

// deliveriesAfter returns the messages in all that come after the last one of front.
func deliveriesAfter(all, front []machine.Delivery) []machine.Delivery {
	last := front[len(front)-1].Seq
	for len(all) > 0 && all[0].Seq <= last {
		all = all[1:]
	}
	return all
}

// mayDeliver returns an error if the receiver must not get the messages that were leased for it: another receiver has
// taken over, or the client may not receive any more.
func (r *receiver) mayDeliver() error {
	if r.group.takeovers.isTakenOver(r) {
		return errTakenOver
	}
	return r.conn.mayReceive(r.row)
}

// sendHeld sends messages that the client may have already, unless the client has settled one of them. A client that
// was told that a message is settled must not get it again.
func (r *receiver) sendHeld(m *wire.Deliver, messages []machine.Delivery) (sent bool, err error) {
	for {
		before := r.conn.settled.Load()
		o, err := r.filterStillHeld(m.Lease, messages)
		if o == nil || err != nil || len(o.Deliveries) < len(messages) {
			return false, err
		}
		sent, err = r.conn.sendIf(func() bool { return r.conn.settled.Load() == before }, r.request, m)
		if err != nil {
			return false, errConnClosing
		}
		if sent {
			return true, nil
		}
	}
}

// releaseUndelivered releases messages that were leased and not delivered, so that another receiver gets them at once.
// If another connection of the client has taken over, it releases nothing: the messages may have been delivered there.
func (r *receiver) releaseUndelivered(c *leasedMessages, messages []machine.Delivery) {
	if c.inherited || len(messages) == 0 {
		return
	}
	if on, ok := r.group.takeovers.beginRelease(r); ok {
		r.group.releaseMessages(r.conn.principal, r.mailbox.ID, c.Lease, messages, on)
	}
}

// addCredit adds to the credit of a subscription. Its key epochs become those of m, except the ones in without.
func (r *receiver) addCredit(m *wire.Credit, without []uint32) {
	r.mu.Lock()
	r.messages = min(r.messages+min(m.Messages, wire.CreditMessages), wire.CreditMessages)
	r.bytes = min(r.bytes+int64(m.Bytes), wire.CreditBytes)
	r.epochs, r.misses = withReceipts(epochsWithout(m.EpochLow, m.EpochHigh, without), r.receipts), 0
	inherits := len(r.held) > 0
	r.mu.Unlock()
	if inherits || !r.group.waits.isDrained(r.mailbox.ID) {
		r.tryStartRound()
	}
}

// excludeEpoch keeps messages of a key epoch away from the receiver.
func (r *receiver) excludeEpoch(epoch uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var left []epochRange
	for _, e := range r.epochs {
		left = append(left, epochsWithout(e.low, e.high, []uint32{epoch})...)
	}
	r.epochs = left
}

// handleWaitTimeout ends the wait of a pull, which is answered without messages. If a round is on its way, the pull is
// answered with what that brings.
func (r *receiver) handleWaitTimeout() {
	r.mu.Lock()
	r.expired = true
	r.setEmptyAnswerIfDue()
	r.mu.Unlock()
	r.closeIfDone()
}

// setEmptyAnswerIfDue makes an empty delivery the answer to a pull whose wait is over, unless a round is on its way.
// The caller holds the lock.
func (r *receiver) setEmptyAnswerIfDue() {
	if r.expired && !r.busy && r.final == nil {
		d := &wire.Deliver{Mailbox: r.mailbox}
		d.SetEmpty(r.emptyReason)
		r.final = d
	}
}

// setAnswer makes a delivery the answer to a pull, and replaces any answer that was set before.
func (r *receiver) setAnswer(m *wire.Deliver) {
	r.mu.Lock()
	r.final = m
	r.mu.Unlock()
}

// end ends the receiver with an answer, unless it has one already.
func (r *receiver) end(answer wire.Message) {
	r.mu.Lock()
	if r.final == nil {
		r.final = answer
	}
	r.mu.Unlock()
	r.group.waits.leave(r.mailbox.ID, r)
	r.closeIfDone()
}

// fail ends the receiver with an error.
func (r *receiver) fail(err error) {
	f := r.conn.server.toFailure(r.group, err)
	if r.pull {
		r.end(f)
		return
	}
	r.end(&wire.SubscriptionEnd{Code: f.Code, RetryAfterMillis: f.RetryAfterMillis, Leader: f.Leader, Detail: f.Detail})
}

// closeIfDone sends the answer that ends the receiver and forgets the receiver, if there is such an answer and no round
// is on its way.
func (r *receiver) closeIfDone() {
	r.mu.Lock()
	if r.final == nil || r.busy || r.ended {
		r.mu.Unlock()
		return
	}
	r.ended = true
	answer := r.final
	if r.timer != nil {
		r.timer.Stop()
	}
	r.mu.Unlock()
	r.group.waits.leave(r.mailbox.ID, r)
	r.group.takeovers.leave(r)
	r.conn.forgetReceiver(r)
	if !r.pull && !r.conn.hasSubscription(r.mailbox.ID, r.id) {
		r.conn.streaks.abandon(r.id, r.covers)
	}
	r.conn.answer(r.request, answer)
}
