package envelope

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

const (
	recordVersion = 1
	// MaxEpochs is the maximum number of epochs in a key record. A record lists the current epoch, the next one, and
	// earlier ones for senders that lag behind.
	MaxEpochs = 8
	// MaxKeyRecordBytes is the maximum length of a key record.
	MaxKeyRecordBytes = recordFixedBytes + 255 + MaxEpochs*epochPublicBytes + maxStatementBytes

	recordFixedBytes = 1 + 2 + 16 + 8 + 32 + 4 + 1 + 1 + 2 + signatureBytes
)

// Policy is the set of requirements that a mailbox's owner places on every message.
type Policy uint16

const (
	// PolicySealed requires every message to be sealed. Every mailbox has it by default.
	PolicySealed Policy = 1 << iota
	// PolicySigned requires a signature on every message.
	PolicySigned
	// PolicyPadded requires padding on every message.
	PolicyPadded

	knownPolicy = PolicySealed | PolicySigned | PolicyPadded
)

// KeyRecord contains the public keys and the policy of a mailbox, signed by its owner. Each record contains the hash of
// the previous record, so an old record cannot be presented as a new one.
//
// To create a record, fill in the fields and call [KeyRecord.Sign]. To use a record from another party, call
// [ParseKeyRecord] and [KeyRecord.Verify]. Do not change the fields afterwards.
type KeyRecord struct {
	MailboxID [16]byte
	Name      string   // the full name of the mailbox
	Version   uint64   // starts at 1 and increases by 1; skips ahead after the cluster is restored
	Previous  [32]byte // Hash of the previous record; zero for version 1
	NotAfter  time.Time
	Policy    Policy
	Epochs    []EpochPublic // sorted by number
	Statement []byte        // the owner's statement; Sign sets it

	owner     *Statement
	extended  time.Time // see Extend
	signature [signatureBytes]byte
	hash      [32]byte // of the signed bytes, which are not kept: a sender to many mailboxes holds many records
	verified  uint32   // atomic: Verify or Sign has checked the signature, see Verify
}

// Sign signs the record with the identity of the mailbox's owner and returns the encoded record. It sets Statement,
// which is valid for the [MaxValidity] that precedes NotAfter. If NotAfter is further in the future than that, the
// record is not valid yet.
func (k *KeyRecord) Sign(owner *Identity) ([]byte, error) {
	until := toMinutes(k.NotAfter)
	from := until - min(until, maxValidityMinutes)
	k.Statement = owner.keyRecordStatement(from, until)
	body, err := k.encode()
	if err != nil {
		return nil, &RecordError{err}
	}
	raw := append(body, owner.signAndRemember(labelKeyRecord, body)...)
	signed, err := ParseKeyRecord(raw)
	if err != nil {
		return nil, err
	}
	*k = *signed
	k.setVerified()
	return raw, nil
}

// encode returns the record without its signature.
func (k *KeyRecord) encode() ([]byte, error) {
	if err := k.check(); err != nil {
		return nil, err
	}
	if len(k.Statement) > maxStatementBytes {
		return nil, fmt.Errorf("statement: %w", ErrTooLarge)
	}
	b := make([]byte, 0, recordFixedBytes+len(k.Name)+len(k.Epochs)*epochPublicBytes+len(k.Statement))
	b = append(b, recordVersion)
	b = codec.AppendU16(b, uint16(k.Policy))
	b = append(b, k.MailboxID[:]...)
	b = codec.AppendU64(b, k.Version)
	b = append(b, k.Previous[:]...)
	b = codec.AppendU32(b, toMinutes(k.NotAfter))
	b = codec.AppendBytes8(b, []byte(k.Name))
	b = append(b, byte(len(k.Epochs)))
	for _, e := range k.Epochs {
		b = e.append(b)
	}
	return codec.AppendBytes16(b, k.Statement), nil
}

// ParseKeyRecord parses a signed record and checks its format, but not its signature. Call [KeyRecord.Verify] before
// you use the record.
func ParseKeyRecord(b []byte) (*KeyRecord, error) {
	k := new(KeyRecord)
	if err := k.decode(b); err != nil {
		return nil, &RecordError{malformed("parsing", err)}
	}
	return k, nil
}

