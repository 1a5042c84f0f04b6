package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Message is what a client sends to one mailbox. A fan-out is one Message for each recipient.
type Message struct {
	Label   string // identifies the message in its mailbox; the body contains it
	Sender  string
	Content string // a digest of the body and of all other fields that the receiver must get unchanged
	Size    int    // the length of the body
	Key     string // the idempotency key, if any
	// Stream identifies the messages that a Sender must store in the order of their calls: those with one ordering key,
	// or all if it has one batch in flight.
	Stream       string
	NoGaps       bool // the Sender has the option NoGaps, and the messages of Stream have one ordering key
	OrderKey     string
	Priority     int // 0 is normal
	WantsReceipt bool
	Delay, TTL   time.Duration
}

// A Reply is what the sender learns about a stored message.
type Reply struct {
	ID          string
	Seq         uint64 // 0 if the sender was not told
	Duplicate   bool
	SealedBytes int // 0 if the call did not send all of the message
}

// A message is the history of one Message.
type message struct {
	Message
	box        *mailbox
	sends      []*Send
	deliveries []*Delivery // by era and attempt
	actions    []action
	sightings  []sighting
}

// A Send is one call that sends a message. A message with an idempotency key can have several.
type Send struct {
	*Call
	reply   Reply
	message *message
	skew    Skew // from the first send of the message until the end of this one
}

// Send begins a send. To repeat a message that has an idempotency key, pass the same Message again.
func (m *Model) Send(mailbox string, msg Message) *Send {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.mailboxes[mailbox]
	x := b.byLabel[msg.Label]
	if x == nil {
		x = &message{Message: msg, box: b}
		b.byLabel[msg.Label], b.messages = x, append(b.messages, x)
	}
	s := &Send{Call: m.begin(), message: x}
	x.sends = append(x.sends, s)
	return s
}

// End records the result of the send. The reply is used only if the send has succeeded.
func (s *Send) End(o Outcome, r Reply) {
	m := s.model
	m.mu.Lock()
	defer m.mu.Unlock()
	s.end, s.outcome, s.skew = m.now(), o, m.skew(s.message.sent())
	if o == Succeeded {
		s.reply = r
	}
}

// sent returns the earliest time at which x can have been stored.
func (x *message) sent() time.Time { return x.sends[0].begin }

func (x *message) lastSend() *Send { return x.sends[len(x.sends)-1] }

// ttl returns the time after which the nodes expire x.
func (x *message) ttl() time.Duration { return min(cmp.Or(x.TTL, x.box.TTL), x.box.TTL) }

// leastTTL is like ttl, but allows for the sealed expiry time that comes from the mailbox, which is rounded down
// (docs/reference/protocol.md, not_after_minutes).
func (x *message) leastTTL() time.Duration {
	return min(x.ttl(), max(x.box.TTL, defaultTTL)-expiryRounding)
}

// opensFor returns the time after which receivers refuse x (docs/reference/delivery.md, "Requeue a message after its
// TTL").
func (x *message) opensFor() time.Duration {
	sealed := cmp.Or(x.TTL, max(x.box.TTL, defaultTTL))
	if sealed < defaultTTL {
		return sealed
	}
	return sealed + lateOpening
}

// forgets reports whether the mailbox may have forgotten an idempotency key between first and the end of s.
func (b *mailbox) forgets(first time.Time, s *Send) bool {
	return s.end.Sub(first) >= b.DedupWindow-s.skew.Ahead-s.skew.Behind || b.removedBetween(first, s.end)
}

// mayRepeat reports whether x may legitimately have been stored more than once.
func (x *message) mayRepeat() bool {
	return slices.ContainsFunc(x.sends[1:], func(s *Send) bool {
		return s.outcome != Refused && x.box.forgets(x.sent(), s)
	})
}

// ids returns the message ids that clients have seen for x.
func (x *message) ids() (all []string) {
	for _, s := range x.sends {
		all = append(all, s.reply.ID)
	}
	for _, d := range x.deliveries {
		all = append(all, d.ID)
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(id string) bool { return id == "" })
}

func (x *message) hasID(id string) bool { return slices.Contains(x.ids(), id) }

// A number is a sequence number that a client saw for a message at some time in a period.
type number struct {
	seq      uint64
	from, to time.Time
}

// numbers returns all sequence numbers that were seen for x, except those whose era is uncertain.
func (x *message) numbers() (all []number) {
	for _, s := range x.sends {
		if s.reply.Seq != 0 && !x.box.rewoundBetween(s.begin, s.end) {
			all = append(all, number{s.reply.Seq, s.begin, s.end})
		}
	}
	for _, d := range x.deliveries {
		all = append(all, number{d.Seq, d.call.begin, d.call.end})
	}
	return all
}

// seqAt returns the sequence number that x has at t, if a client has seen it.
func (x *message) seqAt(t time.Time) (seq uint64, known bool) {
	for _, n := range x.numbers() {
		from, to := earliest(n.from, t), latest(n.to, t)
		if !x.box.rewoundBetween(from, to) && !x.box.removedBetween(from, to) {
			return n.seq, true
		}
	}
	return 0, false
}

// String returns the history of x, one call in a line.
func (x *message) String() string {
	var s strings.Builder
	fmt.Fprintf(&s, "%+v", x.Message)
	for _, c := range x.sends {
		fmt.Fprintf(&s, "\n\tsend %v %+v", c.Call, c.reply)
	}
	for _, d := range x.deliveries {
		fmt.Fprintf(&s, "\n\tdelivery %v seq %d attempt %d failures %d to %+v %+v",
			d.call, d.Seq, d.Attempt, d.Failures, d.receiver.Request, d.leaseSkew)
		for _, e := range d.extensions {
			fmt.Fprintf(&s, "\n\t\textend %v by %v", e.Call, e.lease)
		}
		if d.settled != nil {
			fmt.Fprintf(&s, "\n\t\t%v %v delay %v", d.verdict, d.settled, d.delay)
		}
	}
	for _, a := range x.actions {
		fmt.Fprintf(&s, "\n\t%v %v guess %t", a.kind, a.Call, a.guess)
	}
	for _, d := range x.sightings {
		fmt.Fprintf(&s, "\n\tdead letter at %s %+v", stamp(d.at), d.DeadLetter)
	}
	for _, r := range x.box.removals {
		fmt.Fprintf(&s, "\n\tremoval of the mailbox %v erasure %t", r.Call, r.erasure)
	}
	for _, p := range x.box.purges {
		fmt.Fprintf(&s, "\n\tpurge %v of the states %06b", p.Call, p.states)
	}
	for _, w := range x.rewinds() {
		fmt.Fprintf(&s, "\n\trestore or import %v of the snapshot %v", w.Call, w.snapshot)
	}
	return s.String()
}
