package client

import (
	"context"
	"crypto/sha256"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// SQSRules makes Receive deliver as Amazon SQS does. It cannot be used with a wildcard pattern.
//
//   - Messages that keep coming back take turns with the others, instead of staying ahead of them.
//   - The messages that [PerKey] allows can be settled in any order. One that returns is available at once, even while
//     later ones of its key are leased.
//   - The cluster records [Message.FirstReceived], and does not round the mailbox's TTL up to a whole minute.
func SQSRules() ReceiveOption { return receiveFunc(func(o *receiveOptions) { o.sqs = true }) }

// AttemptID names a call of Receive, and implies [SQSRules]. For five minutes, a call with the same id from any process
// of the identity returns the messages that are still leased, with the same handles, and restarts their lease. Messages
// that a call has leased but not returned stay leased for such a repetition. An empty id names nothing.
func AttemptID(id string) ReceiveOption {
	return receiveFunc(func(o *receiveOptions) { o.sqs, o.attemptID = true, id })
}

// addSQSRules makes a pull select the SQS rules.
func (o *receiveOptions) addSQSRules(m *wire.Pull) {
	m.SetSQSRules(wire.SQSRules{PerKey: o.perKey, NamedAttempt: o.attemptID != ""})
	if o.attemptID != "" {
		sum := sha256.Sum256([]byte(o.attemptID))
		m.Attempt = [16]byte(sum[:16])
		m.Receiver = [16]byte(sum[16:])
	}
}

// Retake is like [Message.Extend] for a lease that has ended. It takes the message back, even from another receiver,
// and counts no attempt. The message can then be settled as usual. Get it with [Client.FindByHandle] just before, which
// checks that its sequence number still stands for it.
//
// Retake fails with [CodeLeaseLost] if the message is gone, is a dead letter or would overtake another of its key, or
// if the principal does not own the mailbox.
func (m *Message) Retake(ctx context.Context, d time.Duration) error {
	return m.extend(ctx, verdict{kind: verdictExtend, leaseMillis: leaseMillis(d), retake: true})
}

// DedupID sets a deduplication ID, as in a FIFO queue of Amazon SQS. For five minutes after a message was stored, or
// until the mailbox is purged, the identity's sends with the same id store nothing, whatever their bodies are. They
// return the first message's result, with [Sent.Duplicate] set.
//
// It cannot be combined with [Key], and is not available for fan-outs and [Client.SendReader].
func DedupID(id string) SendOption {
	return func(p *Pending) { p.options().dedup = &dedupID{text: id} }
}

// dedupID is a deduplication ID. The nodes see only its keyed hash, which is set when the message is sealed.
type dedupID struct {
	text string
	hash [16]byte
}

// dedupIDPrefix keeps the hash of a deduplication ID apart from the message ID of an equal idempotency key.
const dedupIDPrefix = "\x00deduplication-id\x00"

func (p *Pending) hasDedupID() bool { return p.extra != nil && p.extra.dedup != nil }

// refuseDedupID returns an error if the message has a [DedupID]. Fan-outs and uploads do not support that option.
func (p *Pending) refuseDedupID() error {
	if p.hasDedupID() {
		return errs.New(CodeBadRequest, nil, "a fan-out or an upload cannot have a deduplication ID: use Key")
	}
	return nil
}

// learnOriginal gives a duplicate the ID of the message whose deduplication ID it has repeated.
func (p *Pending) learnOriginal(reply *wire.SendReply) {
	if p.ended || !p.hasDedupID() {
		return
	}
	if id, ok := reply.Original(p.header.Counter()); ok {
		p.sent.ID = id
	}
}
