package client

import "github.com/sealmq/sealmq/wire"

// serveSink answers sends as fast as it can and keeps nothing, so that a benchmark measures the client, with TLS on
// both sides.
func (f *fakeCluster) serveSink(c *fakeConn, frames *wire.FrameReader) {
	var many wire.SendMany
	var m wire.Send
	var all wire.SendManyReply
	var reply wire.SendReply
	var out, payloads []byte
	seq := uint64(1)
	accept := func(payload []byte) bool {
		err := m.Decode(payload)
		reply.Runs = append(reply.Runs[:0], wire.SendRun{Count: uint32(len(m.Items)), Seq: seq})
		seq += uint64(len(m.Items))
		return err == nil
	}
	for {
		t, request, payload, err := frames.Next()
		switch {
		case err != nil:
			return
		case t == wire.TypeSend && accept(payload):
			out = wire.AppendFrame(out[:0], request, &reply)
		case t == wire.TypeSendMany && many.Decode(payload) == nil:
			all.Answers, payloads = all.Answers[:0], payloads[:0]
			for _, send := range many.Sends {
				if !accept(send) {
					return
				}
				at := len(payloads)
				payloads = reply.Append(payloads)
				all.Answers = append(all.Answers, wire.SendAnswer{Type: wire.TypeSendReply, Payload: payloads[at:]})
			}
			out = wire.AppendFrame(out[:0], request, &all)
		default:
			decoded, err := wire.Decode(t, append([]byte(nil), payload...))
			if err != nil || !c.handle(request, decoded) {
				return
			}
			continue
		}
		c.mu.Lock()
		c.out = append(c.out, out...)
		c.mu.Unlock()
		select {
		case c.wake <- struct{}{}:
		default:
		}
	}
}
