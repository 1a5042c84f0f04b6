package storage

import (
	"bytes"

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
	version(&r)
	k.Version = r.Uvarint()
	k.Sealed = bytes.Clone(r.Rest())
	return damaged("keyring", r.Done())
}
