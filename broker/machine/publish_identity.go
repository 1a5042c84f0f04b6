package machine

import (
	"bytes"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/storage"
)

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

func (m *Mail) publishProvenRecord(c *KeyRecordProven, o *Outcome) {
	m.publishKeyRecord(&c.KeyRecordPublish, c.IdentityProof, o)
}

// Replaces reports whether the CA certified the new key after the mailbox was created and got its current identity key.
func (p IdentityProof) Replaces(row *storage.Mailbox) bool {
	return p.ReplacesMillis > max(row.CreatedMillis, row.IdentityMillis)
}

// acceptIdentity notes in row that key signs its next record. It returns false if the proof does not allow that.
func (m *Mail) acceptIdentity(row *storage.Mailbox, key [32]byte, p IdentityProof) bool {
	if m.level < LevelProvenNames {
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
