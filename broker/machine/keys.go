package machine

import (
	"bytes"
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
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

// putSecret stores a mailbox's key of one generation in keys/. A key that is already stored is never replaced.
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

// deleteSecrets deletes all generations of a mailbox's key from keys/. It never refuses.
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

// replaceKeyring stores the next version of a mailbox's sealed keyring. It refuses anyone but the owner, a mailbox
// whose keys the cluster does not keep, and any other version unless the command repeats the stored keyring.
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

// putKeyring writes a mailbox's keyring, or deletes it if k has version 0.
func (m *Mail) putKeyring(number uint64, k storage.Keyring) {
	m.keyrings[number] = k
	if k.Version > 0 {
		m.batch.PutKeyring(number, &k)
	} else {
		m.batch.DeleteKeyring(number)
	}
}

// KeyRecordPublish replaces a mailbox's key record with the next version. Only the owner may publish. Version must be
// the current version plus one, and Previous must be the hash of the current record. If there is no key record yet, the
// current version is 0 and its hash is all zeros. Publishing the current version again with the same hash returns
// CodeOK. The leader derives Hash and Identity, the owner's identity key, from the record.
//
// Versions may be skipped in a restored group and in an imported mailbox, because senders may have seen newer records
// than the ones that are stored there.
type KeyRecordPublish struct {
	Principal string
	Mailbox   [16]byte
	Version   uint64
	Previous  [32]byte
	Hash      [32]byte
	Identity  [32]byte
	Record    []byte
}

// Append appends the command to an entry.
func (c *KeyRecordPublish) Append(dst []byte) []byte {
	return frame(c.appendFields(begin(dst, KindKeyRecordPublish)), len(dst))
}

func (c *KeyRecordPublish) appendFields(dst []byte) []byte {
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = codec.AppendUvarint(dst, c.Version)
	dst = append(dst, c.Previous[:]...)
	dst = append(dst, c.Hash[:]...)
	dst = append(dst, c.Identity[:]...)
	return codec.AppendBytes(dst, c.Record)
}

func (c *KeyRecordPublish) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Version = r.Uvarint()
	c.Previous = r.Array32()
	c.Hash = r.Array32()
	c.Identity = r.Array32()
	c.Record = r.Bytes(MaxKeyRecordBytes)
	if c.Version == 0 || len(c.Record) == 0 {
		r.Fail(errRange)
	}
}

// versionAheadMillis is how far above the group's time the version of a record may be that skips some. Without a limit,
// a thief of the owner's certificate could use up all versions.
const versionAheadMillis = 2 * dayMillis

// maySkipVersions reports whether a key record may jump ahead to the version to. That needs a restored group or an
// imported mailbox, which may lack records, and a version at most versionAheadMillis above the time in milliseconds.
func (m *Mail) maySkipVersions(row *storage.Mailbox, to uint64) bool {
	lacks := m.restored != storage.Restored{} || row.Imported != storage.Imported{}
	return lacks && to > row.KeyVersion && to <= uint64(m.now+versionAheadMillis)
}

// publishUnprovenRecord is publishKeyRecord for a command that has no proof for its identity key.
func (m *Mail) publishUnprovenRecord(c *KeyRecordPublish, o *Outcome) {
	m.publishKeyRecord(c, IdentityProof{}, o)
}

// publishKeyRecord makes a key record the mailbox's current one, and deletes records that are too old. It refuses
// anyone but the owner, a record that does not follow the current one, and an identity key that the proof does not
// allow.
func (m *Mail) publishKeyRecord(c *KeyRecordPublish, proof IdentityProof, o *Outcome) {
	mb, _ := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	switch row := mb.row; {
	case row.Owner != c.Principal:
		o.Code = CodeNotOwner
		return
	case c.Version == row.KeyVersion && c.Hash == row.KeyHash:
		return // published already
	case c.Version != row.KeyVersion+1 && !m.maySkipVersions(row, c.Version), c.Previous != row.KeyHash:
		o.Code = CodePrecondition
		return
	}
	old := mb.row
	row := *old
	if !m.acceptIdentity(&row, c.Identity, proof) {
		o.Code = CodeNotOwner
		return
	}
	row.KeyVersion = c.Version
	row.KeyHash = c.Hash
	row.Identity = c.Identity
	row.KeysUntil = m.expiryOf(c.Record)
	m.batch.PutKeyRecord(row.Number, c.Version, c.Record)
	m.dropOldRecords(old, c.Version)
	if old.KeyVersion == 0 || old.Identity != row.Identity {
		if old.KeyVersion > 0 {
			m.batch.DeleteIdentity(old)
		}
		m.batch.AddIdentity(&row)
	}
	m.batch.PutMailbox(&row)
	mb.setRow(&row)
	m.staleLookups = append(m.staleLookups, row.ID)
}

