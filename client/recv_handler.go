package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// work handles messages one after the other until the subscription closes.
func (s *subscription) work() {
	for {
		in, r := s.next()
		if in == nil {
			return
		}
		s.one(in, r)
	}
}

func (s *subscription) next() (*incoming, *reader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.queue) == 0 && !s.closing {
		s.wake.Wait()
	}
	if s.closing {
		return nil, nil
	}
	in := s.queue[0]
	s.queue[0] = nil
	s.queue = s.queue[1:]
	return in, s.reader
}

// one opens and handles one message.
func (s *subscription) one(in *incoming, r *reader) {
	defer s.free(in)
	s.mu.Lock()
	lost := in.lost || !time.Now().Before(in.lease.ends())
	s.mu.Unlock()
	if lost {
		// Another receiver has the message by now, or will get it.
		in.d.opened()
		s.report("a lease ended before its message was handled", in, errLeaseLost)
		s.done(in)
		return
	}
	m, no := r.open(s.handling, in.d, in.i)
	if no != nil {
		if s.handling.Err() == nil {
			s.opts.onError(no.err)
		}
		s.decideRefused(in, no)
		return
	}
	ctx, cancel := context.WithCancelCause(s.handling)
	defer cancel(nil)
	s.mu.Lock()
	in.message = m
	m.lease.Store(in.lease)
	in.cancel = func() { cancel(errLeaseLost) }
	s.mu.Unlock()
	err := s.call(ctx, m)
	var panicked *panicError
	if errors.As(err, &panicked) {
		s.terminate(definite(CodePanic, err, "the handler panicked"))
	}
	switch {
	case m.decided.Load():
		s.done(in)
	case err == nil:
		m.acknowledged()
		s.decide(in, verdict{kind: verdictAck})
	case ctx.Err() != nil && context.Cause(ctx) == errLeaseLost:
		s.done(in)
	default:
		if panicked == nil {
			s.report("a handler failed", in, err)
		}
		s.decide(in, nackFor(err, m.Attempt, r.known.delays))
	}
}

// call runs the handler.
func (s *subscription) call(ctx context.Context, m *Message) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = &panicError{v, debug.Stack()}
		}
	}()
	return s.handle(ctx, m)
}

func (s *subscription) decideRefused(in *incoming, no *refusal) {
	l := s.beginFor(in, no.says)
	s.c.refuseOne(l, in.seq, no, func(error) { s.decided(in) })
}

// NackError is an error of a [Handler] that says how its message is given back. Make one with [NackWith].
type NackError struct {
	Err     error
	Options []NackOption
}

func (e *NackError) Error() string { return e.Err.Error() }
func (e *NackError) Unwrap() error { return e.Err }

// NackWith returns err for a [Handler] to return, with options that say how the message is given back: [Delay],
// [Reject] or [Release]. A rejected message comes again after the same delays as one whose handler failed.
func NackWith(err error, opts ...NackOption) error { return &NackError{err, opts} }

// failureDelays says how long a message is put aside whose handler failed: first for a while, then for twice as long
// each time, and never for longer than most. A message that came again at once would use up its failures before anybody
// could mend anything.
type failureDelays struct{ first, most time.Duration }

// defaultDelays are those of mailboxes that are set to no others.
var defaultDelays = failureDelays{time.Second, 5 * time.Minute}

// after returns the delay after a number of attempts. It is shortened at random by up to a quarter, so that messages
// that failed together do not come again together. There are only a few different times, so that nacks can still share
// frames.
func (f failureDelays) after(attempt int) time.Duration {
	d := min(f.first, f.most)
	for range min(max(attempt-1, 0), 64) {
		d = min(2*d, f.most)
	}
	return d - d/32*time.Duration(rand.N(9))
}

// nackFor returns the verdict that a handler's error means.
func nackFor(err error, attempt int, delays failureDelays) verdict {
	v := verdict{kind: verdictNack, nack: wire.NackReject}
	var with *NackError
	if errors.As(err, &with) {
		for _, option := range with.Options {
			option(&v)
		}
	}
	if v.nack == wire.NackReject && v.delayMillis == 0 {
		v.delayMillis = uint32(delays.after(attempt).Milliseconds())
	}
	return v
}

// keepLeases extends the leases of messages that wait for a handler or are being handled.
func (s *subscription) keepLeases(stop <-chan struct{}) {
	for {
		timer := time.NewTimer(s.untilExtension())
		select {
		case <-stop:
			timer.Stop()
			return
		case <-s.leased:
			// The new lease may be shorter than the others.
			timer.Stop()
			continue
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
		shortest = min(shortest, in.lease.lasts())
	}
	if s.opts.lease > 0 {
		shortest = min(shortest, s.opts.lease)
	}
	return max(shortest/extendLooks, 50*time.Millisecond)
}

// extendAll extends every lease of which less than two thirds are left.
func (s *subscription) extendAll() {
	now := time.Now()
	var due []*incoming
	s.mu.Lock()
	for _, in := range s.held {
		if !in.decided && in.lease.ends().Sub(now) < in.lease.lasts()*2/3 {
			due = append(due, in)
		}
	}
	s.mu.Unlock()
	v := verdict{kind: verdictExtend, leaseMillis: leaseMillis(s.opts.lease)}
	for _, in := range due {
		s.mu.Lock()
		l := in.lease
		s.mu.Unlock()
		s.c.settle(settleKey{l.mailbox, l.id, v}, settleOp{seq: in.seq, lease: l, then: func(err error) {
			if isCode(err, CodeLeaseLost) {
				s.lost(in, l)
			}
		}})
	}
}

// lost ends the handling of a message whose lease is gone, unless the message has come again under another one.
func (s *subscription) lost(in *incoming, l *lease) {
	s.mu.Lock()
	if in.lease != l || in.decided {
		s.mu.Unlock()
		return
	}
	in.lost = true
	cancel := in.cancel
	s.mu.Unlock()
	s.report("a lease was lost", in, errLeaseLost)
	if cancel != nil {
		cancel()
	}
}

// panicError holds the value that a handler panicked with.
type panicError struct {
	value any
	stack []byte
}

func (e *panicError) Error() string { return fmt.Sprintf("%v\n%s", e.value, e.stack) }

// Unwrap returns the value if it is an error.
func (e *panicError) Unwrap() error {
	err, _ := e.value.(error)
	return err
}

// errLeaseLost ends the context of a handler whose message another receiver may get.
var errLeaseLost = errors.New("the lease of the message was lost")
