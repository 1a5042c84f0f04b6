package bench

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// receiveMost is how many messages a receiver asks for at a time.
	receiveMost = 256
	// receiverMeters is how many meters all receivers share. One for each would be too many: there are as many
	// receivers as mailboxes.
	receiverMeters = 8
)

// received is a message on its way from its receiver to its acknowledgement.
type received struct {
	stamp stamp
	asked time.Time     // when its receiver began to wait for it
	took  time.Duration // from when it was due until its receiver had it
}

// batch is messages that are acknowledged together.
type batch struct {
	messages []Received
	counted  []received // those of this load that came for the first time
}

// openReceiver returns a receiver for a mailbox, as [Target.Receiver] does.
type openReceiver func(ctx context.Context, mailbox int) (Receiver, error)

// receive starts a receiver for every mailbox.
func (l *load) receive(ctx context.Context, open openReceiver) error {
	ctx, l.stopReceiving = context.WithCancel(ctx)
	return l.startReceivers(ctx, l.o.Mailboxes, func(m int) (Receiver, error) { return open(ctx, m) })
}

// receiveAll starts receivers by pattern, and returns when they have the messages that opened the sessions.
func (l *load) receiveAll(ctx context.Context, t PatternTarget) error {
	ctx, l.stopReceiving = context.WithCancel(ctx)
	all, err := t.PatternReceivers(ctx)
	if err == nil {
		err = l.startReceivers(ctx, len(all), func(i int) (Receiver, error) { return all[i], nil })
	}
	if err != nil {
		return err
	}
	return awaitMessages(ctx, &l.uncounted, int64(l.o.Senders*l.o.Mailboxes))
}

// awaitMessages waits until a count of received messages has reached want.
func awaitMessages(ctx context.Context, count *atomic.Int64, want int64) (err error) {
	came, since := int64(0), time.Now()
	for err == nil && came < want {
		time.Sleep(10 * time.Millisecond)
		if now := count.Load(); now > came {
			came, since = now, time.Now()
		} else if time.Since(since) > patience {
			return fmt.Errorf("%d messages did not arrive within %v", want-came, patience)
		}
		err = context.Cause(ctx)
	}
	return err
}

func (l *load) startReceivers(ctx context.Context, n int, receiver func(int) (Receiver, error)) error {
	first := len(l.meters)
	for range receiverMeters {
		l.meters = append(l.meters, newMeter(len(l.meters[0].messages)))
	}
	for m := range n {
		r, err := receiver(m)
		if err != nil {
			return fmt.Errorf("receiver of mailbox %d: %w", m, err)
		}
		// One goroutine receives messages while the other waits for acks to be confirmed.
		batches := make(chan batch, 1)
		l.receiving.Go(func() {
			defer close(batches)
			l.take(ctx, r, batches)
		})
		l.receiving.Go(func() {
			defer r.Close()
			for b := range batches {
				l.acknowledge(ctx, r, b, l.meters[first+m%receiverMeters])
			}
		})
	}
	return nil
}

// take receives and checks messages until ctx ends.
func (l *load) take(ctx context.Context, r Receiver, batches chan<- batch) {
	for ctx.Err() == nil {
		asked := time.Now()
		messages, err := r.Receive(ctx, receiveMost)
		if err != nil {
			if ctx.Err() == nil {
				l.fail(fmt.Errorf("receiving failed: %w", err))
			}
			return
		}
		if len(messages) == 0 {
			continue
		}
		now := time.Now()
		b := batch{messages: messages, counted: make([]received, 0, len(messages))}
		for _, m := range messages {
			s, err := readStamp(m.Body())
			if err != nil {
				l.fail(err)
				return
			}
			if s.load != l.id || !l.flows[s.sender].take(&s) {
				continue
			}
			if l.order != nil && !l.order.follows(&s) {
				l.fail(errOrder)
				return
			}
			b.counted = append(b.counted, received{stamp: s, asked: asked, took: now.Sub(s.due)})
		}
		l.uncounted.Add(int64(len(messages) - len(b.counted)))
		batches <- b
	}
}

func (l *load) acknowledge(ctx context.Context, r Receiver, b batch, m *meter) {
	if err := r.Ack(ctx, b.messages); err != nil {
		if ctx.Err() == nil {
			l.fail(fmt.Errorf("acknowledging failed: %w", err))
		}
		return
	}
	run, now := int(l.run.Load()), time.Now()
	for i := range b.counted {
		c := &b.counted[i]
		if !l.awaited { // a backlog: its messages were due long ago
			c.took = now.Sub(c.asked)
		}
		m.note(run, c.took, nil)
		if l.awaited {
			f := l.flows[c.stamp.sender]
			f.came(&f.places[c.stamp.place])
		} else if l.waiting.Add(-1) == 0 {
			close(l.drained)
		}
	}
}

// stopReceivers stops the receivers. Messages that they have not acknowledged are delivered again later.
func (l *load) stopReceivers() {
	if l.stopReceiving != nil {
		l.stopReceiving()
	}
	l.receiving.Wait()
}
