package client

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
)

// inbox is a mailbox that a stream delivers from.
type inbox struct {
	name   string
	reader atomic.Pointer[reader] // replaced when there are new keys
}

// heldKey names a message among those of all mailboxes.
type heldKey struct {
	mailbox [16]byte
	seq     uint64
}

func (k *heldKey) id() (id [24]byte) {
	*(*[16]byte)(id[:]) = k.mailbox
	binary.LittleEndian.PutUint64(id[16:], k.seq)
	return id
}

// incoming is a message that was delivered to a subscription.
type incoming struct {
	heldKey
	from    *inbox
	d       *delivery // not to be used once the message is opened
	i       int
	bytes   int
	period  int  // of the window, when it came
	suspect bool // see isolate

	// The subscription's lock guards these.
	lease   *lease                  // the newest lease
	message *Message                // once it is opened
	cancel  context.CancelCauseFunc // of its handler
	decided bool                    // its verdict is on its way
	acked   bool                    // the verdict is an ack
	lost    bool                    // another receiver has it, or will
}

// open reports whether the message is still the subscription's to settle.
func (in *incoming) open() bool {
	return !in.decided && !in.lost && (in.message == nil || !in.message.decided.Load())
}

// ownLease returns the lease as the handler may have extended it.
func (in *incoming) ownLease() *lease {
	if in.message != nil {
		return in.message.lease.Load()
	}
	return in.lease
}

// givenBack reports whether the subscription or the handler has nacked the message.
func (in *incoming) givenBack() bool {
	return in.decided && !in.acked || in.message != nil && in.message.nacked.Load() != nil
}

// deliver queues the messages of a delivery for the workers. It is called by the connection's reader.
func (s *subscription) deliver(a *stream, from *inbox, d *delivery) {
	s.c.learnSessions(d)
	s.mu.Lock()
	a.credit = a.credit.minus(d.cost())
	s.take(from, d, make([]incoming, len(d.Items)))
	s.mu.Unlock()
	s.changed()
}

// take is the part of deliver under the lock. all is memory for the messages.
func (s *subscription) take(from *inbox, d *delivery, all []incoming) {
	l := d.lease
	for i := range all {
		in, item := &all[i], &d.Items[i]
		history, _ := item.History()
		*in = incoming{
			heldKey: heldKey{l.mailbox.ID, item.Seq}, from: from, d: d, i: i, bytes: len(item.Sealed),
			period: s.window.period, lease: l, suspect: history.Suspect,
		}
		switch known := s.held.Get(in.id()); {
		case known == nil || known.givenBack() && known.lease.id != l.id:
			s.held.Put(in.id(), in)
			s.queue = append(s.queue, in)
			s.window.taken = s.window.taken.plus(credit{1, in.bytes})
			s.wake.Signal()
			continue
		case known.acked && known.lease.id != l.id:
			// The message was handled, but its ack did not arrive under the previous lease. Ack it again.
			s.held.Put(in.id(), in)
			s.handled = append(s.handled, in)
		default:
			// The message is already here: waiting, being handled, or being settled. At most its lease is new.
			known.lease, known.lost = l, false
			if known.message != nil {
				known.message.lease.Store(l)
			}
		}
		d.opened()
	}
	if l.lasts() < s.shortest*3/4 {
		notify(s.shorter)
	}
	s.pace()
}

// changed does what take has left to do.
func (s *subscription) changed() {
	s.mu.Lock()
	handled, late := s.handled, s.drained
	s.handled = nil
	s.mu.Unlock()
	for _, in := range handled {
		s.decide(in, verdict{kind: verdictAck}, nil)
	}
	if late {
		s.releaseQueue()
	}
	s.giveCredit(false)
}

// free gives back the credit of messages that a worker is done with.
func (s *subscription) free(all ...*incoming) {
	s.mu.Lock()
	for _, in := range all {
		s.window.finish(credit{1, in.bytes})
	}
	if s.begun -= len(all); s.isolating {
		s.wake.Broadcast()
	}
	s.pace()
	note := s.creditDue(false)
	s.mu.Unlock()
	note.send()
}

// releaseQueue releases the messages that wait for a worker.
func (s *subscription) releaseQueue() (wait func()) {
	s.mu.Lock()
	unread := s.queue
	s.queue = nil
	for _, in := range unread {
		s.window.taken = s.window.taken.minus(credit{1, in.bytes})
	}
	s.mu.Unlock()
	return s.release(unread)
}

// release gives back messages that were not opened. wait returns when all have their answers.
func (s *subscription) release(unread []*incoming) (wait func()) {
	var answers sync.WaitGroup
	for _, in := range unread {
		in.d.opened()
		l := s.beginVerdict(in, released)
		if l == nil { // abandon was first
			continue
		}
		answers.Add(1)
		s.c.settle(settleKey{l.mailbox, l.id, released}, settleOp{seq: in.seq, then: func(err error) {
			s.answered(in, err)
			answers.Done()
		}})
	}
	return answers.Wait
}

// decide sends the verdict on a message, unless it has one. cause is the error that has led to it, if one has.
func (s *subscription) decide(in *incoming, v verdict, cause error) {
	l := s.beginVerdict(in, v)
	if l == nil {
		return
	}
	op := settleOp{seq: in.seq, then: func(err error) { s.answered(in, err) }}
	if cause != nil {
		op.died = func() { s.onError(s.c.died(in.from.name, in.seq, in.message, cause)) }
	}
	s.c.settle(settleKey{l.mailbox, l.id, v}, op)
}

// beginVerdict counts the verdict on a message and returns the message's lease, or nil if it has a verdict already.
func (s *subscription) beginVerdict(in *incoming, v verdict) *lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	if in.decided {
		return nil
	}
	s.verdicts++
	s.window.sent(in)
	in.decided, in.acked = true, v.kind == verdictAck
	return in.lease
}

// answered takes the result of a verdict.
func (s *subscription) answered(in *incoming, err error) {
	if err != nil {
		s.report("a message was not settled", in, in.message, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget(in)
	s.window.answered(in)
	if s.verdicts--; s.verdicts == 0 {
		s.settled.Broadcast()
	}
}

// forget forgets a message. The node may deliver it again. The caller holds the lock.
func (s *subscription) forget(in *incoming) {
	if s.held.Get(in.id()) == in {
		s.held.Delete(in.id())
	}
}
