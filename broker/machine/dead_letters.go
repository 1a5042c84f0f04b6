package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// MoveTo selects what a [Move] does with dead letters.
type MoveTo uint8

const (
	// MoveReady requeues the messages. It resets their failure counts, and keeps their sequence numbers and attempts.
	MoveReady MoveTo = 1
	// MoveRemoved deletes the messages.
	MoveRemoved MoveTo = 2
)

// Move requeues or deletes dead letters. Any other message gets CodeNotFound and is not changed.
type Move struct {
	Principal string
	Mailbox   [16]byte
	To        MoveTo
	Ranges    []SeqRange
}

// Append appends the command to an entry.
func (c *Move) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindMove)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = append(dst, byte(c.To))
	dst = appendRanges(dst, c.Ranges)
	return frame(dst, start)
}

func (c *Move) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.To = MoveTo(r.U8())
	if c.To != MoveReady && c.To != MoveRemoved {
		r.Fail(errUnsupported)
	}
	c.Ranges = readRanges(r, c.Ranges)
}

// Requeue is a [Move] to [MoveReady] that also restores the TTL of the messages. Each message is retained until the
// expiry time that its sender sealed, or until it would have expired as a dead letter, whichever is later. The rows do
// not contain the sealed time, because dead-lettering overwrites the expiry time. The leader reads it from the
// message's unencrypted header.
type Requeue struct {
	Principal string
	Mailbox   [16]byte
	Ranges    []SeqRange
	// SealedMinutes contains the expiry time for each sequence number in Ranges, in order. 0 means that the message was
	// not a dead letter when the leader read it, and results in CodeNotFound.
	SealedMinutes []uint32
}

// Append appends the command to an entry.
func (c *Requeue) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(begin(dst, KindRequeue), c.Principal)
	dst = appendRanges(append(dst, c.Mailbox[:]...), c.Ranges)
	for _, minutes := range c.SealedMinutes {
		dst = codec.AppendU32(dst, minutes)
	}
	return frame(dst, start)
}

func (c *Requeue) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Ranges = readRanges(r, c.Ranges)
	c.SealedMinutes = c.SealedMinutes[:0]
	for _, s := range c.Ranges {
		for i := uint32(0); i < s.Count && r.Err() == nil; i++ {
			c.SealedMinutes = append(c.SealedMinutes, r.U32())
		}
	}
}

// moveDead removes dead letters or makes them ready again, as c.To says. Other messages get CodeNotFound.
func (m *Mail) moveDead(c *Move, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	if c.To == MoveReady {
		mb.removeExpiredDead(rows, c.Ranges)
	}
	mb.changeRanges(rows, o, c.Ranges, CodeNotFound, func(p *page, span storage.Span) Code {
		switch {
		case span.State != storage.SpanDead:
			return CodeNotFound
		case c.To == MoveRemoved:
			mb.moveSpan(rows, p, span, storage.Span{State: storage.SpanDone, Ref: storage.NoRef})
		default:
			mb.requeueSpan(rows, p, span)
		}
		return CodeOK
	})
}

// requeueDead makes dead letters ready again, and extends the life of parked ones up to their sealed expiry time. A
// message gets CodeNotFound if it is not dead, has expired, or is parked and the command has no expiry time for it.
func (m *Mail) requeueDead(c *Requeue, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	sealed := make(map[uint64]uint32, len(c.SealedMinutes))
	minutes := c.SealedMinutes
	for _, s := range c.Ranges {
		for i := range uint64(s.Count) {
			sealed[s.First+i] = minutes[0]
			minutes = minutes[1:]
		}
	}
	latest := uint32((rows.now + MaxLongTTLMillis + clockSlackMillis) / minuteMillis)
	mb.removeExpiredDead(rows, c.Ranges)
	mb.changeRanges(rows, o, c.Ranges, CodeNotFound, func(p *page, span storage.Span) Code {
		if span.State != storage.SpanDead {
			return CodeNotFound
		}
		if a := p.parked; a != nil { // one that is dead in the queue still has its own expiry time
			until := min(sealed[a.seq()], latest)
			if until == 0 {
				return CodeNotFound
			}
			if until > a.address[0].NotAfterMinutes {
				a.address[0].NotAfterMinutes = until
				mb.expiry.scheduleVisit(rows, mb.queue.next, until)
			} else if until < a.address[0].NotAfterMinutes {
				a.sealedMinutes = until
			}
		}
		mb.requeueSpan(rows, p, span)
		return CodeOK
	})
}

// removeExpiredDead removes the dead messages in ranges whose time is over: nobody could receive them.
func (mb *mailbox) removeExpiredDead(rows mailboxRows, ranges []SeqRange) {
	mb.changeRanges(rows, new(Outcome), ranges, CodeNotFound, func(p *page, span storage.Span) Code {
		if span.State == storage.SpanDead {
			mb.splitByExpiry(rows, p, span, rows.hasExpired, func(part storage.Span, past bool) {
				if past {
					mb.expireSpan(rows, p, part)
				}
			})
		}
		return CodeOK
	})
}

// requeueSpan makes dead messages ready, with their attempts and without their failures.
func (mb *mailbox) requeueSpan(rows mailboxRows, p *page, span storage.Span) {
	if mb.order != nil { // Strict order may have passed them.
		mb.order.strictFrom = min(mb.order.strictFrom, p.seq(span.First))
	}
	to := storage.Span{State: storage.SpanReturned, Attempts: span.Attempts, FirstReceived: span.FirstReceived}
	mb.moveSpan(rows, p, span, to)
}
