package machine

import (
	"bytes"
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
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

// createMailboxes creates mailboxes that the command's principal owns, and adds a code for each to the outcome. It
// refuses an item whose name or ID is taken.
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
	mb := m.cache.byID[row.ID]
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

// CreateWithKeys creates mailboxes, each one atomically. It writes the same rows as [MailboxCreate], [MailboxSet],
// [KeyringPut] and [KeyRecordProven] together. It never changes an existing mailbox. The command is idempotent: an item
// gets CodeOK if its mailbox already exists with the same ID, name and owner, and has keys.
type CreateWithKeys struct {
	Principal string
	Identity  [32]byte
	Lineage   []byte
	Items     []MailboxWithKeys
}

// MailboxWithKeys is one mailbox of a [CreateWithKeys].
type MailboxWithKeys struct {
	MailboxCreateItem
	Settings  []storage.Setting // as in a MailboxSet, but there may be none
	SignedTTL []byte
	Hash      [32]byte // of Record
	Record    []byte   // version 1
	Keyring   []byte   // set if and only if SettingKeys is KeysCluster

	ReceiptConsent, Extension []byte // as in a MailboxSet
}

// Append appends the command to an entry.
func (c *CreateWithKeys) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(begin(dst, KindCreateWithKeys), c.Principal)
	dst = codec.AppendBytes(append(dst, c.Identity[:]...), c.Lineage)
	dst = codec.AppendUvarint(dst, uint64(len(c.Items)))
	for i := range c.Items {
		item := &c.Items[i]
		dst = append(codec.AppendBytes8(dst, []byte(item.Name)), item.ID[:]...)
		dst = appendSigned(appendSettings(dst, item.Settings, item.SignedTTL), item.ReceiptConsent, item.Extension)
		dst = append(dst, item.Hash[:]...)
		dst = codec.AppendBytes(codec.AppendBytes(dst, item.Record), item.Keyring)
	}
	return frame(dst, start)
}

func (c *CreateWithKeys) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Identity = r.Array32()
	c.Lineage = r.Bytes(lineage.MaxBytes)
	c.Items = make([]MailboxWithKeys, r.Count(MaxCreateItems, 2+16+2+32+3))
	for i := range c.Items {
		item := &c.Items[i]
		item.Name = string(r.Bytes8())
		item.ID = r.Array16()
		item.Settings, item.SignedTTL = readSettings(r, nil)
		item.ReceiptConsent, item.Extension = readSigned(r, item.Settings)
		item.Hash = r.Array32()
		item.Record = r.Bytes(MaxKeyRecordBytes)
		item.Keyring = r.Bytes(MaxKeyringBytes)
		keeps := SettingsOf(&storage.Mailbox{Settings: item.Settings})[SettingKeys] == KeysCluster
		if item.Name == "" || item.ID == ([16]byte{}) || len(item.Record) == 0 || keeps != (len(item.Keyring) > 0) {
			r.Fail(errRange)
		}
	}
	if c.Principal == "" || len(c.Items) == 0 {
		r.Fail(errRange)
	}
}

// createWithKeys creates mailboxes together with their settings, first key record and keyring. It refuses an item whose
// name or ID is taken, and the whole command if a setting is above the group's feature level.
func (m *Mail) createWithKeys(c *CreateWithKeys, o *Outcome) {
	for i := range c.Items {
		if SettingsLevel(c.Items[i].Settings) > m.level {
			o.Code = CodeUnsupported
			return
		}
	}
	common := storage.Mailbox{Owner: c.Principal, KeyVersion: 1, Identity: c.Identity}
	m.acceptIdentity(&common, c.Identity, IdentityProof{Lineage: c.Lineage})
	unstored := m.areUnstored(len(c.Items), func(i int) MailboxCreateItem { return c.Items[i].MailboxCreateItem })
	for i := 0; i < len(c.Items) && m.err == nil; i++ {
		item, row := &c.Items[i], common
		row.Name = item.Name
		row.ID = item.ID
		row.KeyHash = item.Hash
		row.ReceiptConsent = bytes.Clone(item.ReceiptConsent)
		row.Extension = bytes.Clone(item.Extension)
		row.KeysUntil = m.expiryOf(item.Record)
		row.Settings = changed(nil, item.Settings, m.level)
		if len(item.SignedTTL) > 0 {
			row.SignedTTL = bytes.Clone(item.SignedTTL)
		}
		code, added := m.addMailbox(&row, unstored)
		o.addCodes(code, 1)
		if !added {
			continue
		}
		m.batch.PutKeyRecord(row.Number, 1, item.Record)
		m.batch.AddIdentity(&row)
		if len(item.Keyring) > 0 {
			m.putKeyring(row.Number, storage.Keyring{Version: 1, Sealed: bytes.Clone(item.Keyring)})
		}
	}
}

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

// deleteMailbox deletes a mailbox with its messages, and leaves the receipts that they owe to a [ReceiptsSweep]. It
// refuses if the mailbox does not exist.
func (m *Mail) deleteMailbox(c *MailboxDelete, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	m.recordOwedReceipts(mb, rows)
	mb.deleteRows(rows)
	m.owners.add(m.names.hash(mb.row.Owner), -1)
	m.cache.remove(mb)
	if mb.features.Order.Keys > uint64(m.cache.countCachedKeys()) { // A few queues can wait until others push them out.
		m.queues.dropMailbox(mb.number)
	}
	mb.deleted = true
	m.byName[mb.row.Name] = false
	m.deleted[mb.row.ID] = true
	m.deletedNumbers[mb.number] = true
	m.staleLookups = append(m.staleLookups, mb.row.ID)
}
