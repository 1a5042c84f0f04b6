package envelope

import (
	"errors"
	"fmt"
)

// Errors that callers can test for with [errors.Is]. Every error caused by data from another party wraps one of them.
// They never contain a key, a body or a name.
var (
	// ErrNoKey means that this receiver does not have the epoch key that a session was sealed to. Another receiver of
	// the mailbox may have the key and be able to open the message.
	ErrNoKey = errors.New("no private key for this key id")
	// ErrBadSeal means that the receiver has the key, but the seal does not verify, or its content could not have come
	// from a correct sender. No receiver can open the message. It may have been tampered with.
	ErrBadSeal = errors.New("seal does not verify")
	// ErrMalformed means that data does not have the format that its version requires.
	ErrMalformed = errors.New("malformed")
	// ErrUnsupported means that this package does not support a version, suite, flag or critical option.
	ErrUnsupported = errors.New("unsupported version, suite or option")
	// ErrExpired means that a key record or an identity statement has expired.
	ErrExpired = errors.New("expired")
	// ErrNotYetValid means that the validity period of a key record or an identity statement has not begun.
	ErrNotYetValid = errors.New("not yet valid")
	// ErrNoEpoch means that a key record has no epoch with the requested number, or no epoch that has begun.
	ErrNoEpoch = errors.New("no usable epoch in the key record")
	// ErrWrongName means that a key record is for a mailbox with a different name.
	ErrWrongName = errors.New("key record is for a different mailbox name")
	// ErrWrongMailbox means that a key record has a different mailbox id, because the mailbox was deleted and created
	// again.
	ErrWrongMailbox = errors.New("key record has a different mailbox id")
	// ErrIdentityMismatch means that data was signed by, or belongs to, a different identity than expected.
	ErrIdentityMismatch = errors.New("signed by an unexpected identity")
	// ErrSignature means that a signature does not verify.
	ErrSignature = errors.New("signature does not verify")
	// ErrRollback means that a key record is older than the last accepted record, or is a fork of its history.
	ErrRollback = errors.New("key record is not a successor of the last accepted record")
	// ErrNotVerified means that [KeyRecord.Verify] has not accepted a key record, or that the record has changed since.
	ErrNotVerified = errors.New("key record has not been verified")
	// ErrWeakKey means that a key is all zeros or a point of small order. A correct generator never creates such a key.
	ErrWeakKey = errors.New("weak key")
	// ErrPassphrase means that the passphrase of an identity is wrong, or that the encrypted identity was modified.
	ErrPassphrase = errors.New("wrong passphrase, or the file was modified")
	// ErrSessionExhausted means that a session has expired or has sealed [MaxSessionMessages] messages. Open a new
	// session.
	ErrSessionExhausted = errors.New("session has expired or reached its message limit")
	// ErrPolicy means that a message lacks the signature or the padding that the mailbox's key record requires.
	ErrPolicy = errors.New("the mailbox's policy requires the message to be signed or padded")
	// ErrTooLarge means that a body or an option exceeds its limit.
	ErrTooLarge = errors.New("size limit exceeded")
	// ErrWrongBody means that a document is not the body that a [Receipt] attests.
	ErrWrongBody = errors.New("the document is not the body of the acknowledged message")
	// ErrNoSalt means that a body cannot be compared with a [Receipt], because the receipt's salt was removed.
	ErrNoSalt = errors.New("the receipt does not contain its salt")
	// ErrName means that a name is empty, is too long, or contains a space or a character that is not printable ASCII.
	ErrName = errors.New("name must be 1 to 255 printable ASCII characters without spaces")
)

// RecordError is the reason why a key record was refused. Use [errors.Is] to compare it with this package's error
// values.
type RecordError struct{ Reason error }

func (e *RecordError) Error() string { return "key record: " + e.Reason.Error() }
func (e *RecordError) Unwrap() error { return e.Reason }

// malformed returns a parse error for what. It wraps [ErrMalformed], unless err is already [ErrUnsupported] or
// [ErrWeakKey].
func malformed(what string, err error) error {
	if errors.Is(err, ErrUnsupported) || errors.Is(err, ErrWeakKey) {
		return fmt.Errorf("%s: %w", what, err)
	}
	return fmt.Errorf("%s: %w: %w", what, ErrMalformed, err)
}

// badSeal returns an error that wraps [ErrBadSeal] and says what has failed.
func badSeal(what string) error { return fmt.Errorf("%w: %s", ErrBadSeal, what) }

// invalidContentError returns the error for something invalid inside a seal that verified. If this version merely does
// not know it, the error is not ErrBadSeal, because a newer receiver may be able to open it.
func invalidContentError(what string, err error) error {
	if errors.Is(err, ErrUnsupported) {
		return fmt.Errorf("%s: %w", what, err)
	}
	return fmt.Errorf("%w: %s: %v", ErrBadSeal, what, err)
}
