package sqs

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sqsgroup"
	"github.com/sealmq/sealmq/internal/tracecontext"
	"github.com/sealmq/sealmq/sidecar/backend"
)

const (
	maxBatchBytes   = 1 << 20
	maxDelaySeconds = 900

	traceRequestHeader = "X-Amzn-Trace-Id"
)

// errPredecessorFailed is only used for the entries of a batch. Amazon does not have it.
var errPredecessorFailed = newKind(503, "PredecessorFailed")

// sendFields are the parameters of one message.
type sendFields struct {
	MessageBody             text
	DelaySeconds            *int
	MessageAttributes       messageAttributes
	MessageSystemAttributes messageAttributes
	DeduplicationID         *string `json:"MessageDeduplicationId"`
	GroupID                 *string `json:"MessageGroupId"`
}

// size returns the size of the message as Amazon counts it, but without its trace context.
func (f *sendFields) size() int { return len(f.MessageBody) + f.MessageAttributes.size() }

// check returns an error unless the queue accepts the message.
func (f *sendFields) check(q *queue) error {
	switch {
	case len(f.MessageBody) == 0:
		return missing("MessageBody")
	case f.size() > q.maxSize:
		return errInvalidParameterValue.errorf("the message has %d bytes with its attributes, but the queue's "+
			"MaximumMessageSize is %d", f.size(), q.maxSize)
	case !isText(f.MessageBody):
		return errInvalidMessageContents.errorf("the MessageBody has a character that SQS does not allow. Send it in "+
			"base64, with the attribute %s", fieldEncoding)
	case q.fifo && f.GroupID == nil:
		return missing("MessageGroupId")
	case q.fifo && f.DeduplicationID == nil && !q.contentDedup:
		return errInvalidParameterValue.errorf("the message needs a MessageDeduplicationId, because the queue does " +
			"not have ContentBasedDeduplication")
	case q.fifo && f.DelaySeconds != nil && *f.DelaySeconds != 0:
		return errInvalidParameterValue.errorf("a message in a FIFO queue cannot have its own DelaySeconds. Set that " +
			"attribute of the queue")
	case !q.fifo && f.DeduplicationID != nil:
		return errInvalidParameterValue.errorf("only a message in a FIFO queue can have a MessageDeduplicationId")
	}
	return cmp.Or(
		checkRange("DelaySeconds", f.DelaySeconds, 0, maxDelaySeconds),
		checkToken("MessageGroupId", f.GroupID), checkToken("MessageDeduplicationId", f.DeduplicationID),
		f.MessageAttributes.check(), f.MessageSystemAttributes.checkSystem())
}

// checkRange checks an optional number.
func checkRange(parameter string, n *int, least, most int) error {
	if n != nil && (*n < least || *n > most) {
		return errInvalidParameterValue.errorf("the parameter %s must be between %d and %d", parameter, least, most)
	}
	return nil
}

// checkToken checks an optional identifier that the application has chosen.
func checkToken(parameter string, s *string) error {
	if s != nil && !sqsgroup.IsValidID(*s) {
		return errInvalidParameterValue.errorf("the parameter %s must have 1 to %d ASCII letters, digits and "+
			"punctuation marks", parameter, sqsgroup.MaxIDBytes)
	}
	return nil
}

// or returns an optional parameter, or its default.
func or[T any](given *T, otherwise T) T {
	if given == nil {
		return otherwise
	}
	return *given
}

// sendResult is the result of one message.
type sendResult struct {
	MessageID                    string `json:"MessageId"`
	MD5OfMessageBody             string
	MD5OfMessageAttributes       string `json:",omitempty"`
	MD5OfMessageSystemAttributes string `json:",omitempty"`
	SequenceNumber               string `json:",omitempty"`
}

// sequenceNumber has a fixed length, so that the numbers are also in order when they are compared as strings.
func sequenceNumber(seq uint64) string { return fmt.Sprintf("%020d", seq) }

// outgoing is a message on its way to the cluster.
type outgoing struct {
	backend.Outgoing
	group  string // empty in a standard queue
	result sendResult
	err    error
}

