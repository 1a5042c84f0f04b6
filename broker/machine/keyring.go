package machine

import (
	"bytes"
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// KeyringPut replaces the keyring that a mailbox stores for its owner: the private keys that open messages, sealed to
// the owner's identity. Version must be the current version plus one, so if two clients change the keys concurrently,
// one fails and must reload the keyring. Resubmitting the current version with the same keyring returns CodeOK.
type KeyringPut struct {
	Principal string
	Mailbox   [16]byte
	Version   uint64
	Keyring   []byte
}

// Append appends the command to an entry.
func (c *KeyringPut) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindKeyringPut)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = codec.AppendUvarint(dst, c.Version)
	dst = codec.AppendBytes(dst, c.Keyring)
	return frame(dst, start)
}

func (c *KeyringPut) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Version = r.Uvarint()
	c.Keyring = r.Bytes(MaxKeyringBytes)
	if c.Version == 0 || len(c.Keyring) == 0 {
		r.Fail(errRange)
	}
}

func (m *Mail) replaceKeyring(c *KeyringPut, o *Outcome) {
	mb, _ := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	if mb.row.Owner != c.Principal {
		o.Code = CodeNotOwner
		return
	}
	have, ok := m.keyrings[mb.number]
	if !ok {
		var err error
		if have, err = m.reader.Keyring(mb.number); err != nil && !errors.Is(err, storage.ErrNotFound) {
			m.recordError(err)
			return
		}
	}
	switch {
	case SettingsOf(mb.row)[SettingKeys] != KeysCluster:
		o.Code = CodePrecondition
	case c.Version == have.Version && bytes.Equal(c.Keyring, have.Sealed): // put already
	case c.Version != have.Version+1:
		o.Code = CodePrecondition
	default:
		m.destroyed.Add(1) // the keyring before
		m.putKeyring(mb.number, storage.Keyring{Version: c.Version, Sealed: bytes.Clone(c.Keyring)})
	}
}

func (m *Mail) putKeyring(number uint64, k storage.Keyring) {
	m.keyrings[number] = k
	if k.Version > 0 {
		m.batch.PutKeyring(number, &k)
	} else {
		m.batch.DeleteKeyring(number)
	}
}
