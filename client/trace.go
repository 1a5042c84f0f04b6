package client

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/tracecontext"
)

// TraceFunc starts the span of an operation. The operation runs with the returned context, and calls end exactly once.
// For [Sender.Send], end is called like a [Then] callback, and must not block.
type TraceFunc func(ctx context.Context, op Operation) (_ context.Context, end func(OperationResult))

// OperationName says what an [Operation] does. Later versions may add names.
type OperationName string

// The operations that are traced.
const (
	OperationSend    OperationName = "send"    // any send to one mailbox, or a fan-out
	OperationPublish OperationName = "publish" // a send to a topic
	OperationReceive OperationName = "receive" // reported when it has ended, unless it has found nothing
	OperationProcess OperationName = "process" // one call of a handler
	OperationAck     OperationName = "ack"     // an ack by the program itself; a worker's own acks are not traced
	OperationNack    OperationName = "nack"    // likewise
)

// Operation describes a call to a [TraceFunc], which must not change it.
type Operation struct {
	Name        OperationName
	Destination string // a mailbox or a wildcard pattern; empty for a fan-out, for handles and for several mailboxes
	Began       time.Time
	Headers     Headers    // the sender's own headers
	Messages    []*Message // the messages that were received, or are processed or settled; none for handles
	BatchSize   int        // the number of messages; 0 for an operation that always has one
	ClientID    string     // [Options.Instance], and a random part for each client
	Server      string     // host:port of [Options.Address], or else of the first of [Options.Nodes] by name
}

// OperationResult says how an [Operation] has ended. It has no error text, because that may quote a body.
type OperationResult struct {
	// ID is that of a message that was sent to one mailbox, and otherwise zero.
	ID MessageID
	// Failure is empty after a success. Otherwise it is a [Code], [VerdictFailed] or [VerdictNeverAgain].
	Failure string
}

// identifyInTraces returns o.Trace with the client and its cluster added to each operation, or nil without tracing.
func (o *Options) identifyInTraces() TraceFunc {
	if o.Trace == nil {
		return nil
	}
	trace, random, server := o.Trace, newID(), o.Address
	id := o.describeInstance() + "@" + hexString(random[:4])
	if server == "" {
		server = o.Nodes[slices.Min(slices.Collect(maps.Keys(o.Nodes)))]
	}
	return func(ctx context.Context, op Operation) (context.Context, func(OperationResult)) {
		op.ClientID, op.Server = id, server
		return trace(ctx, op)
	}
}

// traceSettling runs an ack or a nack of the program in a span. c and ctx may be nil.
func (c *Client) traceSettling(ctx context.Context, op Operation, settle func() []error) []error {
	if c == nil || ctx == nil || c.opts.Trace == nil || op.BatchSize+len(op.Messages) == 0 {
		return settle()
	}
	op.Began = time.Now()
	op.Messages = slices.DeleteFunc(slices.Clone(op.Messages), func(m *Message) bool { return m == nil })
	elsewhere := func(m *Message) bool { return m.Mailbox != op.Messages[0].Mailbox }
	if len(op.Messages) > 0 && !slices.ContainsFunc(op.Messages, elsewhere) {
		op.Destination = op.Messages[0].Mailbox
	}
	_, end := c.opts.Trace(ctx, op)
	results := settle()
	var failure string
	for _, err := range results {
		failure = cmp.Or(failure, failureOf(err))
	}
	end(OperationResult{Failure: failure})
	return results
}

// traceSettling is [Client.traceSettling] for one message that has a lease. Receipts are not traced.
func (m *Message) traceSettling(ctx context.Context, name OperationName, settle func() error) error {
	if m.c.opts.Trace == nil || m.receipt != nil {
		return settle()
	}
	op := Operation{Name: name, Messages: []*Message{m}}
	return m.c.traceSettling(ctx, op, func() []error { return []error{settle()} })[0]
}

// failureOf returns the code of an error for a span, or "" for nil.
func failureOf(err error) string {
	if err == nil {
		return ""
	}
	return string(errs.As(err).Code)
}