// expiryOf returns when a key record expires, for [storage.Mailbox.KeysUntil]. It returns 0 below levelKeysLast.
func (m *Mail) expiryOf(record []byte) uint32 {
	if m.level < levelKeysLast {
		return 0
	}
	return lineage.RecordExpiry(record)
}

// A mailbox keeps its last keptRecords key records, from the level levelDropRecords on. Clients only get the newest.
const keptRecords = 8

// dropOldRecords deletes the records that a new version leaves too far behind: one, unless it skips versions.
func (m *Mail) dropOldRecords(old *storage.Mailbox, version uint64) {
	if m.level < levelDropRecords {
		return
	}
	for back := range min(old.KeyVersion, keptRecords) {
		if v := old.KeyVersion - back; version-v >= keptRecords {
			m.batch.DeleteKeyRecord(old.Number, v)
		}
	}
}

// IdentityProof is the evidence that an identity key may replace another.
type IdentityProof struct {
	Lineage []byte // of the new key
	// ReplacesMillis is when the CA certified the new key in the publisher's certificate, or 0 if it has not.
	ReplacesMillis int64
}

// KeyRecordProven is a KeyRecordPublish with a proof. The mailbox keeps the lineage for senders.
type KeyRecordProven struct {
	KeyRecordPublish
	IdentityProof
}

// Append appends the command to an entry.
func (c *KeyRecordProven) Append(dst []byte) []byte {
	start := len(dst)
	dst = codec.AppendBytes(c.appendFields(begin(dst, KindKeyRecordProven)), c.Lineage)
	return frame(codec.AppendU64(dst, uint64(c.ReplacesMillis)), start)
}

func (c *KeyRecordProven) decode(r *codec.Reader, n *names) {
	c.KeyRecordPublish.decode(r, n)
	c.Lineage = r.Bytes(lineage.MaxBytes)
	c.ReplacesMillis = int64(r.U64())
}

// publishProvenRecord is publishKeyRecord for a command that brings a proof for its identity key.
func (m *Mail) publishProvenRecord(c *KeyRecordProven, o *Outcome) {
	m.publishKeyRecord(&c.KeyRecordPublish, c.IdentityProof, o)
}

// Replaces reports whether the CA certified the new key after the mailbox was created and got its current identity key.
func (p IdentityProof) Replaces(row *storage.Mailbox) bool {
	return p.ReplacesMillis > max(row.CreatedMillis, row.IdentityMillis)
}

// acceptIdentity notes in row that key signs its next record. It returns false if the proof does not allow that.
func (m *Mail) acceptIdentity(row *storage.Mailbox, key [32]byte, p IdentityProof) bool {
	if m.level < levelProvenNames {
		return true
	}
	l, invalid := lineage.Verify(p.Lineage, key)
	if row.KeyVersion > 0 && row.Identity != key {
		if l.Since(row.Identity) == nil && !p.Replaces(row) {
			return false
		}
		row.IdentityMillis = max(m.now, row.IdentityMillis, p.ReplacesMillis)
		row.Lineage = nil
	}
	// Anybody can resubmit an old or partial lineage of the key, so only a longer one replaces the stored one.
	if invalid == nil && len(p.Lineage) > len(row.Lineage) {
		row.Lineage = bytes.Clone(p.Lineage)
	}
	return true
}
