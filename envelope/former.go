package envelope

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
)

const (
	formerVersion = 1
	// formerDedupFor is the longest time for which a mailbox remembers keyed ids.
	formerDedupFor = 7 * 24 * time.Hour
)

// formerKeys is what an identity keeps of its former keys. Nothing in it signs or opens anything.
type formerKeys struct {
	lineage []byte
	dedup   *Dedup
	until   time.Time // of dedup
}

// Succeed makes i the successor of old, which must have the same name and a different key. Both keys sign the change.
// For the next seven days, [Identity.DedupAt] still derives ids from the old key. Store the result of
// [Identity.MarshalFormer] together with the new key.
func (i *Identity) Succeed(old *Identity, now time.Time) error {
	l, _ := lineage.Verify(old.Lineage(), old.public) // it may have none
	if i.name != old.name || i.public == old.public || l.Since(i.public) != nil {
		return errors.New("the new identity must have the same name and a key that was not used before")
	}
	s := lineage.Step{From: old.public, To: i.public, Minute: toMinutes(now)}
	s.ByFrom = [signatureBytes]byte(ed25519.Sign(old.secret().key, s.Signed(i.name)))
	s.ByTo = [signatureBytes]byte(ed25519.Sign(i.secret().key, s.Signed(i.name)))
	l.Name, l.Steps = i.name, append(l.Steps, s)
	i.secret().former.Store(&formerKeys{l.Marshal(), old.DedupAt(now), fromMinutes(s.Minute + 1).Add(formerDedupFor)})
	return nil
}

// Lineage returns the chain of signatures that leads from the identity's previous keys to its current key. It returns
// nil if there are no previous keys. The lineage is not secret.
func (i *Identity) Lineage() []byte {
	if f := i.secret().former.Load(); f != nil {
		return bytes.Clone(f.lineage)
	}
	return nil
}

// MarshalFormer returns the lineage and the deduplication key that [Identity.Succeed] added, sealed to the identity. It
// returns an error if the identity has no previous key.
func (i *Identity) MarshalFormer() ([]byte, error) {
	f := i.secret().former.Load()
	if f == nil {
		return nil, errors.New("the identity has no previous key")
	}
	aead, err := i.keyringAEAD()
	if err != nil {
		return nil, err
	}
	inside := append(codec.AppendU32(bytes.Clone(f.dedup.key()), toMinutes(f.until)), f.lineage...)
	defer clear(inside)
	return aead.Seal(append([]byte{formerVersion}, i.public[:]...), nil, inside, codec.PAE(labelFormer)), nil
}

// UnmarshalFormer loads the result of [Identity.MarshalFormer] into i. It returns [ErrIdentityMismatch] if the data
// belongs to a different key.
func (i *Identity) UnmarshalFormer(b []byte) error {
	const what = "previous keys"
	r := codec.NewReader(b)
	version, key, sealed := r.U8(), r.Array32(), r.Rest()
	switch {
	case r.Err() != nil:
		return malformed(what, r.Err())
	case version != formerVersion:
		return fmt.Errorf("%s: %w: version %d", what, ErrUnsupported, version)
	case key != i.public:
		return ErrIdentityMismatch
	}
	aead, err := i.keyringAEAD()
	if err != nil {
		return err
	}
	inside, err := aead.Open(nil, nil, sealed, codec.PAE(labelFormer))
	if err != nil {
		return malformed(what, errors.New("the data is corrupt"))
	}
	r = codec.NewReader(inside)
	f := &formerKeys{dedup: &Dedup{key: hide(r.Take(sha256.Size))}, until: fromMinutes(r.U32()), lineage: r.Rest()}
	if _, err := lineage.Verify(f.lineage, i.public); err != nil {
		return malformed(what, err)
	}
	i.secret().former.Store(f)
	return nil
}
