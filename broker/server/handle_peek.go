package server

import (
	"slices"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// storedRoom is the most that an item of a peek takes besides its body.
const storedRoom = 48

// handlePeek reads messages without a lease.
func (c *conn) handlePeek(request uint32, payload []byte) error {
	var m wire.Peek
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(m.Mailbox.Slot)
	if err != nil {
		return c.failErr(request, g, err)
	}
	mb, err := c.mailbox(g, m.Mailbox.ID, wire.ActionPeek)
	if err != nil {
		return c.failErr(request, g, err)
	}
	var reply *wire.PeekReply
	g, err = c.list(mb.Name, func(rows storage.Reader, _ *storage.Mailbox) error {
		numbers := c.server.numbers
		found, err := rows.Peek(mb.Number, numbers.after(m.After), wire.BatchItems)
		if err == nil {
			later := func(p storage.Peeked) bool { return numbers.out(p.Seq) >= m.Before }
			reply, err = g.peeked(mb, slices.DeleteFunc(found, later))
		}
		return err
	})
	if err == nil { // reading takes its time: the right may have gone, or the mailbox, which then looks empty
		_, err = c.mailbox(g, m.Mailbox.ID, wire.ActionPeek)
	}
	if err != nil {
		return c.failErr(request, g, err)
	}
	c.answer(request, reply)
	return nil
}

// peeked reads as many messages as fit into a frame, and into that of an import. It leaves none out: one that cannot be
// read was most likely acknowledged just now, and is gone when the client asks again.
func (g *mailGroup) peeked(mb *storage.Mailbox, found []storage.Peeked) (*wire.PeekReply, error) {
	reply, size := &wire.PeekReply{}, 0
	var sessions [][16]byte
	var origins []wire.Origin
	for i := range found {
		p, seq := &found[i], g.server.numbers.out(found[i].Seq)
		if size += storedRoom + int(p.Length); i > 0 && size+initRoom > pageRoom {
			break
		}
		record, err := g.Body(p.Address)
		if err != nil {
			return nil, refusal(wire.CodeUnavailable, "the body of message %d cannot be read", seq)
		}
		header, _, err := wire.CutClearHeader(record[1:])
		if err != nil {
			return nil, err
		}
		if !slices.Contains(sessions, header.Session) {
			if len(sessions) == wire.BatchSessions {
				break
			}
			inits, err := g.Headers(mb, [][16]byte{header.Session})
			origin, init := cutOrigin(inits[header.Session])
			if err != nil || init == nil {
				return nil, refusal(wire.CodeUnavailable, "the session header of message %d cannot be read", seq)
			}
			if origins = append(origins, origin); !reply.SetOrigins(origins) {
				break
			}
			sessions, reply.Inits, size = append(sessions, header.Session), append(reply.Inits, init), size+2+len(init)
		}
		reply.Items = append(reply.Items, wire.StoredItem{
			Seq: seq, StoredMillis: p.StoredMillis, NotAfterMinutes: p.NotAfterMinutes, DueMillis: p.DueMillis,
			Dead: wire.DeadReason(p.Dead), Attempts: p.Attempts, Failures: p.Failures, Body: record[1:],
		})
	}
	return reply, nil
}
