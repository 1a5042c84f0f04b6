package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// RetryNow makes messages ready that wait for a retry: after a failure, a crash or a receiver's delay. It changes none
// of their counters. Any other message gets CodeNotFound, including one that waits for the time that its sender chose.
type RetryNow struct {
	Principal string
	Mailbox   [16]byte
	Ranges    []SeqRange
}

// Append appends the command to an entry.
func (c *RetryNow) Append(dst []byte) []byte {
	start := len(dst)
	dst = append(appendPrincipal(begin(dst, KindRetryNow), c.Principal), c.Mailbox[:]...)
	return frame(appendRanges(dst, c.Ranges), start)
}

func (c *RetryNow) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Ranges = readRanges(r, c.Ranges)
}

// retryNow ends the delays of those of the given messages that wait for a retry. It refuses if the mailbox does not
// exist.
func (m *Mail) retryNow(c *RetryNow, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	mb.changeRanges(rows, o, c.Ranges, CodeNotFound, func(p *page, span storage.Span) Code {
		if span.State != storage.SpanDelayed || p.parked != nil && p.parked.isScheduled() {
			return CodeNotFound
		}
		mb.returnSpan(rows, p, span, mb.stateAfter(rows, span, settlement{}))
		return CodeOK
	})
}

// isScheduled reports whether the delay of a delayed message is its sender's.
func (m *parkedMessage) isScheduled() bool { return m.span().Attempts == 0 && m.wait.SinceMillis == 0 }
