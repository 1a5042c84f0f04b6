package storage

import (
	"bytes"
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
)

// The labels of a mailbox are the row in front of its key records. Only a mailbox with a key record can have labels,
// so the range deletion of its records also deletes them, and other mailboxes need no flag and no tombstone.

// PutLabels writes the signed labels of a mailbox that has a key record.
func (b *Batch) PutLabels(number uint64, signed []byte) {
	b.v = append(append(b.v[:0], rowVersion), signed...)
	b.set(b.key(tableRecord).u64(number))
}

// Labels returns the signed labels of a mailbox, or nil if it has none.
func (r Reader) Labels(number uint64) (signed []byte, err error) {
	err = get(r.state, r.key(nil, tableRecord).u64(number), func(row []byte) error {
		reader := codec.NewReader(row)
		version(&reader)
		signed = bytes.Clone(reader.Rest())
		return damaged("labels", reader.Done())
	})
	if errors.Is(err, ErrNotFound) {
		return nil, nil
	}
	return signed, err
}
