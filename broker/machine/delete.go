package machine

import "github.com/sealmq/sealmq/internal/codec"

// MailboxDelete deletes a mailbox and all of its data except its secret, which [KeyDelete] destroys.
type MailboxDelete struct {
	Principal string
	Mailbox   [16]byte
}

// Append appends the command to an entry.
func (c *MailboxDelete) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindMailboxDelete)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	return frame(dst, start)
}

func (c *MailboxDelete) decode(r *codec.Reader, n *names) {
	c.Principal, c.Mailbox = n.read(r), r.Array16()
}

func (m *Mail) mailboxDelete(c *MailboxDelete, o *Outcome) {
	mb, rows := m.find(c.Mailbox, o)
	if mb == nil {
		return
	}
	m.leaveReceipts(mb, rows)
	mb.delete(rows)
	m.owners.add(m.names.hash(mb.row.Owner), -1)
	m.cache.remove(mb)
	mb.deleted = true
	m.byName[mb.row.Name] = false
	m.deleted[mb.row.ID] = true
	m.numbers[mb.number] = true
	m.forget = append(m.forget, mb.row.ID)
}
