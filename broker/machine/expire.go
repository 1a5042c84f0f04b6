package machine

import "github.com/sealmq/sealmq/internal/codec"

// Expire makes messages ready whose lease or delay has expired in replicated time. The leader proposes it, using the
// deadlines from outcomes and from the store. A message that is not due gets CodeNotDue and is not changed.
type Expire struct {
	Mailbox [16]byte
	Ranges  []SeqRange
}

// Append appends the command to an entry.
func (c *Expire) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindExpire)
	dst = append(dst, c.Mailbox[:]...)
	dst = appendRanges(dst, c.Ranges)
	return frame(dst, start)
}

func (c *Expire) decode(r *codec.Reader, _ *names) {
	c.Mailbox = r.Array16()
	c.Ranges = readRanges(r, c.Ranges)
}

func (m *Mail) expireDeadlines(c *Expire, o *Outcome) {
	if mb, rows := m.findMailbox(c.Mailbox, o); mb != nil {
		mb.expireDeadlines(rows, o, c.Ranges)
	}
}
