package machine

import (
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// MailboxCreate creates mailboxes that belong to a principal. Each item gets its own result. The command is idempotent:
// an item whose mailbox already exists with the same ID, name and owner gets CodeOK.
type MailboxCreate struct {
	Principal string
	Items     []MailboxCreateItem
}

// MailboxCreateItem is one mailbox to create. The client generates the ID.
type MailboxCreateItem struct {
	Name string
	ID   [16]byte
}

// Append appends the command to an entry.
func (c *MailboxCreate) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindMailboxCreate)
	dst = appendPrincipal(dst, c.Principal)
	dst = codec.AppendUvarint(dst, uint64(len(c.Items)))
	for i := range c.Items {
		dst = codec.AppendBytes8(dst, []byte(c.Items[i].Name))
		dst = append(dst, c.Items[i].ID[:]...)
	}
	return frame(dst, start)
}

func (c *MailboxCreate) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	count := r.Count(MaxCreateItems, 17)
	c.Items = c.Items[:0]
	for range count {
		item := MailboxCreateItem{Name: string(r.Bytes8()), ID: r.Array16()}
		if item.Name == "" || item.ID == ([16]byte{}) {
			r.Fail(errRange)
		}
		c.Items = append(c.Items, item)
	}
	if c.Principal == "" || count == 0 {
		r.Fail(errRange)
	}
}

func (m *Mail) createMailboxes(c *MailboxCreate, o *Outcome) {
	unstored := m.areUnstored(len(c.Items), func(i int) MailboxCreateItem { return c.Items[i] })
	for _, item := range c.Items {
		code, _ := m.addMailbox(&storage.Mailbox{ID: item.ID, Name: item.Name, Owner: c.Principal}, unstored)
		o.addCodes(code, 1)
		if m.err != nil {
			return
		}
	}
}

// areUnstored reports whether the store has none of the names and ids of n mailboxes, which is the usual case.
func (m *Mail) areUnstored(n int, item func(int) MailboxCreateItem) bool {
	names, ids := make([]string, n), make([][16]byte, n)
	for i := range n {
		names[i] = item(i).Name
		ids[i] = item(i).ID
	}
	unused, err := m.reader.Unused(names, ids)
	return !m.recordError(err) && unused
}

// addMailbox creates a mailbox unless its ID or name is taken, and sets the row's number and creation time. If unstored
// is set, the store is known to have neither, so only pending changes are checked.
func (m *Mail) addMailbox(row *storage.Mailbox, unstored bool) (code Code, added bool) {
	mb := m.cache.byID.Get(row.ID)
	if !unstored {
		mb = m.mailboxByID(row.ID)
	}
	if mb != nil {
		if mb.row.Name == row.Name && mb.row.Owner == row.Owner && mb.row.KeyVersion >= row.KeyVersion {
			return CodeOK, false
		}
		return CodeExists, false
	}
	if m.byName[row.Name] || !unstored && m.nameTaken(row.Name) {
		return CodeExists, false
	}
	row.Number = m.group.NextMailbox
	row.CreatedMillis = m.now
	m.group.NextMailbox++
	m.groupDirty = true
	m.batch.AddMailbox(row)
	m.owners.add(m.names.hash(row.Owner), 1)
	m.byName[row.Name] = true
	delete(m.deleted, row.ID)
	state := storage.NewMailboxState()
	mb = newMailbox(row, &state)
	m.cache.insert(mb)
	m.touchMailbox(mb)
	return CodeOK, true
}

// nameTaken reports whether a mailbox has the name, including changes that are not written yet.
func (m *Mail) nameTaken(name string) bool {
	if taken, known := m.byName[name]; known {
		return taken
	}
	_, err := m.reader.MailboxByName(name)
	if errors.Is(err, storage.ErrNotFound) {
		return false
	}
	return !m.recordError(err)
}
