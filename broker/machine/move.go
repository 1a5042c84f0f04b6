package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// MoveTo says what becomes of dead messages.
type MoveTo uint8

const (
	// MoveReady delivers them again. They have no failures then, and keep their numbers and attempts.
	MoveReady MoveTo = 1
	// MoveRemoved removes them.
	MoveRemoved MoveTo = 2
)

// Move delivers dead messages again, or removes them. Numbers of messages that are not dead are answered CodeNotFound,
// and stay as they are.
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
	c.Principal, c.Mailbox, c.To = n.read(r), r.Array16(), MoveTo(r.U8())
	if c.To != MoveReady && c.To != MoveRemoved {
		r.Fail(errUnsupported)
	}
	c.Ranges = readRanges(r, c.Ranges)
}

func (m *Mail) moveDead(c *Move, o *Outcome) {
	mb, rows := m.find(c.Mailbox, o)
	if mb == nil {
		return
	}
	if c.To == MoveReady { // messages whose time is over are removed first: nobody could receive them
		mb.change(rows, new(Outcome), c.Ranges, CodeNotFound, func(p *page, piece storage.Span) Code {
			if piece.State == storage.SpanDead {
				mb.byNotAfter(rows, p, piece, rows.past, func(part storage.Span, past bool) {
					if past {
						mb.expired(rows, p, part)
					}
				})
			}
			return CodeOK
		})
	}
	mb.change(rows, o, c.Ranges, CodeNotFound, func(p *page, piece storage.Span) Code {
		switch {
		case piece.State != storage.SpanDead:
			return CodeNotFound
		case c.To == MoveRemoved:
			mb.move(rows, p, piece, storage.Span{State: storage.SpanDone, Ref: storage.NoRef})
		default:
			mb.move(rows, p, piece, storage.Span{State: storage.SpanReturned, Attempts: piece.Attempts})
		}
		return CodeOK
	})
}
