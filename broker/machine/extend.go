package machine

import "github.com/sealmq/sealmq/internal/codec"

// Extend moves the lease deadline of the given messages to LeaseMillis from now.
type Extend struct {
	Principal   string
	Mailbox     [16]byte
	Lease       [8]byte
	LeaseMillis uint32 // 0 means the mailbox's setting
	Ranges      []SeqRange
	// Alone means that the receiver handles nothing else until it has settled these messages, so an expiry of the lease
	// counts as their failure. It makes the command a [KindExtendAlone], and takes effect only for a lease with
	// storage.BlameNone.
	Alone bool
}

func (c *Extend) selectFormat(kind Kind, _ uint8) { c.Alone = kind == KindExtendAlone }

// Append appends the command to an entry.
func (c *Extend) Append(dst []byte) []byte {
	start, kind := len(dst), KindExtend
	if c.Alone {
		kind = KindExtendAlone
	}
	dst = begin(dst, kind)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = append(dst, c.Lease[:]...)
	dst = codec.AppendU32(dst, c.LeaseMillis)
	dst = appendRanges(dst, c.Ranges)
	return frame(dst, start)
}

func (c *Extend) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Lease = r.Array8()
	c.LeaseMillis = r.U32()
	c.Ranges = readRanges(r, c.Ranges)
}

func (m *Mail) extendLease(c *Extend, o *Outcome) {
	if mb, rows := m.findMailbox(c.Mailbox, o); mb != nil {
		mb.extendLease(rows, o, holder{c.Lease, m.names.hash(c.Principal)}, c, m.now+mb.leaseMillis(c.LeaseMillis))
	}
}
