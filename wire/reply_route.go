package wire

import "github.com/sealmq/sealmq/internal/codec"

// ReplyRoute identifies the process that waits for a reply, among those that share a mailbox. The zero value is none.
type ReplyRoute [8]byte

// The options of a reply whose caller waits for it. A node that ignores them treats the reply like any other message.
const (
	itemReplyRoute = 4  // of an item of a Send: 8 bytes
	itemCallerWait = 5  // of an item of a Send: u32 minutes
	pullReplyRoute = 10 // 8 bytes
)

// SetCallerWait says for how many more minutes the caller waits for the message. The node lets it expire soon
// afterwards, unless it has a TTL or a delay of its own, or its mailbox retains messages.
func (it *SendItem) SetCallerWait(minutes uint32) {
	it.Options = it.Options.Set(itemCallerWait, codec.AppendU32(nil, minutes))
}

// CallerWait returns what [SendItem.SetCallerWait] has set. ok is false if the option is missing or malformed.
func (it *SendItem) CallerWait() (minutes uint32, ok bool) {
	ok = readOption(it.Options, itemCallerWait, func(r *codec.Reader) { minutes = r.U32() })
	return minutes, ok
}

// SetReplyRoute asks the node to reserve the message for a pull with the same route, for a short time.
func (it *SendItem) SetReplyRoute(route ReplyRoute) {
	it.Options = it.Options.Set(itemReplyRoute, route[:])
}

// ReplyRoute returns what [SendItem.SetReplyRoute] has set, or the zero value.
func (it *SendItem) ReplyRoute() ReplyRoute { return it.Options.replyRoute(itemReplyRoute) }

// SetReplyRoute makes the pull get the messages that are reserved for a route, ahead of any others.
func (m *Pull) SetReplyRoute(route ReplyRoute) { m.Options = m.Options.Set(pullReplyRoute, route[:]) }

// ReplyRoute returns what [Pull.SetReplyRoute] has set, or the zero value.
func (m *Pull) ReplyRoute() ReplyRoute { return m.Options.replyRoute(pullReplyRoute) }

func (o Options) replyRoute(number uint8) (route ReplyRoute) {
	if value := o.value(number); len(value) == len(route) {
		return ReplyRoute(value)
	}
	return route
}
