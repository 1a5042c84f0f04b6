package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Cancel deletes messages that were sent with a delay, before they first become due. Messages are identified by
// sequence number, or by the IDs under which Principal sent them. Any other message gets CodeNotFound and is not
// changed. The outcome lists the results for Ranges before those for IDs. Passing the ID of one of the principal's
// uploads deletes the upload's pieces.
type Cancel struct {
	Principal string
	Mailbox   [16]byte
	Ranges    []SeqRange // may be empty if there are ids
	IDs       [][16]byte
}

// Append appends the command to an entry.
func (c *Cancel) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindCancel)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = codec.AppendUvarint(dst, uint64(len(c.IDs)))
	for i := range c.IDs {
		dst = append(dst, c.IDs[i][:]...)
	}
	return frame(appendRanges(dst, c.Ranges), start)
}

func (c *Cancel) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.IDs = c.IDs[:0]
	for range r.Count(MaxRangeMessages, 16) {
		c.IDs = append(c.IDs, r.Array16())
	}
	c.Ranges = readSomeRanges(r, c.Ranges)
	if len(c.IDs)+len(c.Ranges) == 0 {
		r.Fail(errRange)
	}
}

func (m *Mail) cancelMessages(c *Cancel, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	cancel := func(p *page, span storage.Span) Code {
		if span.State != storage.SpanDelayed || span.Attempts > 0 {
			return CodeNotFound
		}
		mb.moveSpan(rows, p, span, storage.Span{State: storage.SpanDone, Ref: storage.NoRef})
		return CodeOK
	}
	if len(c.Ranges) > 0 {
		mb.changeRanges(rows, o, c.Ranges, CodeNotFound, cancel)
	}
	sender := m.names.hash(c.Principal)
	for _, id := range c.IDs {
		code := CodeNotFound
		if a := mb.parked.findByID(rows, senderID(sender, id)); a != nil && a.isPiece() {
			mb.removePiece(rows, a)
			code = CodeOK
		} else if a != nil {
			code = cancel(&a.page, *a.span())
		}
		o.addCodes(code, 1)
	}
	o.Ready = mb.countReady()
	o.Held = mb.counts.leased + mb.counts.delayed
}
