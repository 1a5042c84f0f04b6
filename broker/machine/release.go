package machine

import "github.com/sealmq/sealmq/internal/codec"

// Release returns all messages of a mailbox that a receiver holds, without counting a failure. If Principal is set,
// only that principal's leases are released. Principal is empty when the node itself releases the messages of a
// disconnected receiver.
type Release struct {
	Principal string
	Mailbox   [16]byte
	Receiver  [16]byte
}

// Append appends the command to an entry.
func (c *Release) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindRelease)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = append(dst, c.Receiver[:]...)
	return frame(dst, start)
}

func (c *Release) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Receiver = r.Array16()
}

func (m *Mail) releaseLeases(c *Release, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	var principal [16]byte // zero stands for all principals
	if c.Principal != "" {
		principal = m.names.hash(c.Principal)
	}
	mb.releaseLeases(rows, o, c.Receiver, principal)
}
