package machine

import "github.com/sealmq/sealmq/internal/codec"

// SessionItem is the header of an end-to-end session, which the leader has encrypted with the mailbox's secret.
type SessionItem struct {
	ID              [16]byte
	NotAfterMinutes uint32
	Header          []byte
}

func appendSessions(dst []byte, items []SessionItem) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(items)))
	for i := range items {
		dst = append(dst, items[i].ID[:]...)
		dst = codec.AppendU32(dst, items[i].NotAfterMinutes)
		dst = codec.AppendBytes(dst, items[i].Header)
	}
	return dst
}

func sessionsSize(items []SessionItem) int {
	n := codec.UvarintLen(uint64(len(items)))
	for i := range items {
		n += 20 + codec.UvarintLen(uint64(len(items[i].Header))) + len(items[i].Header)
	}
	return n
}

func readSessions(r *codec.Reader, dst []SessionItem) []SessionItem {
	dst = dst[:0]
	for range r.Count(MaxSendSessions, 21) {
		s := SessionItem{ID: r.Array16(), NotAfterMinutes: r.U32(), Header: r.Bytes(MaxSessionHeaderBytes)}
		dst = append(dst, s)
	}
	return dst
}

// SessionPut stores session headers. Each item gets its own result. A session that the same principal has already
// registered gets CodeOK.
type SessionPut struct {
	Principal string
	Mailbox   [16]byte
	Items     []SessionItem
}

// Append appends the command to an entry.
func (c *SessionPut) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindSessionPut)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = appendSessions(dst, c.Items)
	return frame(dst, start)
}

func (c *SessionPut) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Items = readSessions(r, c.Items)
	if c.Principal == "" || len(c.Items) == 0 {
		r.Fail(errRange)
	}
}

func (m *Mail) putSessions(c *SessionPut, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	sender := m.names.hash(c.Principal)
	for i := range c.Items {
		o.addCodes(mb.sessions.put(rows, sender, &c.Items[i], mb.queue.next), 1)
	}
}
