package bench

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/sealmq/sealmq/client"
)

var _ PatternTarget = (*SealMQ)(nil)

// batchesAtOnce is how many batches of a subscription are handled at a time: one is opened while another waits for its
// acks to be confirmed.
const batchesAtOnce = 2

// PatternReceivers has each owner subscribe to all its mailboxes with [client.Client.WorkBatch].
func (s *SealMQ) PatternReceivers(ctx context.Context) (all []Receiver, err error) {
	for i, c := range s.owners {
		r := subscribe(ctx, c, fmt.Sprintf("bench.%d.>", i))
		for range batchesAtOnce {
			all = append(all, r)
		}
	}
	return all, nil
}

// subscribe returns a receiver for a mailbox or a pattern.
func subscribe(ctx context.Context, c *client.Client, name string) Receiver {
	ctx, stop := context.WithCancelCause(ctx)
	r := &patternReceiver{client: c, ctx: ctx, stop: stop, batches: make(chan []Received)}
	r.working.Go(func() {
		stop(c.WorkBatch(ctx, name, r.handle, client.Concurrency(batchesAtOnce),
			client.Batch(receiveMost, 0), client.Prefetch(4*receiveMost, 64<<20)))
	})
	return r
}

// patternReceiver hands the batches of a subscription to the load.
type patternReceiver struct {
	client  *client.Client
	ctx     context.Context // ends with the subscription
	stop    context.CancelCauseFunc
	working sync.WaitGroup
	batches chan []Received
}

// firstOfBatch is the message that leads Ack back to the handler.
type firstOfBatch struct {
	sealmqMessage
	all   []*client.Message
	acked chan struct{}
}

func (r *patternReceiver) handle(_ context.Context, messages []*client.Message) error {
	batch := make([]Received, len(messages))
	for i, m := range messages {
		batch[i] = sealmqMessage{m}
	}
	first := &firstOfBatch{sealmqMessage{messages[0]}, messages, make(chan struct{})}
	batch[0] = first
	select {
	case r.batches <- batch:
	case <-r.ctx.Done():
	}
	select {
	case <-first.acked:
		return nil
	case <-r.ctx.Done():
		return client.NackWith(nil, client.Release())
	}
}

func (r *patternReceiver) Receive(context.Context, int) ([]Received, error) {
	select {
	case batch := <-r.batches:
		return batch, nil
	case <-r.ctx.Done():
		return nil, context.Cause(r.ctx)
	}
}

func (r *patternReceiver) Ack(ctx context.Context, batch []Received) error {
	first := batch[0].(*firstOfBatch)
	defer close(first.acked)
	return cmp.Or(r.client.AckAll(ctx, first.all...)...)
}

func (r *patternReceiver) Close() error {
	r.stop(nil)
	r.working.Wait()
	return nil
}
