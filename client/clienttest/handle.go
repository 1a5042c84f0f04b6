package clienttest

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/rig"
)

// Result is what a handler did with a message.
type Result struct {
	// Verdict is from the handler's own Ack or Nack, or else follows from what it returned.
	Verdict client.Verdict
	Err     error // what it returned
	// Delay is when the message comes again. If a failed handler names none, it is the default back-off, which varies.
	Delay      time.Duration
	Code       uint32            // the handler's own number for the failure
	Extensions []time.Duration   // its calls of Extend
	Replies    []*client.Message // its calls of Reply
}

// Handle calls a handler with a message that you have made, and needs no cluster. The message's methods work, and are
// recorded. Empty fields that every real message has are filled in: it is a first attempt, just sent by "test". A Body
// above 1 MiB makes a large message: the handler finds Body nil, and must use [client.Message.Open]. A panic of the
// handler is not caught.
func Handle(ctx context.Context, handler client.Handler, m *client.Message) Result {
	return HandleBatch(ctx, func(ctx context.Context, _ []*client.Message) error { return handler(ctx, m) }, m)[0]
}

// HandleBatch is [Handle] for the handler of a batch. It returns a result for each message.
func HandleBatch(ctx context.Context, handler client.BatchHandler, messages ...*client.Message) []Result {
	for i, m := range messages {
		fill(m, uint64(i+1))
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

func fill(m *client.Message, seq uint64) {
	if m.ID == (client.MessageID{}) {
		rand.Read(m.ID[:])
	}
	m.Mailbox, m.Sender = cmp.Or(m.Mailbox, "test"), cmp.Or(m.Sender, "test")
	m.Principal, m.Trust = cmp.Or(m.Principal, m.Sender), cmp.Or(m.Trust, client.TrustPinned)
	m.Seq, m.Attempt = cmp.Or(m.Seq, seq), cmp.Or(m.Attempt, 1)
	m.SentAt = cmp.Or(m.SentAt, time.Now().UTC())
	m.StoredAt, m.Expires = cmp.Or(m.StoredAt, m.SentAt), cmp.Or(m.Expires, m.SentAt.Add(14*day))
}
