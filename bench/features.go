package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// FeatureTarget is a broker that has ordering keys and can retain acknowledged messages.
type FeatureTarget interface {
	Target
	// Retain makes all mailboxes retain their acknowledged messages.
	Retain(ctx context.Context) error
	// Audit makes the broker record who sends and receives the messages of all mailboxes.
	Audit(ctx context.Context) error
	// Block stores n messages in the first mailbox. They have one ordering key, and wait behind a delayed message.
	Block(ctx context.Context, n int) error
	// OrderedReceiver is like Receiver, but may return several messages of an ordering key at once.
	OrderedReceiver(ctx context.Context, mailbox int) (Receiver, error)
	// Replayer returns a receiver that reads a mailbox from its oldest message. Its Ack does nothing.
	Replayer(ctx context.Context, mailbox int) (Receiver, error)
	// Rejecter returns a receiver whose Ack makes dead letters of the messages.
	Rejecter(ctx context.Context, mailbox int) (Receiver, error)
	// Requeuer returns a receiver that gets the dead letters of a mailbox.
	Requeuer(ctx context.Context, mailbox int) (Receiver, error)
}

// OrderedSender is the sender of a [FeatureTarget].
type OrderedSender interface {
	Sender
	// SendOrdered is like Send for a message with an ordering key.
	SendOrdered(ctx context.Context, mailbox int, body []byte, key, orderKey string, done func(error))
}

// Feature is a workload that measures one feature of mailboxes.
type Feature struct {
	Name string
	// Base names the feature that this one is compared with. It is empty for a plain workload.
	Base string
	Run  func(context.Context, FeatureTarget, Options) (*Report, error)
}

// Features returns all features. Each comes after its base.
func Features() []Feature {
	return []Feature{
		{Name: "e2e", Run: plain(EndToEnd)},
		{Name: "keep", Base: "e2e", Run: retained},
		{Name: "audit", Base: "e2e", Run: audited},
		{Name: "one-key", Base: "e2e", Run: func(ctx context.Context, t FeatureTarget, o Options) (*Report, error) {
			return ordered(ctx, t, o, 1, 0)
		}},
		{Name: "keys", Base: "e2e", Run: func(ctx context.Context, t FeatureTarget, o Options) (*Report, error) {
			return ordered(ctx, t, o, o.OrderKeys, 0)
		}},
		{Name: "blocked", Base: "keys", Run: func(ctx context.Context, t FeatureTarget, o Options) (*Report, error) {
			return ordered(ctx, t, o, o.OrderKeys, o.Blocked)
		}},
		{Name: "drain", Run: plain(Drain)},
		{Name: "replay", Base: "drain", Run: replay},
	}
}

func plain(run func(context.Context, Target, Options) (*Report, error),
) func(context.Context, FeatureTarget, Options) (*Report, error) {
	return func(ctx context.Context, t FeatureTarget, o Options) (*Report, error) { return run(ctx, t, o) }
}

// retained is [EndToEnd] on mailboxes that retain their acknowledged messages.
func retained(ctx context.Context, t FeatureTarget, o Options) (*Report, error) {
	return endToEnd(ctx, "keep", t, o, func(ctx context.Context, l *load) error {
		if err := t.Retain(ctx); err != nil {
			return err
		}
		return l.receive(ctx, t.Receiver)
	})
}

// audited is [EndToEnd] on mailboxes with access records.
func audited(ctx context.Context, t FeatureTarget, o Options) (*Report, error) {
	return endToEnd(ctx, "audit", t, o, func(ctx context.Context, l *load) error {
		if err := t.Audit(ctx); err != nil {
			return err
		}
		return l.receive(ctx, t.Receiver)
	})
}

// ordered is [EndToEnd] with ordering keys, beside a number of messages that wait behind another key.
func ordered(ctx context.Context, t FeatureTarget, o Options, keys, blocked int) (*Report, error) {
	return endToEnd(ctx, "keys", t, o, func(ctx context.Context, l *load) error {
		if blocked > 0 {
			l.o.Progress("storing %d messages behind one ordering key", blocked)
			if err := t.Block(ctx, blocked); err != nil {
				return err
			}
		}
		l.order = newOrder(keys, l.o.Senders)
		return l.receive(ctx, t.OrderedReceiver)
	})
}

// replay is [Drain] for a backlog that was acknowledged before, and is read again.
func replay(ctx context.Context, t FeatureTarget, o Options) (*Report, error) {
	if o.Runs != 1 {
		return nil, errors.New("a replay has one run, because it reads all that a mailbox has retained")
	}
	return drain(ctx, "replay", t, o, t.Replayer, func(ctx context.Context, filled *load) error {
		if err := t.Retain(ctx); err != nil {
			return err
		}
		return settleAll(ctx, t.Receiver, filled)
	})
}

// settleAll receives and settles the backlog of a load, which can then receive it once more.
func settleAll(ctx context.Context, open openReceiver, filled *load) error {
	filled.o.Progress("settling them")
	l, ctx := newLoad(ctx, filled.o, 1, filled.flows[0].most, true, false)
	defer l.fail(nil)
	l.id = filled.id
	err := l.receive(ctx, open)
	defer l.stopReceivers()
	if err != nil {
		return err
	}
	select {
	case <-l.drained:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(drainWithin):
		return fmt.Errorf("%d messages did not arrive within %v", l.waiting.Load(), drainWithin)
	}
}

// order assigns the ordering keys of a load, and checks that each sender's messages of a key arrive in order.
type order struct {
	keys []string
	last []atomic.Uint64 // the sequence number that arrived last, for each sender and key
}

var errOrder = errors.New("the messages of an ordering key arrived out of order")

func newOrder(keys, senders int) *order {
	o := &order{last: make([]atomic.Uint64, keys*senders)}
	for i := range keys {
		o.keys = append(o.keys, fmt.Sprint("key-", i))
	}
	return o
}

// keyOf returns the number of a message's key. The choice is uniform, and a receiver can repeat it.
func (o *order) keyOf(sender uint32, sequence uint64) int {
	x := (sequence + uint64(sender)<<40) * 0x9e3779b97f4a7c15
	x = (x ^ x>>32) * 0xd6e8feb86659fd93
	return int((x >> 32) % uint64(len(o.keys)))
}

// follows notes that a message has arrived, and reports whether no later message of its sender and key came before it.
func (o *order) follows(s *stamp) bool {
	return o.last[int(s.sender)*len(o.keys)+o.keyOf(s.sender, s.sequence)].Swap(s.sequence) < s.sequence
}
