package machine

import (
	"bytes"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/storage"
)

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
		row.Settings = changed(nil, item.Settings)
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
