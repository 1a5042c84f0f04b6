package storage

import "github.com/sealmq/sealmq/internal/codec"

// KeyKind says which of a principal's keys a [Revocation] is about.
type KeyKind uint8

const (
	TLSKey      KeyKind = 1
	IdentityKey KeyKind = 2
)

func (k KeyKind) String() string {
	if k == TLSKey {
		return "tls"
	}
	return "identity"
}

// Revocation ends the use of a key by one principal. Nothing deletes it.
type Revocation struct {
	Subject    string
	Kind       KeyKind
	Key        [32]byte // an identity key, or the SHA-256 of a certificate's public key
	TimeMillis int64
	// LastMailMillis is by when a message of an identity key must have been stored for receivers to accept it.
	LastMailMillis int64
}

// Append appends the fields of the revocation.
func (v *Revocation) Append(dst []byte) []byte {
	dst = append(codec.AppendBytes8(dst, []byte(v.Subject)), byte(v.Kind))
	return appendInts(append(dst, v.Key[:]...), v.TimeMillis, v.LastMailMillis)
}

// ReadRevocation reads what [Revocation.Append] wrote.
func ReadRevocation(r *codec.Reader) Revocation {
	v := Revocation{string(r.Bytes8()), KeyKind(r.U8()), r.Array32(), int64(r.Uvarint()), int64(r.Uvarint())}
	if v.Kind != TLSKey && v.Kind != IdentityKey {
		r.Fail(errValue)
	}
	return v
}

// PutRevocation writes a revocation.
func (b *Batch) PutRevocation(v *Revocation) {
	b.v = v.Append(append(b.v[:0], rowVersion))
	id := Hash16(string(b.v))
	b.set(b.key(tableRevocation).bytes(id[:]))
}

// Revocations returns all revocations.
func (r Reader) Revocations() (all []Revocation, err error) {
	table := r.key(nil, tableRevocation)
	err = r.scan(table, prefixEnd(table), func(_, row []byte) error {
		reader := codec.NewReader(row)
		expectRowVersion(&reader)
		all = append(all, ReadRevocation(&reader))
		return wrapDamaged("revocation", reader.Done())
	})
	return all, err
}
