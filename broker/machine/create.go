package machine

import (
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// MailboxCreate creates mailboxes that belong to a principal. Each item is answered by itself. If the same mailbox
// exists already, the answer is CodeOK, so that a create can be repeated.
type MailboxCreate struct {
	Principal string
	Items     []MailboxCreateItem
}

// MailboxCreateItem is one mailbox to create. The client draws the id.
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

func (c *MailboxCreate) decode(r *codec.Reader, n names) {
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

func (m *Mail) mailboxCreate(c *MailboxCreate, o *Outcome) {
	for i := range c.Items {
		o.answer(m.createOne(c.Principal, &c.Items[i]), 1)
		if m.err != nil {
			return
		}
	}
}

func (m *Mail) createOne(owner string, item *MailboxCreateItem) Code {
	if mb := m.mailbox(item.ID); mb != nil {
		if mb.row.Name == item.Name && mb.row.Owner == owner {
			return CodeOK
		}
		return CodeExists
	}
	if m.nameTaken(item.Name) {
		return CodeExists
	}
	row := &storage.Mailbox{
		Number: m.group.NextMailbox, ID: item.ID, Name: item.Name, Owner: owner, CreatedMillis: m.now,
	}
	m.group.NextMailbox++
	m.groupDirty = true
	m.batch.AddMailbox(row)
	m.owners.add(m.hash(owner), 1)
	m.byName[item.Name] = true
	delete(m.deleted, item.ID)
	state := storage.NewMailboxState()
	mb := newMailbox(row, &state)
	m.cache.insert(mb)
	m.touch(mb)
	return CodeOK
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
	return !m.failed(err)
}
