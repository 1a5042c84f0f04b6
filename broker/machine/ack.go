package machine

import "github.com/sealmq/sealmq/internal/codec"

// Ack deletes messages that a lease holds. Acking a message again under the same lease returns CodeOK, as long as the
// message's page still records the lease. A message that follows a leased one in its order gets CodePredecessor, so
// the ranges must ascend.
type Ack struct {
	Principal string
	Mailbox   [16]byte
	Lease     [8]byte
	Ranges    []SeqRange
}

// Append appends the command to an entry.
func (c *Ack) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindAck)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = append(dst, c.Lease[:]...)
	dst = appendRanges(dst, c.Ranges)
	return frame(dst, start)
}

func (c *Ack) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Lease = r.Array8()
	c.Ranges = readRanges(r, c.Ranges)
}

func (m *Mail) ackMessages(c *Ack, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	by := holder{c.Lease, m.names.hash(c.Principal)}
	if len(c.Ranges) > 1 || !mb.ackNewest(rows, o, &by, c.Ranges[0]) {
		mb.settleMessages(rows, o, by, c.Ranges, settlement{done: true})
	}
}
