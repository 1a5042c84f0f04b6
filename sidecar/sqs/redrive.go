package sqs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/tracecontext"
	"github.com/sealmq/sealmq/sidecar/backend"
	"github.com/sealmq/sealmq/wire"
)

// redriveTimeout is short, because the other messages of the receive wait, and their visibility timeouts run.
const redriveTimeout = 5 * time.Second

// The copy of a message in a dead-letter queue is sent by the queue's owner. These headers say where it comes from.
// Clients read headerSender too, and refuse the copy once that sender is blocked.
const (
	headerSource   = headerPrefix + "source"
	headerID       = headerPrefix + "id"
	headerSender   = headerPrefix + "sender"
	headerSent     = headerPrefix + "sent"
	headerReceives = headerPrefix + "receives"

	headerFirstReceive = headerPrefix + "first-receive" // Stored copies may lack it.
)

// origin describes a message as it was first sent.
type origin struct {
	id         client.MessageID
	sender     string
	sentMillis int64
	receives   int    // in earlier queues
	source     string // the mailbox from which it was moved, or ""

	firstReceiveMillis int64
}

// originOf returns the origin of a message. Only the sidecar's own identity is believed when it names another sender.
func (c *call) originOf(m *incoming) origin {
	if h := m.content.headers; h[headerSource] != "" && m.Sender == c.backend.Name() {
		id, idErr := hex.DecodeString(h[headerID])
		sent, sentErr := strconv.ParseInt(h[headerSent], 10, 64)
		receives, receivesErr := strconv.ParseUint(h[headerReceives], 10, 30)
		err := cmp.Or(idErr, sentErr, receivesErr, wire.CheckName(h[headerSource]))
		if err == nil && len(id) == len(m.ID) && h[headerSender] != "" {
			first, err := strconv.ParseInt(h[headerFirstReceive], 10, 64)
			if err != nil {
				first = m.FirstReceived.UnixMilli()
			}
			return origin{client.MessageID(id), h[headerSender], sent, int(receives), h[headerSource], first}
		}
	}
	return origin{
		id: m.ID, sender: c.senderOf(m), sentMillis: m.SentAt.UnixMilli(),
		firstReceiveMillis: m.FirstReceived.UnixMilli(),
	}
}

// senderOf returns the first sender of a message that a move task may have copied.
func (c *call) senderOf(m *incoming) string {
	if h := m.content.headers; m.Sender == c.backend.Name() && h[headerSource] == "" {
		return cmp.Or(h[headerSender], m.Sender)
	}
	return m.Sender
}

// redrive copies the messages that were received too often to the dead-letter queue. It returns the other messages, and
// the handles of the copied ones, which the caller must acknowledge.
//
// A message that cannot be copied stays among the others, so it is delivered once more. If the sidecar stops before the
// acknowledgement, the next receive sends the copy again under the same idempotency key.
func (c *call) redrive(q *queue, messages []incoming) (others []incoming, moved []string) {
	overdue := func(m incoming) bool { return m.Attempt > q.redrive.maxReceiveCount && !m.IsLarge() }
	if q.redrive == nil || !slices.ContainsFunc(messages, overdue) {
		return messages, nil
	}
	step := *c
	var stop context.CancelFunc
	step.ctx, stop = context.WithTimeout(c.ctx, redriveTimeout)
	defer stop()
	target, err := step.deadLetterQueue(q)
	if err != nil {
		c.redriveFailed(err)
		return messages, nil
	}
	var copies []backend.Outgoing
	var handles []string
	for _, m := range messages {
		if !overdue(m) {
			continue
		}
		if out, err := c.deadLetter(q, &m); err != nil {
			c.redriveFailed(err)
		} else {
			copies, handles = append(copies, out), append(handles, m.handle)
		}
	}
	for i, r := range c.backend.SendBatch(step.ctx, target.mailbox, copies) {
		// A conflict means that an earlier receive has stored a copy, with a lower receive count in its wrapper.
		if r.Err != nil && !errors.Is(r.Err, client.CodeIDConflict) {
			c.redriveFailed(r.Err)
		} else {
			moved = append(moved, handles[i])
		}
	}
	return slices.DeleteFunc(messages, func(m incoming) bool { return slices.Contains(moved, m.handle) }), moved
}

// redriveFailed logs only the kind of the error, because its text may name a mailbox.
func (c *call) redriveFailed(err error) {
	c.warnings.Warn("a message could not be moved to its dead-letter queue, and stays in its own queue. "+
		"Check that the queue in the RedrivePolicy exists, belongs to this identity, allows this queue and is not full",
		"error", asAPIError(err).kind.name)
}

// deadLetter returns the copy of a message for the dead-letter queue.
func (c *call) deadLetter(q *queue, m *incoming) (out backend.Outgoing, err error) {
	from, dead := m.origin, m.content
	dead.headers = maps.Clone(dead.headers)
	dead.setHeader(headerSource, q.mailbox)
	dead.setHeader(headerID, from.id.String())
	dead.setHeader(headerSender, from.sender)
	dead.setHeader(headerSent, strconv.FormatInt(from.sentMillis, 10))
	dead.setHeader(headerFirstReceive, strconv.FormatInt(from.firstReceiveMillis, 10))
	dead.setHeader(headerReceives, strconv.Itoa(from.receives+m.Attempt-1))
	// Senders choose their IDs, and an idempotency key gives later messages the same ID, so the ID is not enough.
	key := fmt.Sprintf("sqs/redrive/%s/%d/%s/%s", q.mailbox, m.Seq, m.ID, m.Sender)
	return c.copyForOwner(q, m.Message, dead, key)
}

// copyForOwner returns a copy of a message of q, with the given content, that only the same identity can get.
// It may change the headers of the content.
func (c *call) copyForOwner(q *queue, m *client.Message, copied content, key string) (out backend.Outgoing, err error) {
	if q.fifo && copied.headers[headerGroup] == "" {
		// A receiver does not learn the ordering key of another client's message, and the key's hash differs in each
		// mailbox. So the copy names the group that SQS consumers have seen.
		copied.setHeader(headerGroup, nameGroup(m, m.ID))
	}
	copied.headers = tracecontext.Parse(string(m.TraceContext), "").AddTo(copied.headers)
	if m.ContentType != wrapperType { // The trace may be an automatic one, which must not change the body.
		copied.headers = trimTrace(copied.headers)
	}
	if out.Body, out.Options, err = copied.seal(tracecontext.Trace{}); err != nil {
		return out, err
	}
	// The target may have been replaced since it was checked, so the client checks its owner again when it seals.
	// A wrapped body has the count of receives, which grows if the move is repeated.
	out.Options = append(out.Options, client.Key(key), client.BodyMayDiffer(), client.Owner(c.backend.Name()))
	if m.ReplyTo != "" {
		out.Options = append(out.Options, client.ReplyToOther(m.ReplyTo, m.ReplyKey()))
	}
	if q.fifo {
		group := copied.headers[headerGroup]
		if len(group) > wire.OrderKeyBytes { // Other clients can set any header.
			group = fmt.Sprintf("%x", sha256.Sum256([]byte(group)))
		}
		out.Options = append(out.Options, client.OrderKey(group))
	}
	return out, nil
}
