package storage

import (
	"crypto/sha256"
	"encoding/binary"
)

// Tables, the third byte of every key. A [Split] must know how to divide each table of a mail group.
const (
	tableApplied     = 0x00
	tableConfig      = 0x01
	tableGroup       = 0x02
	tableLevels      = 0x03
	tableRestored    = 0x04
	tablePoint       = 0x05
	tableClock       = 0x06
	tableName        = 0x10
	tableID          = 0x11
	tableOwner       = 0x12
	tableIdentity    = 0x13
	tableMailbox     = 0x20
	tableState       = 0x21
	tableRecord      = 0x22
	tableKeyring     = 0x23
	tablePage        = 0x30
	tableAddress     = 0x31
	tableParked      = 0x32
	tableParkedOrder = 0x33
	tableOrderKey    = 0x34
	tableRetained    = 0x35
	tableParkedID    = 0x36
	tableSession     = 0x40
	tableHeader      = 0x41
	tableHeaderCheck = 0x42
	tableKeyed       = 0x50
	tableProducer    = 0x51
	tableKeptID      = 0x52
	tableExpiry      = 0x60
	tableRevocation  = 0x6e
	tableOmission    = 0x6f
	tableGrant       = 0x70
	tableBlock       = 0x71
	tableRenewal     = 0x72
	tableBackups     = 0x73
	tableLedger      = 0x74
	tableErasedName  = 0x75
	tableLayout      = 0x76
	tableAudit       = 0x78
	tableAccount     = 0x79

	tableAddressRule = 0x77
	tableQuota       = 0x7a
	tablePerson      = 0x7b
	tableIssuer      = 0x7c
	tableStatement   = 0x7d
	tableWithdrawal  = 0x7e

	tableReceipt        = 0x62
	tableReceiptQueue   = 0x63
	tableReceiptsTaken  = 0x64
	tableReceiptRequest = 0x65
	tableOwedReceipts   = 0x66

	tableSecret = 0x10 // in keys/

	tableBody       = 0x10 // in bodies/
	tableRelocation = 0x11

	tableFormat    = 0x00 // of formatGroup
	tableKeyedHash = 0x01
	tableMissing   = 0x02
	tableAbsent    = 0x03
)

// formatGroup is the group in the keys of rows that are about a whole store.
const formatGroup = 0xffff

// DedupClass is the only class of message IDs. The class determines how long an ID is retained. It precedes the window
// in keys, so that the windows of a class can be deleted as one range.
const DedupClass = 0

const (
	sessionCount  = 0
	sessionHeader = 1
)

// Hash16 returns the first half of a string's SHA-256. Keys contain this hash of a principal, not its name.
func Hash16(s string) (h [16]byte) {
	var buf [256]byte
	sum := sha256.Sum256(append(buf[:0], s...))
	copy(h[:], sum[:])
	return h
}

// key is a key under construction. In a buffer of maxKey bytes it never has to grow, unless there is a name in it.
type key []byte

// newKey starts a key with its group and table, in the memory of buf.
func newKey(buf []byte, group uint16, table byte) key {
	return append(binary.BigEndian.AppendUint16(buf[:0], group), table)
}

func (k key) u8(v byte) key      { return append(k, v) }
func (k key) u16(v uint16) key   { return binary.BigEndian.AppendUint16(k, v) }
func (k key) u32(v uint32) key   { return binary.BigEndian.AppendUint32(k, v) }
func (k key) u64(v uint64) key   { return binary.BigEndian.AppendUint64(k, v) }
func (k key) bytes(v []byte) key { return append(k, v...) }
func (k key) str(v string) key   { return append(k, v...) }

// maxKey is the size of a buffer for keys. The longest key without a name in it, that of a producer, fits with room to
// spare.
const maxKey = 64

// prefixEnd returns the smallest key that comes after every key that begins with prefix, or nil if there is none.
func prefixEnd(prefix []byte) []byte {
	end := append([]byte(nil), prefix...)
	for i := len(end) - 1; i >= 0; i-- {
		end[i]++
		if end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

// dayKey builds the key of a session header, or of a sender's live sessions, that is stored under its day.
func dayKey(buf []byte, group uint16, day uint32, mailbox uint64, kind byte, id [16]byte) key {
	return newKey(buf, group, tableSession).u32(day).u64(mailbox).u8(kind).bytes(id[:])
}

// producerKey builds the key of the row with a producer's counted IDs in a deduplication window.
func producerKey(buf []byte, group uint16, window uint32, mailbox uint64, sender [16]byte, producer [8]byte) key {
	return newKey(buf, group, tableProducer).u8(DedupClass).u32(window).u64(mailbox).bytes(sender[:]).bytes(producer[:])
}
