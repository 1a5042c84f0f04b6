package machine

import (
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// KeyPut stores a generation of a mailbox's secret, unless that generation already exists. The leader generates the
// secret, but callers must use the one that is stored after the command is applied. KeyPut writes to keys/, and must
// precede the command that creates the mailbox.
type KeyPut struct {
	Mailbox    [16]byte
	Generation uint32
	Key        [32]byte
}

// Append appends the command to an entry.
func (c *KeyPut) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindKeyPut)
	dst = append(dst, c.Mailbox[:]...)
	dst = codec.AppendU32(dst, c.Generation)
	dst = append(dst, c.Key[:]...)
	return frame(dst, start)
}

func (c *KeyPut) decode(r *codec.Reader, _ *names) {
	c.Mailbox = r.Array16()
	c.Generation = r.U32()
	c.Key = r.Array32()
}

// KeyDelete destroys every generation of a mailbox's secret. It writes keys/, and must come after the command that
// deletes the mailbox.
type KeyDelete struct {
	Mailbox [16]byte
}

// Append appends the command to an entry.
func (c *KeyDelete) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindKeyDelete)
	dst = append(dst, c.Mailbox[:]...)
	return frame(dst, start)
}

func (c *KeyDelete) decode(r *codec.Reader, _ *names) { c.Mailbox = r.Array16() }

func (m *Mail) putSecret(c *KeyPut, o *Outcome) {
	o.Mailbox = c.Mailbox
	slot := secretID{c.Mailbox, c.Generation}
	if m.secrets[slot] {
		return
	}
	if !m.secretsDeleted[c.Mailbox] {
		_, err := m.reader.Secret(c.Mailbox, c.Generation)
		if err == nil {
			return
		}
		if !errors.Is(err, storage.ErrNotFound) {
			m.recordError(err)
			return
		}
	}
	m.batch.PutSecret(c.Mailbox, c.Generation, c.Key)
	m.secrets[slot] = true
}

func (m *Mail) deleteSecrets(c *KeyDelete, o *Outcome) {
	o.Mailbox = c.Mailbox
	m.batch.DeleteSecrets(c.Mailbox)
	m.destroyed.Add(1)
	m.secretsDeleted[c.Mailbox] = true
	for slot := range m.secrets {
		if slot.mailbox == c.Mailbox {
			delete(m.secrets, slot)
		}
	}
}

// KeysDestroyed returns a number that grows whenever a key is destroyed. It may be called from any goroutine.
func (m *Mail) KeysDestroyed() uint64 { return m.destroyed.Load() }

// secretID identifies a secret in keys/.
type secretID struct {
	mailbox    [16]byte
	generation uint32
}
