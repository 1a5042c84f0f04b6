package envelope

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/sealmq/sealmq/internal/codec"
)

// dataKeyForm is the version of a wrapped data key.
const dataKeyForm = 1

// A DataKey encrypts the messages that a sender keeps for itself, as an outbox does. It is safe for concurrent use.
type DataKey struct{ secret hidden[[]byte] }

// NewDataKey returns a random key.
func NewDataKey() *DataKey {
	secret := make([]byte, keyBytes)
	rand.Read(secret)
	return &DataKey{hide(secret)}
}

// WrapDataKey encrypts a data key, so that only this identity key can unwrap it.
func (i *Identity) WrapDataKey(key *DataKey) ([]byte, error) {
	aead, err := i.keyringAEAD()
	if err != nil {
		return nil, err
	}
	return aead.Seal([]byte{dataKeyForm}, nil, key.secret(), codec.PAE(labelDataKey, i.public[:])), nil
}

// UnwrapDataKey opens the result of [Identity.WrapDataKey].
func (i *Identity) UnwrapDataKey(wrapped []byte) (*DataKey, error) {
	const what = "data key"
	if len(wrapped) == 0 {
		return nil, malformed(what, codec.ErrShort)
	}
	if wrapped[0] != dataKeyForm {
		return nil, malformed(what, fmt.Errorf("%w: version %d", ErrUnsupported, wrapped[0]))
	}
	aead, err := i.keyringAEAD()
	if err != nil {
		return nil, err
	}
	secret, err := aead.Open(nil, nil, wrapped[1:], codec.PAE(labelDataKey, i.public[:]))
	if err != nil || len(secret) != keyBytes {
		return nil, malformed(what, errors.New("it belongs to a different identity, or was modified"))
	}
	return &DataKey{hide(secret)}, nil
}

// Seal appends the encrypted content of the message with an inbox token and a destination to dst.
func (k *DataKey) Seal(dst []byte, token [16]byte, destination string, content []byte) ([]byte, error) {
	aead, err := k.deriveAEAD(token, destination)
	if err != nil {
		return nil, err
	}
	return aead.Seal(dst, nil, content, nil), nil
}

// Open reverses [DataKey.Seal]. Its error wraps [ErrBadSeal] if the key, the token or the destination is another one.
func (k *DataKey) Open(token [16]byte, destination string, sealed []byte) ([]byte, error) {
	aead, err := k.deriveAEAD(token, destination)
	if err != nil {
		return nil, err
	}
	content, err := aead.Open(nil, nil, sealed, nil)
	if err != nil {
		return nil, badSeal("the kept message belongs to another key or row, or was modified")
	}
	return content, nil
}

// deriveAEAD returns the cipher of one message. Its key seals only the copies and repeats of that message, so random
// nonces stay safe however many messages the data key serves.
func (k *DataKey) deriveAEAD(token [16]byte, destination string) (cipher.AEAD, error) {
	info := codec.PAE(labelKeptMessageKey, token[:], []byte(destination))
	key, err := hkdf.Expand(sha256.New, k.secret(), string(info), keyBytes)
	if err != nil {
		return nil, fmt.Errorf("deriving the key of a kept message: %w", err)
	}
	defer clear(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("AES-256: %w", err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}
