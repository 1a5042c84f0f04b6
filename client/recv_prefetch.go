package client

import "github.com/sealmq/sealmq/internal/prefetch"

// warmAtOnce is how many messages have their memory prefetched together.
const warmAtOnce = 16

// warm prefetches what it takes to open the first messages, one link of each chain at a time.
func (c *Client) warm(next []*incoming) {
	next = next[:min(len(next), warmAtOnce)]
	for _, in := range next {
		prefetch.Value(in.from)
		prefetch.Value(in.d)
		prefetch.Value(in.lease)
	}
	for _, in := range next {
		prefetch.Value(in.from.reader.Load())
		prefetch.Value(&in.d.Items[in.i])
	}
	var sessions [warmAtOnce]*acceptedSession
	c.accepted.mu.Lock()
	for i, in := range next {
		sessions[i] = c.accepted.young[sessionKey{in.d.Mailbox.ID, in.d.Items[in.i].Header.Session}]
		prefetch.Value(sessions[i])
	}
	c.accepted.mu.Unlock()
	for i, in := range next {
		if s := sessions[i]; s != nil && s.judged.Load() != nil { // so opened does not change any more
			prefetch.Value(s.opened)
			prefetch.Value(s.judged.Load())
		}
		prefetch.Start(in.d.Items[in.i].Sealed)
	}
}