// prepare checks a message, and maps it to a SealMQ message.
func (c *call) prepare(q *queue, f *sendFields) (o outgoing) {
	group, id := or(f.GroupID, ""), or(f.DeduplicationID, "")
	if q.fifo {
		o.group = group
	}
	if o.err = cmp.Or(c.checkTokenStays(f), f.check(q)); o.err != nil {
		return o
	}
	if len(f.MessageAttributes) > 1 {
		c.warnOfJavaOrder(maps.Keys(f.MessageAttributes))
	}
	if q.fifo && id == "" {
		sum := sha256.Sum256(f.MessageBody)
		id = hex.EncodeToString(sum[:])
	}
	m := content{body: f.MessageBody}
	m.setHeader(headerGroup, group)
	m.setHeader(headerDedup, id)
	m.setHeader(headerTrace, f.MessageSystemAttributes[traceAttribute].StringValue)
	if o.err = m.setAttributes(f.MessageAttributes); o.err != nil {
		return o
	}
	m.inheritTrace(c.request.Header.Get(traceRequestHeader))
	if o.Body, o.Options, o.err = m.seal(tracecontext.FromRequest(c.request.Header)); o.err != nil {
		return o
	}
	if owner := c.owners.of(q.mailbox); owner != "" { // The mailbox may have been replaced since it was looked up.
		o.Options = append(o.Options, client.Owner(owner))
	}
	if m.replyTo != "" {
		o.Options = append(o.Options, client.ReplyTo(m.replyTo))
	}
	delay := q.delay
	if f.DelaySeconds != nil && !q.fifo {
		delay = time.Duration(*f.DelaySeconds) * time.Second
	}
	if delay > 0 {
		o.Options = append(o.Options, client.After(delay))
	}
	if q.fifo {
		o.addGroup(q, id)
	}
	o.result = sendResult{
		MD5OfMessageBody:             checksum(f.MessageBody),
		MD5OfMessageAttributes:       f.MessageAttributes.checksum(),
		MD5OfMessageSystemAttributes: f.MessageSystemAttributes.checksum(),
	}
	return o
}

// addGroup gives a message for a FIFO queue its ordering key and its deduplication ID.
func (o *outgoing) addGroup(q *queue, dedupID string) {
	scope := ""
	if q.dedupPerGroup {
		scope = o.group
	}
	sum := sha256.Sum256([]byte(q.mailbox + " " + scope + " " + dedupID)) // none of them can have a space
	o.Options = append(o.Options, client.OrderKey(o.group), client.DedupID(string(sum[:16])))
}

// finish records the result of a send.
func (o *outgoing) finish(sent client.Sent, err error) {
	if errors.Is(err, client.CodePredecessorFailed) {
		err = predecessorFailed()
	}
	if o.err = err; err != nil {
		return
	}
	o.result.MessageID = messageID(sent.ID)
	if o.group != "" && sent.Seq != 0 { // a sender that may not see the mailbox's statistics does not learn it
		o.result.SequenceNumber = sequenceNumber(sent.Seq)
	}
}

func predecessorFailed() error {
	return errPredecessorFailed.errorf("an earlier entry of the same message group failed. Send the failed entries " +
		"again in their order")
}

type sendMessageInput struct {
	QueueURL string `json:"QueueUrl"`
	sendFields
}

func (c *call) sendMessage(in *sendMessageInput) (*sendResult, error) {
	q, err := c.queue(in.QueueURL)
	if err != nil {
		return nil, err
	}
	o := c.prepare(q, &in.sendFields)
	if o.err == nil {
		sent, err := c.backend.Send(c.ctx, q.mailbox, o.Body, o.Options...)
		o.finish(sent, err)
	}
	return &o.result, o.err
}

type sendEntry struct {
	batchEntry
	sendFields
}

type sentEntry struct {
	batchEntry
	sendResult
}

func (c *call) sendMessageBatch(in *batchInput[sendEntry]) (*batchOutput[sentEntry], error) {
	if err := in.check(); err != nil {
		return nil, err
	}
	size := 0
	for i := range in.Entries {
		size += in.Entries[i].size()
	}
	if size > maxBatchBytes {
		return nil, errBatchRequestTooLong.errorf("the messages have %d bytes together, but the maximum is %d", size,
			maxBatchBytes)
	}
	q, err := c.queue(in.QueueURL)
	if err != nil {
		return nil, err
	}
	all := make([]outgoing, len(in.Entries))
	valid := make([]*outgoing, 0, len(all))
	for i := range all {
		all[i] = c.prepare(q, &in.Entries[i].sendFields)
		failed := func(o outgoing) bool { return o.err != nil && o.group == all[i].group }
		if all[i].err == nil && q.fifo && slices.ContainsFunc(all[:i], failed) {
			all[i].err = predecessorFailed()
		}
		if all[i].err == nil {
			valid = append(valid, &all[i])
		}
	}
	c.sendAll(q, valid)
	errs := make([]error, len(all))
	for i := range all {
		errs[i] = all[i].err
	}
	return batchResults(in.Entries, errs, notIdempotent, func(i int) sentEntry {
		return sentEntry{in.Entries[i].batchEntry, all[i].result}
	})
}

// sendAll sends messages in their order, and records their results.
func (c *call) sendAll(q *queue, messages []*outgoing) {
	if len(messages) == 0 {
		return
	}
	batch := make([]backend.Outgoing, len(messages))
	for i, o := range messages {
		batch[i] = o.Outgoing
	}
	for i, r := range c.backend.SendBatch(c.ctx, q.mailbox, batch) {
		messages[i].finish(r.Sent, r.Err)
	}
}
