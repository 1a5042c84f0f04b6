package wire

// ReplyRoute identifies the process that waits for a reply, among those that share a mailbox. The zero value is none.
type ReplyRoute [8]byte

// The options with which a reply finds its caller. Both have 8 bytes. A node that ignores them delivers the reply to any
// receiver.
const (
	itemReplyRoute = 4 // of an item of a Send
	pullReplyRoute = 10
)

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
