package sqs

import (
	"cmp"
	"errors"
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
	AttemptID                   *string `json:"ReceiveRequestAttemptId"` // has no effect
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
	wanted, err := newSelection(in)
	if err = cmp.Or(in.check(), err); err != nil {
		return nil, err
	}
	q, err := c.queue(in.QueueURL)
	if err != nil {
		return nil, err
	}
	// A lease cannot be shorter than a second, so for a visibility timeout of 0 the messages are returned at once.
	poll, staysVisible := backend.Poll{Max: or(in.MaxNumberOfMessages, 1)}, q.zeroVisibility
	if seconds := in.VisibilityTimeout; seconds != nil {
		poll.Lease, staysVisible = max(time.Duration(*seconds)*time.Second, client.MinLease), *seconds == 0
	}
	until := time.Now().Add(q.wait)
	if in.WaitTimeSeconds != nil {
		until = time.Now().Add(time.Duration(*in.WaitTimeSeconds) * time.Second)
	}
	for round := 0; round < leastRounds || time.Now().Before(until); round++ {
		poll.Wait = time.Until(until)
		d, err := c.backend.Receive(c.ctx, q.mailbox, poll)
		if e, ok := errors.AsType[*client.Error](err); ok && q.own && slices.Contains(refusals, e.Code) {
			c.messages.warnings.Warn("an SQS receive got only messages that were refused", "code", e.Code)
			break
		}
		if err != nil {
			return nil, err
		}
		if len(d.Messages) == 0 {
			break
		}
		c.answered = d.Done
		if messages := c.sortOut(q, d); len(messages) > 0 {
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

// refusals are the errors of a receive that got only messages which the client refuses, such as those of a sender with
// an unexpected key. SQS has no such error, and it would let one sender stop a consumer's loop.
var refusals = []client.Code{client.CodeKeyChanged, client.CodeBadSeal, client.CodeExpired, client.CodeUnsupported}

// sortOut returns the messages of a delivery that are for the caller, and settles the others. If settling a message
// fails, the message comes again when its lease has ended, and is sorted out again.
func (c *call) sortOut(q *queue, d *backend.Delivery) []incoming {
	messages := make([]incoming, 0, len(d.Messages))
	var deleted []string
	for i, m := range d.Messages {
		if c.wasDeletedLate(q, m, d.Handles[i]) {
			deleted = append(deleted, d.Handles[i])
			continue
		}
		in := incoming{Message: m, handle: d.Handles[i], unfit: errLargeMessage}
		if !m.IsLarge() {
			in.content, in.unfit = contentOf(m)
		}
		in.origin = c.originOf(&in)
		messages = append(messages, in)
	}
	messages, moved := c.redrive(q, messages)
	if done := append(deleted, moved...); len(done) > 0 {
		c.backend.Ack(c.ctx, done...)
	}
	fit := messages[:0]
	for _, m := range messages {
		switch {
		case m.unfit != nil:
			c.messages.warnings.Warn("a message stays in its queue, because SQS cannot carry it", "seq", m.Seq,
				"error", m.unfit)
			c.backend.Nack(c.ctx, []string{m.handle}, m.unfit.Error(), client.Delay(unfitDelay))
		case slices.ContainsFunc(fit, func(other incoming) bool { return other.origin.id == m.origin.id }):
			// IDs can repeat, but consumers use them to tell the messages of one answer apart when they delete them.
			c.backend.Nack(c.ctx, []string{m.handle}, "", client.Release())
		default:
			fit = append(fit, m)
		}
	}
	return fit
}
