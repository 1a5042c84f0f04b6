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
	var keys [warmAtOnce][32]byte
	var sessions [warmAtOnce]*acceptedSession
	c.accepted.mu.Lock()
	for i, in := range next {
		keys[i] = sessionKey{in.d.Mailbox.ID, in.d.Items[in.i].Header.Session}.bytes()
		c.accepted.young.Prefetch(keys[i])
	}
	for i := range next {
		sessions[i] = c.accepted.young.Get(keys[i])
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

// warm prefetches the memory that the next frame is decoded into, for as many deliveries as the last one had.
func (m *manyDeliveries) warm() {
	prefetch.Slice(m.Deliveries)
	for i := range m.Deliveries {
		d := &m.Deliveries[i]
		prefetch.Slice(d.Sessions)
		prefetch.Slice(d.Producers)
		prefetch.Slice(d.Items)
	}
}

func (s *subscription) expect(next []delivery) {
	for i := range next {
		for j := range next[i].Items {
			key := heldKey{next[i].Mailbox.ID, next[i].Items[j].Seq}
			s.held.Prefetch(key.id())
		}
	}
}

// warmEnd prefetches what it takes to conclude the first messages.
func (s *subscription) warmEnd(next []*incoming) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range next[:min(len(next), warmAtOnce)] {
		s.held.Prefetch(in.id())
		prefetch.Value(&in.message.decided)
	}
}
