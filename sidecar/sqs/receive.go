package sqs

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/sidecar/backend"
)

const (
	maxWaitSeconds       = 20
	maxVisibilitySeconds = 12 * 60 * 60

	// leastRounds is how often a receive asks the cluster, even after its wait, while it gets only messages that it
	// must not return.
	leastRounds = 10
	// unfitDelay is how long a message that SQS cannot carry is left to other receivers.
	unfitDelay = time.Minute

	// A lease is limited in bytes. After one with topUpFrom bytes, a receive asks for more messages, until it has
	// topUpBytes. The visibility timeouts of the first ones are running, so topUpTimeout is short.
	topUpFrom    = 64 << 10
	topUpBytes   = 4 << 20
	topUpTimeout = 500 * time.Millisecond
)

var errLargeMessage = errors.New("the message is too large for the SQS API. Receive it with the HTTP API or a client")

type receiveMessageInput struct {
	QueueURL                    string `json:"QueueUrl"`
	AttributeNames              []string
	MessageSystemAttributeNames []string
	MessageAttributeNames       []string
	MaxNumberOfMessages         *int
	VisibilityTimeout           *int
	WaitTimeSeconds             *int
	AttemptID                   *string `json:"ReceiveRequestAttemptId"` // only for FIFO queues
}

func (in *receiveMessageInput) check() error {
	return cmp.Or(
		checkRange("MaxNumberOfMessages", in.MaxNumberOfMessages, 1, maxBatchEntries),
		checkRange("VisibilityTimeout", in.VisibilityTimeout, 0, maxVisibilitySeconds),
		checkRange("WaitTimeSeconds", in.WaitTimeSeconds, 0, maxWaitSeconds),
		checkToken("ReceiveRequestAttemptId", in.AttemptID))
}

// incoming is a leased message.
type incoming struct {
	*client.Message
	handle  string
	content content
	origin  origin
	unfit   error // why SQS cannot carry the message
}

func handlesOf(messages []incoming) []string {
	handles := make([]string, len(messages))
	for i := range messages {
		handles[i] = messages[i].handle
	}
	return handles
}

func (c *call) receiveMessage(in *receiveMessageInput) (any, error) {
	wanted, err := c.newSelection(in)
	if err = cmp.Or(in.check(), err); err != nil {
		return nil, err
	}
	return c.pollThroughOutage(in, wanted)
}

// pollQueue makes one attempt of a receive that has begun at some time.
func (c *call) pollQueue(in *receiveMessageInput, wanted selection, began time.Time) (any, error) {
	q, err := c.queue(in.QueueURL)
	if err != nil {
		return nil, err
	}
	// A lease cannot be shorter than a second, so for a visibility timeout of 0 the messages are returned at once.
	poll, staysVisible := backend.Poll{Max: or(in.MaxNumberOfMessages, 1), SQSRules: true}, q.zeroVisibility
	if seconds := in.VisibilityTimeout; seconds != nil {
		poll.Lease, staysVisible = max(time.Duration(*seconds)*time.Second, client.MinLease), *seconds == 0
	}
	if q.fifo {
		poll.AttemptID = or(in.AttemptID, "")
		if c.groupBatches {
			poll.PerKey = poll.Max
		}
	}
	wait := q.wait
	if in.WaitTimeSeconds != nil {
		wait = time.Duration(*in.WaitTimeSeconds) * time.Second
	}
	until := began.Add(wait)
	for round := 0; round < leastRounds || poll.AttemptID == "" && time.Now().Before(until); round++ {
		poll.Wait = time.Until(until)
		d, err := c.backend.Receive(c.ctx, q.mailbox, poll)
		if e, ok := errors.AsType[*client.Error](err); ok && q.own && slices.Contains(refusals, e.Code) {
			c.warnings.Warn("an SQS receive got only messages that were refused", "code", e.Code)
			break
		}
		if err != nil {
			return nil, err
		}
		if len(d.Messages) == 0 {
			return empty{}, c.checkInFlight(q, d.Empty, wait)
		}
		c.answered = d.Done
		if messages := c.sortOut(q, d, nil); len(messages) > 0 {
			messages = c.topUp(q, poll, messages)
			out := c.encodeMessages(q, messages, wanted)
			if staysVisible {
				c.backend.Nack(c.ctx, handlesOf(messages), "") // if that fails, the leases end in a second
			}
			return out, nil
		}
		c.answered = nil
		d.Done(c.ctx.Err())
	}
	return empty{}, nil
}

