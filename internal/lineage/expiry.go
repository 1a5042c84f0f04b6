package lineage

import (
	"crypto/ed25519"
	"encoding/binary"

	"github.com/sealmq/sealmq/internal/codec"
)

const (
	// recordExpiryAt is where a key record has its expiry: after its version, policy, mailbox, number and predecessor.
	recordExpiryAt = 1 + 2 + 16 + 8 + 32
	// ExtensionBytes is the length of a signed Extension.
	ExtensionBytes = 1 + 4 + 32 + ed25519.SignatureSize
)

// RecordExpiry returns when a key record says that it expires, in Unix minutes, or 0 if it is no key record.
func RecordExpiry(record []byte) uint32 {
	if len(record) < recordExpiryAt+4+ed25519.SignatureSize || record[0] != version {
		return 0
	}
	return binary.BigEndian.Uint32(record[recordExpiryAt:])
}

// RecordEpochs returns the lowest epoch of a key record and the number of its epochs, or zeros if it is no key record.
func RecordEpochs(record []byte) (first, count uint32) {
	if RecordExpiry(record) == 0 {
		return 0, 0
	}
	r := codec.NewReader(record[recordExpiryAt+4:])
	r.Bytes8() // This is the name.
	count = uint32(r.U8())
	first = r.U32()
	if r.Err() != nil || count == 0 {
		return 0, 0
	}
	return first, count
}

// Extension lets senders use a key record after it has expired. The owner's signature follows its encoding.
type Extension struct {
	Until  uint32   // Unix minutes
	Record [32]byte // the hash of the record
}

// Append appends the extension without its signature.
func (e Extension) Append(dst []byte) []byte {
	return append(codec.AppendU32(append(dst, version), e.Until), e.Record[:]...)
}

// ParseExtension parses a signed extension, and does not verify it.
func ParseExtension(signed []byte) (e Extension, ok bool) {
	if len(signed) != ExtensionBytes || signed[0] != version {
		return e, false
	}
	return Extension{binary.BigEndian.Uint32(signed[1:]), [32]byte(signed[5:])}, true
}
