package client

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/wire"
)

// The correlation ID of a call of Request says which process waits for the reply, until when, and in which mailbox. A
// client that sends such an ID to that mailbox tells the nodes the route to the process, and the rest of the wait, soon
// after which the reply expires. The route is only a shortcut: a process that gets another's reply passes it on.
// docs/reference/formats.md has the bytes.

const (
	// requestMark begins the correlation ID, and ends with its version.
	requestMark = "sealmq request\x01"
	// A secret and a check of the reply mailbox end it.
	requestSecretBytes, mailboxCheckBytes = 12, 4
)

// caller is what the correlation ID of a request says about the process that waits for its reply.
type caller struct {
	route wire.ReplyRoute
	// When the wait ends, and when the reply was sent, by the cluster's clock.
	ends, repliedAt time.Time
}

// replyRoute returns the value by which nodes deliver the replies to Request to this process.
func (c *Client) replyRoute() wire.ReplyRoute { return wire.ReplyRoute(c.receiver[:8]) }

// newCorrelation returns a secret: only who has opened the request can answer it.
func (c *Client) newCorrelation(deadline time.Time, replyMailbox string) []byte {
	secret, route := newID(), c.replyRoute()
	ends := codec.AppendU64(nil, uint64(deadline.Add(c.transport.Skew()).UnixMilli()))
	start := slices.Concat([]byte(requestMark), ends, route[:], secret[:requestSecretBytes])
	return append(start, computeMailboxCheck(start, replyMailbox)...)
}

// computeMailboxCheck ties the start of a correlation ID to the reply mailbox. A program may pass the ID on with other
// messages, and these must keep their TTL.
func computeMailboxCheck(start []byte, replyMailbox string) []byte {
	sum := sha256.Sum256(codec.PAE("sealmq/reply-mailbox/v1", start, []byte(replyMailbox)))
	return sum[:mailboxCheckBytes]
}

// parseCaller reads the route and deadline in the correlation ID of a Request. It returns false for any other
// correlation ID.
func parseCaller(correlation []byte) (from caller, ok bool) {
	rest, marked := bytes.CutPrefix(correlation, []byte(requestMark))
	r := codec.NewReader(rest)
	from.ends = time.UnixMilli(int64(r.U64()))
	from.route = r.Array8()
	return from, marked && r.Len() == requestSecretBytes+mailboxCheckBytes
}

// findCaller returns who waits for a message to a mailbox, or nil if the message is not the reply to a Request.
// now is the cluster's time.
func findCaller(correlation []byte, mailbox string, now time.Time) *caller {
	from, ok := parseCaller(correlation)
	if !ok {
		return nil
	}
	cut := len(correlation) - mailboxCheckBytes
	if !bytes.Equal(correlation[cut:], computeMailboxCheck(correlation[:cut], mailbox)) {
		return nil
	}
	from.repliedAt = now
	return &from
}

// addTo tells the nodes who waits for a reply, and for how long.
func (c *caller) addTo(item *wire.SendItem) {
	item.SetReplyRoute(c.route)
	item.SetCallerWait(uint32(max(c.ends.Sub(c.repliedAt), 0) / time.Minute))
}

const (
	// answerLease is short, because a process that ends may hold the answers of others.
	answerLease = 5 * time.Second
	// answerRounds is how often an answer is passed on without a pause: many times the processes that may wait.
	answerRounds = 128
	// answerLate is how long after its request's end an answer is removed. Clocks are known to half a minute.
	answerLate = time.Minute
)

// passOnReply settles a message that no call of this client waits for. An answer goes back for the other processes, at
// first at once and then ever later, until it is too late. Nothing else is ever removed, and no sender is pinned.
func (c *Client) passOnReply(m *Message) {
	v := verdict{kind: verdictNack}
	switch from, isAnswer := parseCaller(m.Correlation); {
	case !isAnswer:
		Delay(refusedDelay)(&v)
	case from.route == c.replyRoute() || time.Now().Add(c.transport.Skew()).Sub(from.ends) > answerLate:
		v.kind = verdictAck
	default:
		beyond := time.Duration(min(max(m.Attempt-answerRounds, 0), 256))
		Delay(beyond * beyond * time.Millisecond / 8)(&v)
	}
	l := m.lease.Load()
	c.queueVerdict(settleKey{l.mailbox, l.id, v}, settleOp{seq: m.Seq, then: func(error) {}})
}
