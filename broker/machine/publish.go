package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/storage"
)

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

func (m *Mail) maySkipVersions(row *storage.Mailbox, to uint64) bool {
	lacks := m.restored != storage.Restored{} || row.Imported != storage.Imported{}
	return lacks && to > row.KeyVersion && to <= uint64(m.now+versionAheadMillis)
}

func (m *Mail) publishUnprovenRecord(c *KeyRecordPublish, o *Outcome) {
	m.publishKeyRecord(c, IdentityProof{}, o)
}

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

// expiryOf returns the value of [storage.Mailbox.KeysUntil] for a key record.
func (m *Mail) expiryOf(record []byte) uint32 {
	if m.level < LevelKeysLast {
		return 0
	}
	return lineage.RecordExpiry(record)
}

// A mailbox keeps its last keptRecords key records, from the level LevelDropRecords on. Clients only get the newest.
const keptRecords = 8

// dropOldRecords deletes the records that a new version leaves too far behind: one, unless it skips versions.
func (m *Mail) dropOldRecords(old *storage.Mailbox, version uint64) {
	if m.level < LevelDropRecords {
		return
	}
	for back := range min(old.KeyVersion, keptRecords) {
		if v := old.KeyVersion - back; version-v >= keptRecords {
			m.batch.DeleteKeyRecord(old.Number, v)
		}
	}
}
