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
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
}

func (m *Mail) deleteMailbox(c *MailboxDelete, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	m.recordOwedReceipts(mb, rows)
	mb.deleteRows(rows)
	m.owners.add(m.names.hash(mb.row.Owner), -1)
	m.cache.remove(mb)
	mb.deleted = true
	m.byName[mb.row.Name] = false
	m.deleted[mb.row.ID] = true
	m.deletedNumbers[mb.number] = true
	m.staleLookups = append(m.staleLookups, mb.row.ID)
}
