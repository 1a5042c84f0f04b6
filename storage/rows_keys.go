package storage

import (
	"bytes"
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
)

// Keyring contains a mailbox's private keys, sealed to the owner's identity. The cluster stores it for the owner.
type Keyring struct {
	Version uint64 // counts up from 1
	Sealed  []byte
}

func (k *Keyring) append(dst []byte) []byte {
	return append(codec.AppendUvarint(append(dst, rowVersion), k.Version), k.Sealed...)
}

func (k *Keyring) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	k.Version = r.Uvarint()
	k.Sealed = bytes.Clone(r.Rest())
	return wrapDamaged("keyring", r.Done())
}

// The labels of a mailbox are the row in front of its key records. Only a mailbox with a key record can have labels,
// so the range deletion of its records also deletes them, and other mailboxes need no flag and no tombstone.

// PutLabels writes the signed labels of a mailbox that has a key record.
func (b *Batch) PutLabels(number uint64, signed []byte) {
	b.v = append(append(b.v[:0], rowVersion), signed...)
	b.set(b.key(tableRecord).u64(number))
}

// Labels returns the signed labels of a mailbox, or nil if it has none.
func (r Reader) Labels(number uint64) (signed []byte, err error) {
	err = getRow(r.state, r.key(nil, tableRecord).u64(number), func(row []byte) error {
		reader := codec.NewReader(row)
		expectRowVersion(&reader)
		signed = bytes.Clone(reader.Rest())
		return wrapDamaged("labels", reader.Done())
	})
	if errors.Is(err, ErrNotFound) {
		return nil, nil
	}
	return signed, err
}

// PutKeyring writes the keyring that a mailbox stores for its owner.
func (b *Batch) PutKeyring(number uint64, k *Keyring) {
	b.v = k.append(b.v[:0])
	b.set(b.key(tableKeyring).u64(number))
}

// DeleteKeyring deletes a mailbox's keyring.
func (b *Batch) DeleteKeyring(number uint64) { b.delete(b.key(tableKeyring).u64(number)) }

// PutKeyRecord writes a version of a mailbox's key record.
func (b *Batch) PutKeyRecord(number, recordVersion uint64, record []byte) {
	b.v = append(append(b.v[:0], rowVersion), record...)
	b.set(b.key(tableRecord).u64(number).u64(recordVersion))
}

// DeleteKeyRecord deletes a version of a mailbox's key record.
func (b *Batch) DeleteKeyRecord(number, recordVersion uint64) {
	b.delete(b.key(tableRecord).u64(number).u64(recordVersion))
}

// PutSecret writes one generation of a mailbox's secret to keys/.
func (b *Batch) PutSecret(id [16]byte, generation uint32, secret [32]byte) {
	b.v = append(append(b.v[:0], rowVersion), secret[:]...)
	b.keepError(b.keys.Set(b.key(tableSecret).bytes(id[:]).u32(generation), b.v, nil))
}

// DeleteSecrets removes every generation of a mailbox's secret from keys/.
func (b *Batch) DeleteSecrets(id [16]byte) {
	from := b.key(tableSecret).bytes(id[:])
	b.keepError(b.keys.DeleteRange(from, prefixEnd(from), nil))
}

// Secret reads a generation of a mailbox's secret from keys/.
func (r Reader) Secret(id [16]byte, generation uint32) (secret [32]byte, err error) {
	var k [maxKey]byte
	err = getMostlyAbsent(r.keys, r.key(k[:], tableSecret).bytes(id[:]).u32(generation), func(row []byte) error {
		if len(row) != 1+len(secret) || row[0] != rowVersion {
			return wrapDamaged("secret", errValue)
		}
		copy(secret[:], row[1:])
		return nil
	})
	return secret, err
}

// MailboxKey returns a generation of a mailbox's secret.
func (r Reader) MailboxKey(id [16]byte, generation uint32) ([32]byte, error) {
	return r.Secret(id, generation)
}

// KeyRecord returns a version of a mailbox's key record.
func (r Reader) KeyRecord(number, recordVersion uint64) (record []byte, err error) {
	err = getRow(r.state, r.key(nil, tableRecord).u64(number).u64(recordVersion), func(row []byte) error {
		reader := codec.NewReader(row)
		expectRowVersion(&reader)
		record = append([]byte(nil), reader.Rest()...)
		return wrapDamaged("key record", reader.Done())
	})
	return record, err
}

// Keyring returns the keyring that a mailbox stores for its owner.
func (r Reader) Keyring(number uint64) (k Keyring, err error) {
	return k, getRow(r.state, r.key(nil, tableKeyring).u64(number), k.decode)
}
