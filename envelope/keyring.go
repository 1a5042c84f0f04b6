package envelope

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/sealmq/sealmq/internal/codec"
)

// keyringForm is the version of what SealKeyring returns.
const keyringForm = 1

// SealKeyring seals a mailbox's private keys, so that they can be stored in the cluster. Only this identity can open
// the result.
func (i *Identity) SealKeyring(mailbox [16]byte, keyring []byte) ([]byte, error) {
	aead, err := i.keyringAEAD()
	if err != nil {
		return nil, err
	}
	return aead.Seal([]byte{keyringForm}, nil, keyring, i.keyringAAD(mailbox)), nil
}

// OpenKeyring opens the result of [Identity.SealKeyring].
func (i *Identity) OpenKeyring(mailbox [16]byte, sealed []byte) ([]byte, error) {
	if len(sealed) == 0 {
		return nil, malformed("keyring", codec.ErrShort)
	}
	if sealed[0] != keyringForm {
		return nil, malformed("keyring", fmt.Errorf("%w: version %d", ErrUnsupported, sealed[0]))
	}
	aead, err := i.keyringAEAD()
	if err != nil {
		return nil, err
	}
	keyring, err := aead.Open(nil, nil, sealed[1:], i.keyringAAD(mailbox))
	if err != nil {
		return nil, malformed("keyring", errors.New("it belongs to a different identity or mailbox, or was modified"))
	}
	return keyring, nil
}

// keyringAEAD returns the AES-256-GCM cipher for data that the identity seals to itself. Its key is derived from the
// identity's seed.
func (i *Identity) keyringAEAD() (cipher.AEAD, error) {
	seed := i.secret().key.Seed()
	defer clear(seed)
	key, err := hkdf.Key(sha256.New, seed, nil, string(codec.PAE(labelKeyringKey)), keyBytes)
	if err != nil {
		return nil, fmt.Errorf("deriving the keyring encryption key: %w", err)
	}
	defer clear(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("AES-256: %w", err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// keyringAAD returns the additional data that binds a sealed keyring to its mailbox and to this identity.
func (i *Identity) keyringAAD(mailbox [16]byte) []byte {
	return codec.PAE(labelKeyring, mailbox[:], i.public[:])
}
