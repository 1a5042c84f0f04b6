package client

import (
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// PerKey sets how many messages with the same [OrderKey] a receiver may lease at a time, from 1 to 1,024. A mailbox
// with [StrictOrderSetting] counts as one key. PerKey is both a [ReceiveOption] and a [SubscribeOption]. The node's
// own limit for a lease also applies; see [Max].
//
// For [Client.Receive], the default is 1. With more, handle and acknowledge the messages of a key in the order of the
// result, and stop at the first one that fails. A nack also returns the later messages of its key. An ack that would
// overtake an earlier message of its key fails with [CodePredecessorFailed], and the message stays leased.
//
// For [Client.Work] and [Client.Subscribe], the default is 1,024, as far as the prefetch allows. The messages are
// handled one after another, and none starts after an earlier one has failed or the lease was lost. A handler starts
// before the cluster has confirmed the previous acknowledgement, so a crash may repeat the last few messages of a key,
// in their order. With PerKey(1), only the last one is repeated, but each takes a round trip to the cluster.
//
// By default, a batch of [Client.WorkBatch] contains at most one message of each key. With PerKey, it contains up to n
// of them, in their order. If one fails, the later messages of its key are redelivered after it, whatever their own
// results are. The handler must therefore stop at the first failure of a key.
func PerKey(n int) PerKeyOption { return PerKeyOption(n) }

// PerKeyOption is the type of the [PerKey] option.
type PerKeyOption int

func (n PerKeyOption) receive(o *receiveOptions)     { o.perKey = min(max(int(n), 1), wire.BatchItems) }
func (n PerKeyOption) subscribe(o *subscribeOptions) { o.perKey = min(max(int(n), 1), wire.BatchItems) }

// leasedPerKey returns how many messages of one key the subscription asks for.
func (o *subscribeOptions) leasedPerKey() int {
	if o.perKey == 0 {
		return wire.BatchItems
	}
	return o.perKey
}

// OrderKeyHash returns the hash by which the nodes know the [OrderKey] of a received message. The key itself is not
// sent. Messages of one mailbox with the same key have the same hash. ok is false if the message has no key. A mailbox
// with [StrictOrderSetting] counts as one key, whose hash is zero.
func (m *Message) OrderKeyHash() (hash [8]byte, ok bool) {
	if m == nil {
		return hash, false
	}
	return m.orderHash, m.ordered
}

// orderKey identifies an ordering key among those of all mailboxes. The hash is zero for a strict mailbox.
type orderKey struct {
	mailbox [16]byte
	hash    [8]byte
}

// orderKey returns the ordering key of a message that is not opened yet. ok is false if the message is not ordered.
func (d *delivery) orderKey(i int) (key orderKey, ok bool) {
	key.mailbox = d.Mailbox.ID
	if d.Strict() {
		return key, true
	}
	key.hash, ok = d.Items[i].Header.OrderingKey()
	return key, ok
}

// refusedKeys are the ordering keys of which a call of Receive has refused a message.
type refusedKeys map[orderKey]bool

// blocks reports whether message i of a delivery has the ordering key of a refused message.
func (refused refusedKeys) blocks(d *delivery, i int) bool {
	key, ordered := d.orderKey(i)
	return ordered && refused[key]
}

// open calls open for message i of a delivery. It returns neither a message nor a refusal if a predecessor was refused,
// because the node takes such a message back with its predecessor. It returns neither for a suspect that must wait.
func (refused *refusedKeys) open(c *Client, d *delivery, i int, open func() (*Message, *refusal)) (*Message, *refusal) {
	key, ordered := d.orderKey(i)
	if ordered && (*refused)[key] {
		d.releaseItem()
		return nil, nil
	}
	if c.postponeSuspect(d, i) { // A suspect is the only message of its key in a lease.
		d.releaseItem()
		return nil, nil
	}
	m, no := open()
	if ordered && no != nil {
		if *refused == nil {
			*refused = refusedKeys{}
		}
		(*refused)[key] = true
	}
	return m, no
}

// ackOrderError returns the error of an ack that the node has refused because an earlier message of its ordering key is
// not acknowledged. The message is still leased, so the outcome is definite even after an attempt without a reply.
func ackOrderError() *Error {
	e := errs.FromCode(wire.CodePredecessorFailed, 0,
		"an earlier message with the same ordering key is not acknowledged")
	e.Hint = "Acknowledge the messages of a key in their order. Otherwise they are redelivered when the lease expires"
	return e
}
