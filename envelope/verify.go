package envelope

import (
	"sync/atomic"
	"time"
)

// Verify checks that the record belongs to the mailbox named wantName, that the identity in its statement signed it,
// and that it is valid at now. A record can be used for sealing only after Verify has accepted it. Verify does not
// check who the owner is: compare [KeyRecord.Owner] with the owner that you expect. Errors have the type
// [*RecordError].
func (k *KeyRecord) Verify(now time.Time, wantName string) error {
	if k.owner == nil {
		return &RecordError{ErrNotVerified}
	}
	if k.Name != wantName {
		return &RecordError{ErrWrongName}
	}
	if err := checkNotAfter(now, k.NotAfter); err != nil {
		return &RecordError{err}
	}
	if err := k.owner.Verify(now); err != nil {
		return &RecordError{err}
	}
	signed, err := k.encodeSigned()
	if err != nil {
		return &RecordError{err}
	}
	body := len(signed) - signatureBytes
	if !verifyOnce(k.owner.Key, signed[body:], labelKeyRecord, signed[:body]) {
		return &RecordError{ErrSignature}
	}
	k.setVerified()
	return nil
}

func (k *KeyRecord) setVerified() { atomic.StoreUint32(&k.verified, 1) }

// checkVerified returns an error unless Verify or Sign has checked the signature, the fields have not changed since,
// and the record has not expired.
func (k *KeyRecord) checkVerified(now time.Time) error {
	if atomic.LoadUint32(&k.verified) == 0 {
		return &RecordError{ErrNotVerified}
	}
	if _, err := k.encodeSigned(); err != nil {
		return &RecordError{err}
	}
	if err := checkNotAfter(now, k.UsableUntil()); err != nil {
		return &RecordError{err}
	}
	return nil
}

// Choose returns the epoch to use for sealing at now, which is the newest epoch that has begun. An epoch stays in use
// until a newer one begins or the record expires, so senders can still send while the owner is offline for weeks.
// Senders that keep their sessions until [SendSession.RenewAt] switch to a new epoch at different times.
func (k *KeyRecord) Choose(now time.Time) (EpochPublic, error) {
	if err := checkNotAfter(now, k.UsableUntil()); err != nil {
		return EpochPublic{}, &RecordError{err}
	}
	for i := len(k.Epochs) - 1; i >= 0; i-- {
		if !k.Epochs[i].NotBefore.After(now) {
			return k.Epochs[i], nil
		}
	}
	// By a clock that is a little behind, not even the first epoch may have begun.
	if len(k.Epochs) > 0 && !k.Epochs[0].NotBefore.After(now.Add(ClockSkew)) {
		return k.Epochs[0], nil
	}
	return EpochPublic{}, &RecordError{ErrNoEpoch}
}

// Epoch returns the epoch with the given number, or an error that wraps [ErrNoEpoch].
func (k *KeyRecord) Epoch(number uint32) (EpochPublic, error) {
	for _, e := range k.Epochs {
		if e.Number == number {
			return e, nil
		}
	}
	return EpochPublic{}, &RecordError{ErrNoEpoch}
}

// Follows returns an error unless k may replace the previously accepted record before. k must have the same name,
// mailbox id and owner, and must be the same record or a later version. If k is the very next version, its Previous
// must be the hash of before. Versions may be skipped. Both records must have been signed or parsed.
func (k *KeyRecord) Follows(before *KeyRecord) error {
	switch {
	case k.owner == nil || before.owner == nil:
		return &RecordError{ErrNotVerified}
	case k.Name != before.Name:
		return &RecordError{ErrWrongName}
	case k.MailboxID != before.MailboxID:
		return &RecordError{ErrWrongMailbox}
	case k.owner.Key != before.owner.Key || k.owner.Subject != before.owner.Subject:
		return &RecordError{ErrIdentityMismatch}
	case k.Version < before.Version,
		k.Version == before.Version && k.Hash() != before.Hash(),
		k.Version == before.Version+1 && k.Previous != before.Hash():
		return &RecordError{ErrRollback}
	}
	return nil
}