// decode fills the record from its signed encoding and checks its format, but not its signature.
func (k *KeyRecord) decode(b []byte) error {
	if len(b) > MaxKeyRecordBytes {
		return codec.ErrLimit
	}
	k.hash = sha256.Sum256(b)
	r := codec.NewReader(b)
	if v := r.U8(); r.Err() == nil && v != recordVersion {
		return fmt.Errorf("%w: version %d", ErrUnsupported, v)
	}
	k.Policy = Policy(r.U16())
	k.MailboxID = r.Array16()
	k.Version = r.U64()
	k.Previous = r.Array32()
	k.NotAfter = fromMinutes(r.U32())
	k.Name = string(r.Bytes8())
	n := int(r.U8())
	if n > MaxEpochs {
		r.Fail(codec.ErrLimit)
	}
	for range n {
		k.Epochs = append(k.Epochs, readEpochPublic(&r))
		if r.Err() != nil {
			break
		}
	}
	k.Statement = bytes.Clone(r.Bytes16(maxStatementBytes))
	copy(k.signature[:], r.Take(signatureBytes))
	if err := r.Done(); err != nil {
		return err
	}
	if err := k.check(); err != nil {
		return err
	}
	var err error
	k.owner, err = ParseStatement(k.Statement)
	return err
}

// check checks the rules for the fields that do not depend on time or keys.
func (k *KeyRecord) check() error {
	if k.Policy&^knownPolicy != 0 {
		return fmt.Errorf("%w: policy %#x", ErrUnsupported, uint16(k.Policy))
	}
	if err := checkName(k.Name); err != nil {
		return err
	}
	switch {
	case isZero(k.MailboxID[:]):
		return errors.New("mailbox id is zero")
	case k.Version == 0:
		return errors.New("version is 0")
	case (k.Version == 1) != isZero(k.Previous[:]):
		return errors.New("the first version must have no previous hash, and every other must have one")
	case len(k.Epochs) == 0 || len(k.Epochs) > MaxEpochs:
		return fmt.Errorf("the record has %d epochs, but must have 1 to %d", len(k.Epochs), MaxEpochs)
	}
	for i, e := range k.Epochs {
		if err := e.check(); err != nil {
			return err
		}
		if i > 0 && e.Number <= k.Epochs[i-1].Number {
			return errors.New("epochs are not in ascending order")
		}
	}
	return nil
}

// encodeSigned returns the record with its signature. It fails if the fields have changed since the record was signed
// or parsed.
func (k *KeyRecord) encodeSigned() ([]byte, error) {
	if k.owner == nil {
		return nil, ErrNotVerified
	}
	b, err := k.encode()
	if err != nil {
		return nil, ErrNotVerified
	}
	b = append(b, k.signature[:]...)
	if sha256.Sum256(b) != k.hash {
		return nil, ErrNotVerified
	}
	return b, nil
}

// Bytes returns the encoded record with its signature. It returns nil if the record was neither signed nor parsed, or
// has been modified since.
func (k *KeyRecord) Bytes() []byte {
	b, _ := k.encodeSigned()
	return b
}

// Hash returns the SHA-256 hash of the signed record, which is the next record's Previous. It panics if the record was
// neither signed nor parsed.
func (k *KeyRecord) Hash() [32]byte {
	if k.owner == nil {
		panic("envelope: hash of a key record that was neither signed nor parsed")
	}
	return k.hash
}

// WithoutKeys returns a copy of the record without its epochs, which use most of its memory. The copy works with
// [KeyRecord.Follows], but not for sealing.
func (k *KeyRecord) WithoutKeys() *KeyRecord {
	return &KeyRecord{
		MailboxID: k.MailboxID, Name: k.Name, Version: k.Version, Previous: k.Previous, NotAfter: k.NotAfter,
		Policy: k.Policy, owner: k.owner, hash: k.hash, extended: k.extended,
	}
}

// Owner returns the statement of the identity that signed the record, or nil if the record was neither signed nor
// parsed.
func (k *KeyRecord) Owner() *Statement { return k.owner }
