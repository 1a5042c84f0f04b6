package envelope

import (
	"fmt"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
)

// ExtendRecord returns the owner's signed permission to seal to a key record until the given time after it was signed,
// in place of [MaxValidity]. lasts must be above MaxValidity and at most [MaxLife]. The record itself does not change,
// so senders that do not know extensions use it for MaxValidity as before.
func (i *Identity) ExtendRecord(k *KeyRecord, lasts time.Duration) ([]byte, error) {
	if lasts <= MaxValidity || lasts > MaxLife {
		return nil, fmt.Errorf("cannot extend a key record to %v: that must be above %v and at most %v", lasts,
			MaxValidity, MaxLife)
	}
	b := lineage.Extension{Until: toMinutes(k.Signed().Add(lasts)), Record: k.Hash()}.Append(nil)
	return append(b, i.signAndRemember(labelExtension, k.MailboxID[:], b)...), nil
}

// VerifyExtension verifies that the key owner has signed the extension of some key record of a mailbox.
func VerifyExtension(signed []byte, owner [32]byte, mailboxID [16]byte) error {
	if _, ok := lineage.ParseExtension(signed); !ok {
		return malformed("extension of a key record", codec.ErrShort)
	}
	body := len(signed) - signatureBytes
	if !verifyOnce(owner, signed[body:], labelExtension, mailboxID[:], signed[:body]) {
		return fmt.Errorf("extension of a key record: %w", ErrSignature)
	}
	return nil
}

// Extend verifies the result of [Identity.ExtendRecord], and lets sessions use the record for that long. It fails with
// [ErrRollback] if the extension belongs to another record. Call it before the record is shared between goroutines.
func (k *KeyRecord) Extend(signed []byte) error {
	if k.owner == nil {
		return &RecordError{ErrNotVerified}
	}
	if err := VerifyExtension(signed, k.owner.Key, k.MailboxID); err != nil {
		return &RecordError{err}
	}
	e, _ := lineage.ParseExtension(signed)
	switch until := fromMinutes(e.Until); {
	case e.Record != k.hash:
		return &RecordError{ErrRollback}
	case until.Sub(k.Signed()) > MaxLife:
		return &RecordError{fmt.Errorf("extension: %w", ErrTooLarge)}
	case until.After(k.NotAfter):
		k.extended = until
	}
	return nil
}

// Signed returns the start of the record's validity, which is when the owner has signed it.
func (k *KeyRecord) Signed() time.Time { return k.NotAfter.Add(-MaxValidity) }

// UsableUntil returns when senders stop sealing to the record. That is NotAfter, unless [KeyRecord.Extend] has accepted
// an extension.
func (k *KeyRecord) UsableUntil() time.Time {
	if k.extended.After(k.NotAfter) {
		return k.extended
	}
	return k.NotAfter
}
