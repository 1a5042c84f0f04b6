package backend

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// idleSenders is how many senders are kept for later batches. Nodes remember each sender for some minutes.
const idleSenders = 4096

// failFast adds the option with which a caller learns at once that a mailbox is full or paused. Its request would
// otherwise hold memory until its deadline.
func failFast(opts []client.SendOption) []client.SendOption {
	return append(slices.Clip(opts), client.FailFast())
}

// Send sends one message. The client puts concurrent messages to one mailbox into shared batches.
func (b *Backend) Send(ctx context.Context, mailbox string, body []byte, opts ...client.SendOption,
) (client.Sent, error) {
	ctx, cancel := b.Request(ctx)
	defer cancel()
	sent, err := b.conn.Send(ctx, mailbox, body, failFast(opts)...)
	count(b.metrics.sent, err)
	return sent, err
}

// Publish sends a message to the subscribers of a topic, like [client.Client.Publish].
func (b *Backend) Publish(ctx context.Context, topic string, body []byte, opts ...client.SendOption,
) (client.Published, error) {
	ctx, cancel := b.Request(ctx)
	defer cancel()
	p, err := b.conn.Publish(ctx, topic, body, failFast(opts)...)
	for _, r := range p.Recipients {
		count(b.metrics.sent, r.Err)
		if r.Err != nil {
			b.metrics.failedCopies.Inc()
		}
	}
	b.metrics.skippedCopies.Add(float64(len(p.Skipped)))
	if len(p.Recipients) == 0 {
		count(b.metrics.sent, err)
	}
	if err != nil {
		return p, asError(err)
	}
	return p, nil
}

// Upload sends a body of any size as one message. length is the body's length, or -1 if that is unknown.
func (b *Backend) Upload(ctx context.Context, mailbox string, r io.Reader, length int64, opts ...client.SendOption,
) (client.Uploaded, error) {
	whole := func(body []byte) (client.Uploaded, error) {
		sent, err := b.Send(ctx, mailbox, body, opts...)
		return client.Uploaded{Sent: sent, Bytes: int64(len(body))}, err
	}
	switch {
	case length > wire.BodyBytes:
	case length >= 0:
		body, release, err := b.ReadBody(ctx, r, length, length)
		if err != nil {
			return client.Uploaded{}, err
		}
		defer release()
		return whole(body)
	default:
		start, complete, err := readSmall(r)
		if err != nil {
			return client.Uploaded{}, err
		} else if complete {
			return whole(start)
		}
		r = io.MultiReader(bytes.NewReader(start), r)
	}
	release, err := b.memory.stream(ctx)
	if err != nil {
		return client.Uploaded{}, err
	}
	defer release()
	opts = append(failFast(opts), client.PieceTimeout(b.requestTimeout(ctx)))
	body := &uploadReader{Reader: r, length: int(max(length, 0))}
	uploaded, err := b.conn.SendReader(ctx, mailbox, body, opts...)
	if err != nil && body.failure != nil {
		err = errReading(body.failure)
	}
	count(b.metrics.sent, err)
	return uploaded, err
}

// uploadReader tells the client the length of a body, so that a mailbox that is too small refuses it at the start. It
// also remembers why the body could not be read.
type uploadReader struct {
	io.Reader
	length  int // 0 if it is unknown
	failure error
}

func (r *uploadReader) Len() int { return r.length }

func (r *uploadReader) Read(p []byte) (n int, err error) {
	if n, err = r.Reader.Read(p); err != io.EOF {
		r.failure = err
	}
	return n, err
}

// Outgoing is one message of a batch.
type Outgoing struct {
	Body    []byte
	Options []client.SendOption
}

// Result is the result of one message of a batch.
type Result struct {
	client.Sent
	Err error
}

// SendBatch sends messages in their order, and returns one result for each. After a failure, the later messages with
// the same ordering key fail with [client.CodePredecessorFailed].
func (b *Backend) SendBatch(ctx context.Context, mailbox string, messages []Outgoing) []Result {
	ctx, cancel := b.Request(ctx)
	defer cancel()
	sender := b.conn.senders.take(b.conn.Client, mailbox)
	pending := make([]*client.Pending, len(messages))
	for i, m := range messages {
		pending[i] = sender.Send(ctx, m.Body, failFast(m.Options)...)
	}
	// The sender keeps the bodies even if the caller has gone, so their memory must stay reserved. Every message has a
	// result by the deadline of ctx, which is before this one.
	deadline, _ := ctx.Deadline()
	ended, stop := context.WithDeadline(context.Background(), deadline.Add(b.cfg.Timeout))
	defer stop()
	_ = sender.Flush(ended) // each message reports its own error
	results := make([]Result, len(messages))
	for i, p := range pending {
		results[i].Sent, results[i].Err = p.Wait(ended)
		count(b.metrics.sent, results[i].Err)
	}
	if ended.Err() == nil && wire.CheckName(mailbox) == nil {
		b.conn.senders.put(mailbox, sender)
	}
	return results
}

// senderPool holds the senders that no batch is using. Each batch has a sender to itself, so that its failures do not
// stop the ordering keys of another request.
type senderPool struct {
	mu    sync.Mutex
	idle  map[string][]*client.Sender
	count int
}

func (p *senderPool) take(c *client.Client, mailbox string) *client.Sender {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.idle[mailbox]
	if len(list) == 0 {
		return c.Sender(mailbox, client.NoGaps())
	}
	s := list[len(list)-1]
	if p.count--; len(list) == 1 {
		delete(p.idle, mailbox)
	} else {
		p.idle[mailbox] = slices.Delete(list, len(list)-1, len(list))
	}
	return s
}

func (p *senderPool) put(mailbox string, s *client.Sender) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.idle == nil {
		p.idle = map[string][]*client.Sender{}
	}
	if p.count >= idleSenders {
		for name, list := range p.idle { // any mailbox will do
			p.count -= len(list)
			delete(p.idle, name)
			break
		}
	}
	p.idle[mailbox] = append(p.idle[mailbox], s)
	p.count++
}