// topUp adds further leases to the messages of a receive, if their size may have cut the first one short. A named
// attempt has only one lease.
func (c *call) topUp(q *queue, poll backend.Poll, messages []incoming) []incoming {
	wanted, size := poll.Max, sizeOf(messages)
	if size < topUpFrom || poll.AttemptID != "" {
		return messages
	}
	ctx, stop := context.WithTimeout(c.ctx, topUpTimeout)
	defer stop()
	poll.Wait = 0
	for before := 0; size-before >= topUpFrom && size < topUpBytes && len(messages) < wanted; {
		poll.Max = wanted - len(messages)
		d, err := c.backend.Receive(ctx, q.mailbox, poll)
		if err != nil { // If it lasts, the next receive reports it.
			break
		}
		earlier := c.answered
		c.answered = func(err error) {
			earlier(err)
			d.Done(err)
		}
		messages = c.sortOut(q, d, messages)
		before = size
		size = sizeOf(messages)
	}
	return messages
}

func sizeOf(messages []incoming) (bytes int) {
	for i := range messages {
		bytes += len(messages[i].Body)
	}
	return bytes
}

// refusals are the errors of a receive that got only messages which the client refuses, such as those of a sender with
// an unexpected key. SQS has no such error, and it would let one sender stop a consumer's loop.
var refusals = []client.Code{client.CodeKeyChanged, client.CodeBadSeal, client.CodeExpired, client.CodeUnsupported}

// sortOut appends to fit the messages of a delivery that are for the caller, and settles the others. If settling one
// fails, the message comes again when its lease has ended, and is sorted out again.
func (c *call) sortOut(q *queue, d *backend.Delivery, fit []incoming) []incoming {
	messages := make([]incoming, 0, len(d.Messages))
	for i, m := range d.Messages {
		in := incoming{Message: m, handle: d.Handles[i], unfit: errLargeMessage}
		if !m.IsLarge() {
			in.content, in.unfit = contentOf(m)
		}
		if m.ContentType == wrapperType { // The names of headers are ASCII.
			c.warnOfJavaOrder(maps.Keys(in.content.headers))
		}
		in.origin = c.originOf(&in)
		messages = append(messages, in)
	}
	messages, moved := c.redrive(q, messages)
	if len(moved) > 0 {
		c.backend.Ack(c.ctx, moved...)
	}
	if fit == nil {
		fit = messages[:0]
	}
	for i, m := range messages {
		switch {
		case m.unfit != nil:
			c.warnings.Warn("a message stays in its queue, because SQS cannot carry it", "seq", m.Seq,
				"error", m.unfit)
			c.backend.Nack(c.ctx, []string{m.handle}, m.unfit.Error(), client.Delay(unfitDelay))
		case slices.ContainsFunc(fit, func(other incoming) bool { return other.origin.id == m.origin.id }):
			// IDs can repeat, but consumers use them to tell the messages of one answer apart when they delete them.
			c.backend.Nack(c.ctx, []string{m.handle}, "", client.Release())
		default:
			fit = append(fit, m)
			continue
		}
		if q.fifo && c.groupBatches { // The rest of its group must not overtake it, and only the nodes know the groups.
			c.backend.Nack(c.ctx, handlesOf(messages[i+1:]), "", client.Release())
			break
		}
	}
	return fit
}
