package machine

import "github.com/sealmq/sealmq/internal/codec"

// Release gives back all messages of a mailbox that a receiver holds, without a failure. If Principal is set, only
// leases of that principal are released. Principal is empty if the node itself releases messages, for a receiver that
// went away.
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
	c.Principal, c.Mailbox, c.Receiver = n.read(r), r.Array16(), r.Array16()
}

func (m *Mail) release(c *Release, o *Outcome) {
	mb, rows := m.find(c.Mailbox, o)
	if mb == nil {
		return
	}
	var principal [16]byte // zero stands for all principals
	if c.Principal != "" {
		principal = m.names.hash(c.Principal)
	}
	mb.release(rows, o, c.Receiver, principal)
}
