package envelope

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/sealmq/sealmq/internal/codec"
)

const (
	// MaxLabels is the maximum number of labels of a mailbox.
	MaxLabels = 128
	// MaxLabelBytes is the maximum total length of the keys and values of a mailbox's labels.
	MaxLabelBytes = 30 << 10

	labelsFormat = 1
)

// Labels is a map of text to text that the owner of a mailbox has signed. Labels are not encrypted.
type Labels struct {
	Version uint64            // increases with every change
	Values  map[string]string // keys and values are UTF-8, and no key is empty
}

// check returns an error if a key is empty, a key or value is not UTF-8, or the labels exceed their limits.
func (l Labels) check() error {
	size := 0
	for key, value := range l.Values {
		if key == "" || !utf8.ValidString(key) || !utf8.ValidString(value) {
			return malformed("labels", errors.New("keys and values must be UTF-8, and a key must not be empty"))
		}
		size += len(key) + len(value)
	}
	if len(l.Values) > MaxLabels || size > MaxLabelBytes {
		return fmt.Errorf("%w: %d labels with %d bytes, but a mailbox can have at most %d labels with %d bytes",
			ErrTooLarge, len(l.Values), size, MaxLabels, MaxLabelBytes)
	}
	return nil
}

// SignLabels encodes and signs the labels of a mailbox. The signature covers the mailbox's name and id. It does not
// cover the cluster, so it stays valid after a restore or an import.
func (i *Identity) SignLabels(mailbox string, mailboxID [16]byte, l Labels) ([]byte, error) {
	if err := l.check(); err != nil {
		return nil, err
	}
	b := append(codec.AppendU64([]byte{labelsFormat}, l.Version), byte(len(l.Values)))
	for _, key := range slices.Sorted(maps.Keys(l.Values)) {
		b = codec.AppendBytes(codec.AppendBytes(b, []byte(key)), []byte(l.Values[key]))
	}
	return append(b, i.sign(labelMailboxLabels, []byte(mailbox), mailboxID[:], b)...), nil
}

// CountersignLabels adds the identity's signature to labels that the key former has signed. The result verifies against
// both keys, so it is valid before and after the mailbox passes from one key to the other.
func (i *Identity) CountersignLabels(signed []byte, former [32]byte, mailbox string, mailboxID [16]byte,
) ([]byte, error) {
	s, err := parseLabels(signed)
	if err != nil {
		return nil, err
	}
	first, err := s.findSignatureBy(former, mailbox, mailboxID)
	if err != nil {
		return nil, err
	}
	return slices.Concat(s.body, first, i.sign(labelMailboxLabels, []byte(mailbox), mailboxID[:], s.body)), nil
}

// VerifyLabels returns the labels of a mailbox if the key owner has signed them.
func VerifyLabels(signed []byte, owner [32]byte, mailbox string, mailboxID [16]byte) (Labels, error) {
	s, err := parseLabels(signed)
	if err == nil {
		_, err = s.findSignatureBy(owner, mailbox, mailboxID)
	}
	if err != nil {
		return Labels{}, err
	}
	return s.Labels, nil
}

// ParseLabels returns the content of signed labels without verifying a signature. Anybody may have written it.
func ParseLabels(signed []byte) (Labels, error) {
	s, err := parseLabels(signed)
	return s.Labels, err
}

// signedLabels are parsed labels with the bytes that were signed, and one or two signatures.
type signedLabels struct {
	Labels
	body, signatures []byte
}

// parseLabels decodes signed labels and checks their format, but not their signatures.
func parseLabels(signed []byte) (signedLabels, error) {
	r := codec.NewReader(signed)
	if format := r.U8(); r.Err() == nil && format != labelsFormat {
		return signedLabels{}, fmt.Errorf("labels: %w: version %d", ErrUnsupported, format)
	}
	s := signedLabels{Labels: Labels{Version: r.U64(), Values: map[string]string{}}}
	size, last := 0, ""
	for range r.U8() {
		key, value := r.Bytes(MaxLabelBytes), r.Bytes(MaxLabelBytes)
		size += len(key) + len(value)
		if size > MaxLabelBytes || len(s.Values) == MaxLabels {
			r.Fail(codec.ErrLimit)
		} else if string(key) <= last {
			r.Fail(errors.New("the keys are not in ascending order"))
		}
		if r.Err() != nil {
			break
		}
		last = string(key)
		s.Values[last] = string(value)
	}
	if r.Len() != signatureBytes && r.Len() != 2*signatureBytes {
		r.Fail(errors.New("there must be one or two signatures"))
	}
	if err := r.Err(); err != nil {
		return signedLabels{}, malformed("labels", err)
	}
	if err := s.check(); err != nil {
		return signedLabels{}, err
	}
	s.body, s.signatures = signed[:len(signed)-r.Len()], r.Rest()
	return s, nil
}

// findSignatureBy returns the signature that key has made over the labels of this mailbox. The error wraps
// [ErrSignature] if there is none.
func (s signedLabels) findSignatureBy(key [32]byte, mailbox string, mailboxID [16]byte) ([]byte, error) {
	for signature := range slices.Chunk(s.signatures, signatureBytes) {
		if verify(key, signature, labelMailboxLabels, []byte(mailbox), mailboxID[:], s.body) {
			return signature, nil
		}
	}
	return nil, fmt.Errorf("labels: %w", ErrSignature)
}