// addTraceHeaders adds the headers of [Options.Propagate] to a message.
func (c *Client) addTraceHeaders(ctx context.Context, p *Pending) {
	if p.isPiece() || c.opts.Propagate == nil {
		return
	}
	automatic := Headers{}
	c.opts.Propagate(ctx, automatic)
	if len(automatic) > 0 {
		tracecontext.AddHeaders(p.headers(), automatic)
	}
}

func (p *Pending) isPiece() bool { return p.extra != nil && p.extra.piece }

// traceSend starts the span of a send, if the client is traced.
func (c *Client) traceSend(ctx context.Context, op Operation, opts []SendOption) (context.Context, func(Sent, error)) {
	if c == nil || ctx == nil || c.opts.Trace == nil {
		return ctx, func(Sent, error) {}
	}
	var asked Pending
	asked.setOptions(opts)
	op.Began, op.Headers = time.Now(), asked.options().headers
	ctx, end := c.opts.Trace(ctx, op)
	return ctx, func(sent Sent, err error) { end(OperationResult{ID: sent.ID, Failure: failureOf(err)}) }
}

// tracePending starts a span that ends when p has its result.
func (s *Sender) tracePending(ctx context.Context, p *Pending, opts []SendOption) context.Context {
	ctx, end := s.c.traceSend(ctx, Operation{Name: OperationSend, Destination: s.box.name}, opts)
	then := p.then
	p.onlySpan = then == nil
	p.then = func(sent Sent, err error) {
		end(sent, err)
		if then != nil {
			then(sent, err)
		}
	}
	return ctx
}

// traceReceive runs receive, and reports it afterwards, so that its span can link to the messages.
func (c *Client) traceReceive(ctx context.Context, from string, receive func() ([]*Message, error),
) ([]*Message, error) {
	if c.opts.Trace == nil {
		return receive()
	}
	began := time.Now()
	messages, err := receive()
	if err != nil || len(messages) > 0 && messages[0].receipt == nil {
		_, end := c.opts.Trace(ctx, Operation{
			Name: OperationReceive, Destination: from, Began: began, Messages: messages, BatchSize: len(messages),
		})
		end(OperationResult{Failure: failureOf(err)})
	}
	return messages, err
}

// traceHandlers gives each call of a subscription's handler a span. One of the two handlers is nil.
func (c *Client) traceHandlers(from string, one Handler, batch BatchHandler) (Handler, BatchHandler) {
	switch {
	case c.opts.Trace == nil:
		return one, batch
	case batch != nil:
		return nil, func(ctx context.Context, messages []*Message) error {
			// The handler may change its slice.
			op := Operation{Destination: from, Messages: slices.Clone(messages), BatchSize: len(messages)}
			return c.traceProcess(ctx, op, func(ctx context.Context) error { return batch(ctx, messages) })
		}
	}
	return func(ctx context.Context, m *Message) error {
		if m.receipt != nil {
			return one(ctx, m)
		}
		op := Operation{Destination: from, Messages: []*Message{m}}
		return c.traceProcess(ctx, op, func(ctx context.Context) error { return one(ctx, m) })
	}, nil
}

// traceProcess runs a handler in a span, which records a panic or the first failure among its messages.
func (c *Client) traceProcess(ctx context.Context, op Operation, handle func(context.Context) error) error {
	op.Name, op.Began = OperationProcess, time.Now()
	ctx, end := c.opts.Trace(ctx, op)
	failure := string(CodePanic)
	defer func() { end(OperationResult{Failure: failure}) }()
	err := handle(ctx)
	failure = ""
	for i, result := range errorsOf(op.Messages, err) {
		failure = cmp.Or(failure, handlerFailure(op.Messages[i], result))
	}
	return err
}

// handlerFailure returns the verdict on a message if it counts as a failure.
func handlerFailure(m *Message, result error) string {
	v := VerdictOf(result)
	if own := m.nacked.Load(); own != nil {
		v = own.name()
	}
	if v != VerdictFailed && v != VerdictNeverAgain {
		return ""
	}
	return string(v)
}
