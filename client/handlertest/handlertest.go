// Package handlertest calls a message handler in a unit test, without a cluster. Unlike package clienttest, it links no
// server, so such a test compiles quickly.
package handlertest

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/rig"
)

// Result records what a handler did with a message.
type Result struct {
	// Verdict is derived from the handler's Ack or Nack call, or otherwise from its return value.
	Verdict client.Verdict
	Err     error // the handler's return value
	// Delay is the redelivery delay. If a failed handler specifies none, it is the default backoff, including jitter.
	Delay      time.Duration
	Code       uint32            // the failure code passed to client.Fail
	Extensions []time.Duration   // the durations passed to Extend
	Replies    []*client.Message // the messages sent with Reply
}

// Handle calls a handler with a message that the test created, without a cluster. Calls to the message's methods, such
// as Ack and Reply, are recorded in the result. Handle does not recover panics.
//
// Handle fills in empty fields so that m looks like the first delivery of a message that "test" has just sent. A Body
// above 1 MiB makes m a large message, so the handler sees a nil Body and must use [client.Message.Open].
func Handle(ctx context.Context, handler client.Handler, m *client.Message) Result {
	return HandleBatch(ctx, func(ctx context.Context, _ []*client.Message) error { return handler(ctx, m) }, m)[0]
}

// HandleBatch is like [Handle] for a batch handler. It returns one result per message.
func HandleBatch(ctx context.Context, handler client.BatchHandler, messages ...*client.Message) []Result {
	for i, m := range messages {
		fillDefaults(m, uint64(i+1))
	}
	end := rig.Record(messages)
	var results []Result
	for _, h := range end(handler(ctx, slices.Clone(messages))) {
		r := Result{
			Verdict: client.Verdict(h.Verdict), Err: h.Err, Delay: h.Delay, Code: h.Code, Extensions: h.Extensions,
		}
		for _, reply := range h.Replies {
			r.Replies = append(r.Replies, reply.(*client.Message))
		}
		results = append(results, r)
	}
	return results
}

// fillDefaults gives the empty fields of a test's message the values that a delivered one would have.
func fillDefaults(m *client.Message, seq uint64) {
	if m.ID == (client.MessageID{}) {
		rand.Read(m.ID[:])
	}
	m.Mailbox, m.Sender = cmp.Or(m.Mailbox, "test"), cmp.Or(m.Sender, "test")
	m.Principal, m.Trust = cmp.Or(m.Principal, m.Sender), cmp.Or(m.Trust, client.TrustPinned)
	m.Seq, m.Attempt = cmp.Or(m.Seq, seq), cmp.Or(m.Attempt, 1)
	m.SentAt = cmp.Or(m.SentAt, time.Now().UTC())
	m.StoredAt, m.Expires = cmp.Or(m.StoredAt, m.SentAt), cmp.Or(m.Expires, m.SentAt.Add(14*24*time.Hour))
}
